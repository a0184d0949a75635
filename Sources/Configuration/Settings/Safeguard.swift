// Keeps one member's file from harming the cluster. A low quota raises an alarm for all members, a short retention deletes
// the history or the backups of all, and wrong recipients spoil the common archive.

import MoonraftBackup

/// Settings in which a member follows the others if most of them are more cautious. Pure.
struct Safeguard: Sendable {
    /// They are taken together, from one member.
    let keys: [String]
    /// Whether the first member is certain to keep everything that the second keeps.
    let covers: @Sendable (NodeConfiguration, NodeConfiguration) -> Bool
    /// The member whose values replace those of `own`; nil if they stay.
    let choose: @Sendable (_ own: NodeConfiguration, _ others: [NodeConfiguration]) -> NodeConfiguration?

    static let ofStorage: [Safeguard] = [
        Safeguard(["storage.quota"]) { $0.storage.quotaBytes ?? .max >= $1.storage.quotaBytes ?? .max },
        Safeguard(NodeConfiguration.Compaction.automaticKeys) {
            $0.compaction.automatic.keepsAll(of: $1.compaction.automatic)
        },
        Safeguard(["compaction.quota-percent"]) { $0.compaction.triggerPercent >= $1.compaction.triggerPercent },
        Safeguard(["compaction.quota-retention"]) { $0.compaction.quotaRetention >= $1.compaction.quotaRetention },
    ]

    /// Only members that make backups take part in these.
    static let ofBackups: [Safeguard] = [
        Safeguard(["backup.keep"]) { $0.backup.keep >= $1.backup.keep },
        Safeguard(["backup.interval", "backup.retention"]) { $0.keptSeconds >= $1.keptSeconds },
    ]

    static let ofRecipients = Safeguard(keys: ["backup.recipients"], covers: { _, _ in true }, choose: chooseRecipients)

    /// What members tell each other.
    static let announcedKeys = (ofStorage + ofBackups + [ofRecipients]).flatMap(\.keys) + ["backup.folder"]

    /// The most common list that is not empty. If several are equally common, all their keys can read the archive.
    private static func chooseRecipients(_ own: NodeConfiguration, _ others: [NodeConfiguration]) -> NodeConfiguration?
    {
        if own.backup.everyMember, !own.backup.recipients.isEmpty { return nil }
        let lists = (others + [own]).map { Set($0.backup.recipients) }.filter { !$0.isEmpty }
        let counts = Dictionary(grouping: lists) { $0 }.mapValues(\.count)
        let highest = counts.values.max()
        var chosen = own
        chosen.backup.recipients = Set(counts.filter { $0.value == highest }.keys.joined()).sorted()
        return chosen
    }
}

extension Safeguard {
    /// Chooses the median, unless the member's own values are more cautious.
    private init(_ keys: [String], covers: @escaping @Sendable (NodeConfiguration, NodeConfiguration) -> Bool) {
        self.init(keys: keys, covers: covers) { own, others in
            let harmed = others.filter { !covers(own, $0) }.sorted { !covers($1, $0) }
            let memberCount = others.count + 1
            guard 2 * harmed.count >= memberCount else { return nil }
            let median = harmed[(memberCount - 1) / 2]
            // Two halves whose values cannot be compared must not swap them.
            return 2 * harmed.count > memberCount || covers(median, own) ? median : nil
        }
    }
}

extension NodeConfiguration {
    fileprivate var keptSeconds: Int64 { (try? BackupOptions(self).keptSeconds) ?? 0 }
}

extension NodeConfiguration.Compaction {
    /// The mode gives the retention its meaning, so they never come from different places.
    static let automaticKeys = ["compaction.auto-mode", "compaction.auto-retention"]

    fileprivate var triggerPercent: Int { quotaPercent == 0 ? .max : quotaPercent }
}

extension NodeConfiguration.Compaction.Automatic {
    fileprivate func keepsAll(of other: Self) -> Bool {
        switch (self, other) {
        case (.off, _): true
        case (.periodic(let own), .periodic(let other)): own >= other
        case (.revision(let own), .revision(let other)): own >= other
        default: false
        }
    }
}
