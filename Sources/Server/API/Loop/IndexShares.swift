import MoonraftMVCC
import MoonraftStateMachine
import NIOCore

/// Keeps one user from filling the key index for all others. It reads no clock.
///
///     use of the quota    who may add to the index
///     up to 3/4           everybody
///     up to 7/8           everybody, but no long keys
///     the last eighth     each user up to its share, which is a fraction of the free bytes
///
/// Keys have no owner, so a member counts only what it has granted from the last eighth. A user gets a new share from each member and
/// after a restart, but each is a fraction of the remainder, so most of that is left to the others.
struct IndexShares {
    /// Longer keys are long. Kubernetes and other known programs stay below this.
    static let maxShortKeyBytes = 1024
    /// A share is renewed after this time. A user who has exceeded it must first stop trying for as long.
    static let period = TimeAmount.hours(1)
    /// Without a minimum the index could be closed to all users, and yet never raise its alarm.
    static let minShareBytes = 2048
    /// Beyond this, the account that expires first is forgotten.
    private static let maxAccounts = 4096

    /// Updates have an account of their own, so they continue when a user can create no more keys.
    private struct AccountID: Hashable {
        let user: String
        let createsKeys: Bool
    }

    private struct Account {
        var bytes = 0
        var expiresAt: NIODeadline
    }

    private let quotaBytes: Int
    private let softQuotaBytes: Int
    private var accounts: [AccountID: Account] = [:]

    init(_ store: MVCCConfiguration) {
        quotaBytes = store.indexQuotaBytes
        softQuotaBytes = store.indexSoftQuotaBytes
    }

    private var unsharedBytes: Int { quotaBytes - quotaBytes / 8 }

    /// - Parameter user: nil if there are no shares.
    func allows(_ growth: IndexGrowth, of user: String?, usedBytes: Int, now: NIODeadline) -> Bool {
        if growth.maxNewKeyBytes > Self.maxShortKeyBytes { return usedBytes + growth.bytes <= softQuotaBytes }
        guard let id = accountID(growth, user, usedBytes) else { return true }
        // The next compaction frees the versions of updates, so these get more.
        let share = (quotaBytes - usedBytes) / (id.createsKeys ? 8 : 2)
        return account(id, now).bytes + growth.bytes <= max(share, Self.minShareBytes)
    }

    /// Charges a write to its user if it is allowed, and returns whether it is.
    mutating func take(_ growth: IndexGrowth, of user: String?, usedBytes: Int, now: NIODeadline) -> Bool {
        guard allows(growth, of: user, usedBytes: usedBytes, now: now) else { return false }
        guard let id = accountID(growth, user, usedBytes) else { return true }
        var account = account(id, now)
        account.bytes += growth.bytes
        accounts[id] = account
        if accounts.count > Self.maxAccounts, let first = accounts.min(by: { $0.value.expiresAt < $1.value.expiresAt })
        {
            accounts[first.key] = nil
        }
        return true
    }

    /// Postpones the renewal of a share. A program that keeps trying would otherwise take share after share.
    mutating func noteRejection(_ growth: IndexGrowth, of user: String?, usedBytes: Int, now: NIODeadline) {
        guard let id = accountID(growth, user, usedBytes), account(id, now).bytes > 0 else { return }
        accounts[id]?.expiresAt = now + Self.period
    }

    /// Nil if the write needs no share.
    private func accountID(_ growth: IndexGrowth, _ user: String?, _ usedBytes: Int) -> AccountID? {
        guard let user, growth.bytes > 0, usedBytes + growth.bytes > unsharedBytes else { return nil }
        return AccountID(user: user, createsKeys: growth.maxNewKeyBytes > 0)
    }

    private func account(_ id: AccountID, _ now: NIODeadline) -> Account {
        if let account = accounts[id], now < account.expiresAt { return account }
        return Account(expiresAt: now + Self.period)
    }
}
