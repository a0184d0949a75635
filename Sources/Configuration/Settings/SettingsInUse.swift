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
    /// Set while backups are off because they would lose their encryption. It must not keep other settings from changing.
    package private(set) var encryptionProblem: String?

    package var configuration: NodeConfiguration { loaded.configuration }

    /// - Parameter announcements: the ``LoadedConfiguration/announcement`` of each other member.
    package init(own: LoadedConfiguration, applied: SettingsVersion, announcements: [[String]]) {
        let allowsApply = own.configuration.cluster.allowsApply
        // A restored copy must neither write the archive of its original, nor return to recipients that were replaced since.
        var values = applied.values.filter { !applied.isRestored || !$0.key.hasPrefix("backup.") }
        let origin = LoadedConfiguration.Origin.applied(applied.number)
        var overridden = own
        do {
            overridden = try own.overridden(by: values, from: origin)
            if allowsApply { version = applied.number }
        } catch {
            // With the quota or the retention of its file, this member could harm the others.
            values = values.filter { (try? own.overridden(by: [$0.key: $0.value], from: origin)) != nil }
            overridden = (try? own.overridden(by: values, from: origin)) ?? own
            if allowsApply {
                problems = ["A part of version \(applied.number) of the settings cannot be used: \(error)."]
            }
        }
        loaded = allowsApply ? overridden : own
        intended = allowsApply ? overridden.configuration : own.configuration

        let others = announcements.compactMap { lines -> NodeConfiguration? in
            let ignoresApplied = lines.contains("\(LoadedConfiguration.allowApplyKey)=false")
            let announced = Self.values(in: lines).filter { ignoresApplied || values[$0.key] == nil }
            return try? overridden.overridden(by: announced, from: .otherMembers).configuration
        }
        follow(others, in: Safeguard.ofStorage)
        if intended.backup.isEnabled {
            let writers = others.filter(\.backup.isEnabled)
            follow(writers, in: Safeguard.ofBackups)
            followEncryption(of: writers)
        }
        if allowsApply, applied.isRestored { compareBackups(withRestored: applied) }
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

    /// One encrypted backup closes an archive to plain text. So the recipients of one archive never spread to a plain one.
    private mutating func followEncryption(of others: [NodeConfiguration]) {
        let encrypting = others.filter { !$0.backup.recipients.isEmpty }
        if !intended.backup.recipients.isEmpty || encrypting.contains(where: intended.sharesArchive) {
            follow(others, in: [Safeguard.ofRecipients])
        } else if 2 * encrypting.count > others.count {
            suspendBackups(because: "it has no backup.recipients, unlike the other members")
        }
    }

    private mutating func suspendBackups(because reason: String) {
        loaded.configuration.backup.directory = ""
        encryptionProblem = "This member makes no backups, because \(reason)."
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
        suspendBackups(because: "they were encrypted before the restore")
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
