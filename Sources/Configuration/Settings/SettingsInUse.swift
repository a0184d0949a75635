import MoonraftBackup
import MoonraftStateMachine
import MoonraftTOML
import MoonraftText

/// The settings of a running member: its own, overridden by those of the cluster, and corrected by the ``Safeguard``s. It is
/// computed without any I/O, because that happens in a turn of the replica.
package struct SettingsInUse: Sendable {
    package private(set) var loaded: LoadedConfiguration
    /// Before any correction. Members compare these values, so a wrong file stays visible although it does no harm.
    package let intended: NodeConfiguration
    /// The number of the applied version; 0 for none.
    package private(set) var version: UInt64 = 0
    /// Why the member does not use a value that it was given, as sentences.
    package private(set) var problems: [String] = []
    /// Whether backups are off because they would lose their encryption.
    private(set) var awaitsRecipients = false

    package var configuration: NodeConfiguration { loaded.configuration }

    /// - Parameter announcements: the ``LoadedConfiguration/announcement`` of each other member.
    package init(own: LoadedConfiguration, applied: SettingsVersion, announcements: [[String]]) {
        let applied = own.configuration.cluster.allowsApply ? applied : SettingsVersion()
        // A restored copy must neither write the archive of its original, nor return to recipients that were replaced since.
        let values = applied.values.filter { !applied.isRestored || !$0.key.hasPrefix("backup.") }
        var overridden = own
        do {
            overridden = try own.overridden(by: values, from: .applied(applied.number))
            version = applied.number
        } catch {
            problems = ["Version \(applied.number) of the cluster's settings cannot be used: \(error)."]
        }
        loaded = overridden
        intended = overridden.configuration

        let others = announcements.compactMap { lines in
            try? own.overridden(by: Self.values(in: lines).merging(values) { $1 }, from: .otherMembers).configuration
        }
        follow(others, in: Safeguard.ofStorage)
        if intended.backup.isEnabled { follow(others.filter(\.backup.isEnabled), in: Safeguard.ofBackups) }
        if applied.isRestored { compareBackups(withRestored: applied) }
        fitQuotaIntoMap(own)
    }

    private static func values(in announcement: [String]) -> [String: String] {
        var values: [String: String] = [:]
        for key in Safeguard.announcedKeys {
            values[key] = announcement.first { $0.hasPrefix(key + "=") }.map { String($0.dropFirst(key.count + 1)) }
        }
        return values
    }

    private mutating func follow(_ others: [NodeConfiguration], in safeguards: [Safeguard]) {
        for safeguard in safeguards {
            guard let chosen = safeguard.choose(configuration, others)?.texts else { continue }
            let present = configuration.texts
            guard safeguard.keys.contains(where: { chosen[$0] != present[$0] }) else { continue }
            let values = chosen.filter { safeguard.keys.contains($0.key) }
            loaded = (try? loaded.overridden(by: values, from: .otherMembers)) ?? loaded
        }
    }

    private mutating func compareBackups(withRestored applied: SettingsVersion) {
        guard let former = try? loaded.overridden(by: applied.values, from: .applied(applied.number)).configuration
        else { return }
        let present = configuration.texts
        let keys = former.texts.filter { $0.value != present[$0.key] }.keys.sorted()
        if keys.isEmpty { return }
        problems.append(
            "The restored data has other values for \(keys.joined(separator: ", ")), which are not used until settings are applied again."
        )
        guard configuration.backup.recipients.isEmpty, !former.backup.recipients.isEmpty else { return }
        awaitsRecipients = true
        loaded.configuration.backup.directory = ""
        problems.append("This member makes no backups, because they were encrypted before the restore.")
    }

    /// The map keeps the size that it got at the start, and a member stops if its map is full.
    private mutating func fitQuotaIntoMap(_ own: LoadedConfiguration) {
        let mapBytes = configuration.storage.mapBytes
        let limit = max(mapBytes / LoadedConfiguration.mapBytesPerQuotaByte, own.quotaBytesAtStart ?? 0)
        guard let quota = configuration.storage.quotaBytes, quota > limit else { return }
        loaded.configuration.storage.quotaBytes = limit
        let needed = SettingText.text(size: quota * LoadedConfiguration.mapBytesPerQuotaByte)
        problems.append(
            "storage.quota is limited to \(SettingText.text(size: limit)) until a restart with a storage.map-size of \(needed)."
        )
    }
}
