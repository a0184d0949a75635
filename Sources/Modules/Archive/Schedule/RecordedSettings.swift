// Each member records its own `keep`, retention and recipients in the archive, and reads those of the other current
// members from each list.
//
// - The longest retention applies.
// - The recipients are those of most members, or else those of the newest base backup. A member with other ones does
//   not write, unless it has `every-member`. A member with none takes the recorded ones. If nobody has any, an
//   encrypted archive takes nothing.
// - For three seconds after its start, a member of a larger cluster writes no plain text into a new archive, so the
//   others can record theirs.

import MoonraftBase
import MoonraftCryptography

/// The settings that the members of a cluster have recorded in an archive. They keep one outdated file from spoiling it. Pure.
struct RecordedSettings {
    /// Whom a member encrypts for.
    enum Recipients: Equatable {
        case own
        /// Those in this object, because the member has none.
        case recorded(SettingsName)
    }

    /// This member's settings, under the name that they have or will get.
    let own: SettingsName
    /// This member's other objects, oldest first.
    let replaced: [SettingsName]
    /// Whether the archive has `own`.
    let isRecorded: Bool
    /// The newest object of each member, with `own`.
    private let current: [SettingsName]
    private let isEncrypted: Bool

    /// - Parameter files: the names in the archive.
    init(_ files: Set<String>, cluster: UInt64, member: MemberID, members: [MemberID], _ options: BackupOptions) {
        let all = files.sorted().compactMap { SettingsName($0) }.filter { $0.cluster == cluster }
            .sorted { $0.number < $1.number }
        let last = all.last { $0.member == member }
        var own = SettingsName(
            cluster: cluster, member: member, number: last?.number ?? 0, keep: options.keep,
            retentionSeconds: options.retentionSeconds, keptSeconds: options.keptSeconds,
            recipients: options.recipientsHash)
        isRecorded = own == last
        if !isRecorded { own.number &+= 1 }
        self.own = own
        replaced = all.filter { $0.member == member && $0 != own }
        current = [own] + members.filter { $0 != member }.compactMap { other in all.last { $0.member == other } }
        isEncrypted = files.contains { BackupName($0)?.recipients != nil }
    }

    /// Whether this member of the cluster uses the archive.
    func includes(_ member: MemberID) -> Bool { current.contains { $0.member == member } }

    /// The options with the longest retention of any member. So a shorter one applies only when all members have it.
    func lengthening(_ options: BackupOptions) -> BackupOptions {
        var options = options
        for settings in current {
            options.keep = max(options.keep, settings.keep)
            options.retentionSeconds = max(options.retentionSeconds, settings.retentionSeconds)
            options.leastKeptSeconds = max(options.leastKeptSeconds, settings.keptSeconds)
        }
        return options
    }

    /// The recipients of an archive change only when most members have the new ones.
    ///
    /// - Parameters:
    ///   - inUse: the hash of those of the newest base backup.
    ///   - everyMember: each member writes objects of its own, and may choose their recipients.
    /// - Throws: if this member must not write.
    func recipients(inUse: UInt32?, everyMember: Bool) throws(ArchiveError) -> Recipients {
        let hashes = current.compactMap(\.recipients)
        let wanted = hashes.first { hash in 2 * hashes.count { $0 == hash } > current.count } ?? inUse
        if let hash = own.recipients {
            if everyMember || hash == wanted ?? hash { return .own }
            throw ArchiveError(
                "the archive is encrypted for other recipients than this member's backup.recipients. Correct them, or "
                    + "give the new ones to most members")
        }
        if let name = current.first(where: { $0.recipients != nil && $0.recipients == wanted ?? $0.recipients }) {
            return .recorded(name)
        }
        if !isEncrypted, hashes.isEmpty { return .own }
        throw ArchiveError(
            "the archive is encrypted, but backup.recipients is empty. Set it, or choose another backup.folder for "
                + "backups without encryption")
    }
}

extension ObjectStore {
    func record(_ settings: RecordedSettings, recipients: [AgeRecipient]) throws {
        try write(settings.own.text, for: []) { try $0(Array(recipients.map { $0.text + "\n" }.joined().utf8)) }
        // One that stays behind does no harm.
        for name in settings.replaced { try? remove(name.text) }
    }

    func recipients(in name: SettingsName) throws -> [AgeRecipient] {
        var bytes: [UInt8] = []
        try read(name.text) { bytes += $0.prefix(maxRecipientsBytes - bytes.count) }
        var options = BackupOptions()
        options.recipients = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
            .compactMap { try? AgeRecipient(String($0)) }
        guard options.recipientsHash == name.recipients else {
            throw ArchiveError("\(location)/\(name.text) does not hold the recipients that its name states")
        }
        return options.recipients
    }
}

private let maxRecipientsBytes = 64 << 10
