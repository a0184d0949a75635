import MoonraftStateMachine
import MoonraftTOML
import MoonraftText

/// Values of replicated settings that replace those of a member's own sources.
package struct SettingOverrides: Equatable, Sendable {
    /// 0 for none.
    let version: UInt64
    /// In TOML syntax, by key.
    let values: [String: String]
    /// Whether they have come with a restored backup, and so were meant for another cluster or another time.
    let isRestored: Bool

    package init(version: UInt64 = 0, values: [String: String] = [:], isRestored: Bool = false) {
        self.version = version
        self.values = values
        self.isRestored = isRestored
    }
}

/// A section whose module keeps overrides in named records.
package protocol OverridingSection: SettingsSection {
    /// Values from the cluster's state that replace the member's own. It runs in a turn of the replica, and must not block.
    func overrides(in records: NamedRecords, of own: NodeConfiguration) -> SettingOverrides?
}

/// The settings of a running member: its own, overridden by the version that the cluster has applied. It is computed without any
/// I/O, because that happens in a turn of the replica.
package struct SettingsInUse: Sendable {
    package private(set) var loaded: LoadedConfiguration
    /// What the member was told, even if it cannot use all of it. Members compare these values.
    package private(set) var intended: NodeConfiguration
    /// The number of the applied version; 0 for none.
    package private(set) var version: UInt64 = 0
    /// Why the member does not use a value that it was given, as sentences.
    package private(set) var problems: [String] = []
    /// What is switched off because of a restore, as sentences. It must not keep other settings from changing.
    package private(set) var restoreProblems: [String] = []

    package var configuration: NodeConfiguration { loaded.configuration }

    package init(own: LoadedConfiguration, applied: SettingOverrides) {
        loaded = own
        intended = own.configuration
        override(by: applied)
        intended = configuration
        if applied.isRestored { compare(withRestored: applied) }
        fitQuotaIntoMap(own)
    }

    private mutating func override(by applied: SettingOverrides) {
        let ignored = applied.isRestored ? loaded.table.durabilitySections.flatMap { $0.settings }.map(\.key) : []
        let values = applied.values.filter { !ignored.contains($0.key) }
        let origin = LoadedConfiguration.Origin.applied(applied.version)
        do {
            loaded = try loaded.overridden(by: values, from: origin)
            version = applied.version
        } catch {
            // With the quota or the retention of its file, this member could harm the others.
            let usable = values.filter { (try? loaded.overridden(by: [$0.key: $0.value], from: origin)) != nil }
            loaded = (try? loaded.overridden(by: usable, from: origin)) ?? loaded
            problems = ["A part of version \(applied.version) of the settings cannot be used: \(error)."]
        }
    }

    private mutating func compare(withRestored applied: SettingOverrides) {
        guard let former = try? loaded.overridden(by: applied.values, from: .applied(applied.version)).configuration
        else { return }
        let present = configuration.texts
        let keys = former.texts.filter { $0.value != present[$0.key] }.keys.sorted()
        if keys.isEmpty { return }
        problems.append(
            "The restored data has other values for \(keys.joined(separator: ", ")), which are not used until settings are applied again."
        )
        restoreProblems = loaded.table.durabilitySections.compactMap {
            $0.protect(&loaded.configuration, former: former)
        }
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

// Compares the settings in use with the member's file.

/// Another value for a setting than the one in use.
package struct SettingDifference: Equatable, Sendable {
    /// Why the other value does not take effect.
    package enum Obstacle: String, Sendable {
        case restart = "waits for a restart"
        case reload = "waits for SIGHUP"
        case overridden = "is overridden"
        case notReplicated = "is not replicated; set it in the member's own file"
        case omitted = "is the default, but the member's own value applies unless the file sets one"
    }

    package let key: String
    package let value: String
    package let otherValue: String
    package var obstacle: Obstacle?
}

extension SettingsInUse {
    /// In the order of the reference page.
    package func changes(to new: NodeConfiguration) -> [SettingDifference] {
        let before = configuration.texts
        let after = new.texts
        return loaded.table.all.compactMap { setting in
            guard let value = before[setting.key], let other = after[setting.key], value != other else { return nil }
            return SettingDifference(key: setting.key, value: value, otherValue: other)
        }
    }

    /// The values of the member's file that are not in use.
    ///
    /// - Parameters:
    ///   - latest: what the member would load now.
    ///   - own: what it has loaded.
    package func unusedValues(of latest: LoadedConfiguration, own: LoadedConfiguration) -> [SettingDifference] {
        let ownTexts = own.configuration.texts
        var inFile = latest
        for setting in loaded.table.all {
            if let value = latest.overriddenFileValues[setting.key] { setting.write(&inFile.configuration, value) }
        }
        try? inFile.resolveCompaction()
        return changes(to: inFile.configuration).compactMap { change in
            let effect = loaded.table.byKey[change.key]?.effect
            let isOverridden =
                loaded.origin(of: change.key) == .applied(version) || latest.overriddenFileValues[change.key] != nil
                || ownTexts[change.key] == change.otherValue
            if effect == .startOnly || isOverridden && latest.origin(of: change.key) == .standard { return nil }
            var unused = change
            unused.obstacle = isOverridden ? .overridden : effect == .live ? .reload : .restart
            return unused
        }
    }
}
