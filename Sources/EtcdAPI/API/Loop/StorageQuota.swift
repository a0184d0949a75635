// The quotas of the database and of the key index, on the member that receives a write.
//
// The leader limits the writes of all members together (Replica+Proposals.swift).

import MoonraftAPIOptions
import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import NIOConcurrencyHelpers
import NIOCore

/// Finds space for the writes of one event loop, and raises the NOSPACE alarm if there is none. Confined to that loop.
final class StorageQuota {
    enum Verdict {
        case fits
        /// It fits only without the writes that have no result yet. These may still fail, or count twice for a moment.
        case contended
        /// The rest of the key index is kept for others (``IndexShares``).
        case exceedsShare
        case full
        /// Deletes have taken the key index beyond its quota, so it takes no new keys.
        case fullOfTombstones
        /// This member cannot store the write. Usually only the leader decides that, because a quorum with room is enough.
        case diskFull
    }

    private struct Waiter {
        let cost: RequestCost
        let user: String?
        let call: ServerCall
        /// It waits for a compaction, or for the replica to take the alarm, until then.
        let deadline: NIODeadline
        let resume: (RPCStatus?) -> Void
    }

    private static let pollInterval = TimeAmount.milliseconds(20)

    private let node: Node
    private let status: NodeStatus
    private let store: MVCCStore
    private let volume: DataVolume
    private let loop: ServerLoop
    private let progress: LogProgress
    private let options: APIOptions
    private let maxCompactionWait: TimeAmount
    /// All event loops have the same.
    private let indexShares: NIOLockedValueBox<IndexShares>
    private let indexSoftQuotaBytes: Int
    /// The cost of the writes that have no result yet. Without it, any number of them could claim the same free space.
    private(set) var reservedBytes: Int64 = 0
    /// Oldest first. The memory of their calls bounds them.
    private var waiters: [Waiter] = []

    init(
        _ node: Node, _ loop: ServerLoop, _ progress: LogProgress, _ indexShares: NIOLockedValueBox<IndexShares>,
        _ options: APIOptions
    ) {
        self.node = node
        status = node.status
        store = node.store
        volume = node.volume
        self.loop = loop
        self.progress = progress
        self.indexShares = indexShares
        indexSoftQuotaBytes = node.store.configuration.indexSoftQuotaBytes
        self.options = options
        maxCompactionWait = TimeAmount(options.maxSpaceWait)
    }

    // MARK: Checks

    /// Whether the cost of a write of this size must include its growth of the index.
    func isIndexScarce(adding bytes: Int) -> Bool { store.indexQuotaUse + bytes > indexSoftQuotaBytes }

    func hasSpace(for cost: RequestCost, of user: String?) -> Bool { verdict(on: cost, of: user) == .fits }

    /// Whether a write fits, as far as this member knows now.
    func verdict(on cost: RequestCost, of user: String?) -> Verdict {
        if cost.quotaBytes == 0 { return .fits }
        if status.hasNoSpaceAlarm { return .full }
        if isDiskFull { return .diskFull }
        let usedBytes = status.backendBytesInUse.load(ordering: .relaxed)
        let pendingBytes = status.pendingBytes.load(ordering: .relaxed)
        let freeBytes = (options.quotaBytes ?? .max) &- Int64(clamping: usedBytes) &- Int64(clamping: pendingBytes)
        if cost.quotaBytes > freeBytes { return .full }
        if let growth = cost.indexGrowth {
            if store.isIndexFull { return .full }
            if growth.createsKeys, store.isIndexFullOfTombstones { return .fullOfTombstones }
            let isAllowed = indexShares.withLockedValue { shares in
                shares.refund(growth, of: user, compactRevision: store.compactRevision) { key in
                    key.withUnsafeBytes { store.metadata(of: $0)?.createRevision }
                }
                return shares.allows(growth, of: user, usedBytes: indexUse(for: growth), now: loop.now)
            }
            if !isAllowed { return .exceedsShare }
        }
        return cost.quotaBytes &+ reservedBytes > freeBytes ? .contended : .fits
    }

    /// See ``Verdict/diskFull``.
    var isDiskFull: Bool {
        volume.roomBytes.load(ordering: .relaxed) == 0
            && (volume.isExhausted.load(ordering: .relaxed) || status.isSoleVoter.load(ordering: .relaxed))
    }

    private func indexUse(for growth: IndexGrowth) -> Int {
        growth.createsKeys ? store.indexQuotaUse : store.indexUseWithoutTombstones
    }

    // MARK: Reservations

    func reserve(_ bytes: Int64) { reservedBytes += bytes }

    func release(_ bytes: Int64) {
        assert(bytes <= reservedBytes, "\(bytes) bytes are released, but only \(reservedBytes) are reserved")
        reservedBytes -= bytes
    }

    /// - Returns: nil if the index has no space for this write.
    func takeIndexShare(_ growth: IndexGrowth, of user: String?) -> IndexShares.Claim? {
        if growth.bytes > 0, store.isIndexFull { return nil }
        if growth.createsKeys, store.isIndexFullOfTombstones { return nil }
        return indexShares.withLockedValue {
            $0.take(growth, of: user, usedBytes: indexUse(for: growth), now: loop.now)
        }
    }

    /// - Parameter changes: what the write has changed; nil if it has failed.
    func finish(_ claim: IndexShares.Claim, changes: EventBatch?) {
        var write: IndexShares.Write?
        if claim.isCharged, let changes, changes.events.contains(where: { !$0.isDelete }) {
            let created = changes.events.lazy.filter(\.created).randomElement()
            write = IndexShares.Write(
                revision: changes.revision, createdKey: created.map { Array(changes.bytes[$0.key]) })
        }
        indexShares.withLockedValue { $0.finish(claim, as: write) }
    }

    // MARK: Waiting

    var hasWaiters: Bool { !waiters.isEmpty }

    /// Lets a write wait for earlier writes and for a running compaction. Raises the alarm if the database or the index is really
    /// full (etcd api/v3rpc/quota.go), so the member must be up to date. `resume` gets nil if the write fits.
    func wait(for cost: RequestCost, of user: String?, _ call: ServerCall, then resume: @escaping (RPCStatus?) -> Void)
    {
        decide(Waiter(cost: cost, user: user, call: call, deadline: .now() + maxCompactionWait, resume: resume))
    }

    func checkWaiters() {
        for waiter in exchange(&waiters, with: []) { decide(waiter) }
    }

    private func decide(_ waiter: Waiter) {
        if progress.isStopping { return waiter.resume(.serverStopped) }
        // Read first: if the compaction has ended, the sizes below are those after it.
        let isCompacting = status.isCompacting.load(ordering: .acquiring)
        let expectsCompaction = status.expectsCompaction.load(ordering: .acquiring)
        switch verdict(on: waiter.cost, of: waiter.user) {
        case .fits: waiter.resume(nil)
        case .diskFull: waiter.resume(.diskFull)
        // Each earlier write gets a result or times out.
        case .contended: keep(waiter)
        case .full where status.hasNoSpaceAlarm: waiter.resume(.noSpace)
        // No alarm: it would stop all members until an operator clears it, although space may be free in a moment.
        case .full where isCompacting, .exceedsShare where isCompacting, .fullOfTombstones where expectsCompaction:
            waiter.deadline > .now() ? keep(waiter) : waiter.resume(.noSpace)
        case .exceedsShare:
            noteExceededShare(waiter)
            waiter.resume(.noSpace)
        case .full, .fullOfTombstones:
            let alarm = Command.alarm(.activate, member: node.memberID, type: .noSpace, origin: .core)
            let isProposed = node.propose(alarm, waiter: nil)
            !isProposed && waiter.deadline > .now() ? keep(waiter) : waiter.resume(.noSpace)
        }
    }

    private func noteExceededShare(_ waiter: Waiter) {
        guard let growth = waiter.cost.indexGrowth else { return }
        waiter.call.noteRejection(for: .memory)
        indexShares.withLockedValue {
            $0.noteRejection(growth, of: waiter.user, usedBytes: indexUse(for: growth))
        }
    }

    private func keep(_ waiter: Waiter) {
        waiters.append(waiter)
        guard waiters.count == 1 else { return }
        loop.eventLoop.assumeIsolated().scheduleTask(in: Self.pollInterval) { [self] in loop.batch(checkWaiters) }
    }
}

/// Keeps one user from filling the key index for all others. It reads no clock.
///
///     use of the quota    who may add to the index
///     up to 3/4           everybody
///     up to 7/8           everybody, but no long keys
///     the last eighth     each user up to its share, which is a fraction of the free bytes
///
/// Keys have no owner, so a member counts what the writes of a user have taken from the last eighth, until a compaction frees it.
/// That is an estimate, so no user is charged more than the whole index has grown. A user gets a new share from each member and
/// after a restart, but each is a fraction of the remainder, so most of that is left to the others.
struct IndexShares {
    /// The space of a write that has no result yet.
    struct Claim {
        fileprivate let bytes: Int
        fileprivate let account: AccountID?

        var isCharged: Bool { account != nil }
    }

    /// An applied write.
    struct Write {
        let revision: Int64
        /// A random one of its new keys; nil if it has only updated keys.
        let createdKey: [UInt8]?
    }

    /// Longer keys are long. Kubernetes and other known programs stay below this.
    static let maxShortKeyBytes = 1024
    /// A share is renewed after this time.
    static let period = TimeAmount.hours(1)
    /// Without a minimum the index could be closed to all users, and yet never raise its alarm.
    static let minShareBytes = 2048
    /// Beyond this, the account that expires first is forgotten.
    private static let maxAccounts = 4096
    /// A charge collects writes up to this fraction of the quota, which is a 32nd of the largest share for new keys.
    private static let chargeDivisor = 2048
    private static let maxChargesPerAccount = 128

    /// Updates have an account of their own, so they continue when a user can create no more keys.
    fileprivate struct AccountID: Hashable {
        let user: String
        let createsKeys: Bool
    }

    /// The growth of several writes. To remember all their keys would take as much memory as the index needs for them, so a
    /// random write stands for all.
    private struct Charge {
        var bytes: Int
        var sample: Write
    }

    private struct Account {
        let usedBytesAtStart: Int
        let expiresAt: NIODeadline
        /// How many shares in a row the user has exceeded before this one. Each halves the next, so a program that keeps trying
        /// gets about two shares in total.
        var exceededShares = 0
        var isExceeded = false
        var claimedBytes = 0
        var charges: [Charge] = []
        /// The last compaction for which the account has had its refund.
        var compactRevision: Int64 = 0

        var grantedBytes: Int { charges.reduce(claimedBytes) { $0 + $1.bytes } }
    }

    private let quotaBytes: Int
    private let softQuotaBytes: Int
    private var accounts: [AccountID: Account] = [:]
    /// The growth of the writes that have no result yet. The index does not show it.
    private var pendingBytes = 0

    init(_ store: MVCCConfiguration) {
        quotaBytes = store.indexQuotaBytes
        softQuotaBytes = store.indexSoftQuotaBytes
    }

    private var unsharedBytes: Int { quotaBytes - quotaBytes / 8 }

    /// - Parameter user: nil if there are no shares.
    func allows(_ growth: IndexGrowth, of user: String?, usedBytes: Int, now: NIODeadline) -> Bool {
        if growth.maxNewKeyBytes > Self.maxShortKeyBytes { return usedBytes + growth.bytes <= softQuotaBytes }
        guard let id = accountID(growth, user, usedBytes) else { return true }
        let account = account(id, usedBytes, now)
        // The next compaction frees the versions of updates, so these get more.
        let share = ((quotaBytes - usedBytes) / (id.createsKeys ? 8 : 2)) >> account.exceededShares
        let chargedBytes = min(account.grantedBytes, max(0, usedBytes + pendingBytes - account.usedBytesAtStart))
        return chargedBytes + growth.bytes <= max(share, Self.minShareBytes)
    }

    /// Nil if the write is not allowed. Otherwise call ``finish(_:as:)`` when it has a result.
    mutating func take(_ growth: IndexGrowth, of user: String?, usedBytes: Int, now: NIODeadline) -> Claim? {
        guard allows(growth, of: user, usedBytes: usedBytes, now: now) else { return nil }
        pendingBytes += growth.bytes
        guard let id = accountID(growth, user, usedBytes) else { return Claim(bytes: growth.bytes, account: nil) }
        var account = account(id, usedBytes, now)
        account.claimedBytes += growth.bytes
        accounts[id] = account
        if accounts.count > Self.maxAccounts, let first = accounts.min(by: { $0.value.expiresAt < $1.value.expiresAt })
        {
            accounts[first.key] = nil
        }
        return Claim(bytes: growth.bytes, account: id)
    }

    /// - Parameter write: nil if it has added nothing.
    mutating func finish(_ claim: Claim, as write: Write?) {
        pendingBytes -= claim.bytes
        guard let id = claim.account, var account = accounts.removeValue(forKey: id) else { return }
        defer { accounts[id] = account }
        // The account may have been renewed meanwhile.
        account.claimedBytes = max(0, account.claimedBytes - claim.bytes)
        guard let write else { return }
        let isLastOpen = account.charges.last.map { $0.bytes < quotaBytes / Self.chargeDivisor } == true
        let joinsLast = isLastOpen || account.charges.count == Self.maxChargesPerAccount
        var charge = joinsLast ? account.charges.removeLast() : Charge(bytes: 0, sample: write)
        charge.bytes += claim.bytes
        if Int.random(in: 0..<charge.bytes) < claim.bytes { charge.sample = write }
        account.charges.append(charge)
    }

    /// Returns to a user what compactions have freed: the versions that it has replaced, and those of its keys that are gone.
    ///
    /// - Parameter createRevision: that of a key; nil if it does not exist.
    mutating func refund(
        _ growth: IndexGrowth, of user: String?, compactRevision: Int64, createRevision: ([UInt8]) -> Int64?
    ) {
        guard let user else { return }
        let id = AccountID(user: user, createsKeys: growth.createsKeys)
        guard let last = accounts[id]?.compactRevision, last < compactRevision else { return }
        accounts[id]?.compactRevision = compactRevision
        accounts[id]?.charges.removeAll { charge in
            let write = charge.sample
            return write.revision <= compactRevision && write.createdKey.flatMap(createRevision) != write.revision
        }
    }

    mutating func noteRejection(_ growth: IndexGrowth, of user: String?, usedBytes: Int) {
        if let id = accountID(growth, user, usedBytes) { accounts[id]?.isExceeded = true }
    }

    /// Nil if the write needs no share.
    private func accountID(_ growth: IndexGrowth, _ user: String?, _ usedBytes: Int) -> AccountID? {
        guard let user, growth.bytes > 0, usedBytes + growth.bytes > unsharedBytes else { return nil }
        return AccountID(user: user, createsKeys: growth.createsKeys)
    }

    private func account(_ id: AccountID, _ usedBytes: Int, _ now: NIODeadline) -> Account {
        var renewed = Account(usedBytesAtStart: usedBytes, expiresAt: now + Self.period)
        guard let last = accounts[id] else { return renewed }
        if now < last.expiresAt { return last }
        if last.isExceeded, now < last.expiresAt + Self.period { renewed.exceededShares = last.exceededShares + 1 }
        return renewed
    }
}
