// The settings of the archive, and the rules that keep a change of them from losing backups.

import FoundationEssentials
import MoonraftCryptography
import MoonraftDisk
import MoonraftSettings
import MoonraftTOML
import MoonraftText

struct BackupSection: SettingsSection {
    let summary = "The archive of backups."

    let directory = Setting.string(
        "backup.folder",
        """
        Where the archive of backups is: a directory, or "s3://BUCKET/PREFIX". Empty disables backups. One member writes \
        the archive, and another takes over if it is down or fails, so set this on every member. Prefer a place on \
        another machine that all members share.
        """
    ).belonging(to: .clusterLocation, .live)
        .withPaths { path, resolve in PathResolver.resemblesURL(path) ? path : resolve(path) }
        .normalized(PathResolver.normalized)
    let interval = Setting.duration(
        "backup.interval", default: .seconds(BackupOptions().intervalSeconds), in: .seconds(1)...(.seconds(31_536_000)),
        """
        Time between two base backups, which are copies of the whole database.
        """
    ).belonging(to: .cluster, .live)
    let keep = Setting.integer(
        "backup.keep", default: BackupOptions().keep, in: 1...100_000, unit: "backups",
        """
        Base backups to keep, with the changes since the oldest one. Older ones are deleted once a new one is checked, \
        or if the volume is full. Backups of other data, such as those from before a restore, always stay.
        """
    ).belonging(to: .cluster, .live)
    let retention = Setting.duration(
        "backup.retention", default: .zero, in: .zero...(.seconds(315_360_000)),
        """
        Every second of this time stays restorable, even if that takes more base backups than backup.keep. 0 means \
        (keep - 1) × interval.
        """
    ).belonging(to: .cluster, .live)
    let changeInterval = Setting.duration(
        "backup.change-interval", default: BackupOptions().changeInterval, in: .zero...(.seconds(3_600)),
        """
        Time between two uploads of the committed changes, which is how much you can lose. 0 archives only base backups.
        """
    ).belonging(to: .cluster, .live)
    let recipients = Setting.strings(
        "backup.recipients",
        """
        Public keys of age ("age1…"). The archive is encrypted so that each of their secret keys can read it. Without \
        any, it is not encrypted.
        """
    ).belonging(to: .cluster, .live).normalized { Set($0).sorted() }
    let s3Endpoint = Setting.string(
        "backup.s3-endpoint",
        """
        URL of an S3-compatible server. Empty means AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, or else Amazon S3.
        """
    ).belonging(to: .clusterLocation, .live)
    let s3Region = Setting.string(
        "backup.s3-region",
        """
        Region of the bucket. Empty means AWS_REGION, AWS_DEFAULT_REGION, or else us-east-1.
        """
    ).belonging(to: .clusterLocation, .live)
    let s3VirtualHost = Setting.boolean(
        "backup.s3-virtual-host",
        """
        Addresses the bucket as BUCKET.HOST of backup.s3-endpoint. Otherwise its name goes into the path, unless the \
        server rejects that with an error that Moonraft knows.
        """
    ).belonging(to: .clusterLocation, .live)
    let everyMember = Setting.boolean(
        "backup.every-member",
        """
        Lets every member make its own backups.
        """
    ).belonging(to: .cluster, .live)
    let allowedCluster = Setting.string(
        "backup.allow-cluster",
        """
        Id of a cluster that may write into the archive although it holds backups of another cluster, or of this \
        one at other peer URLs. The log shows the id.
        """
    ).belonging(to: .cluster, .live)
}

extension SectionValues<BackupSection> {
    var isEnabled: Bool { !self.directory.isEmpty }
}

extension NodeConfiguration {
    var backup: SectionValues<BackupSection> {
        get { self[BackupSection()] }
        set { self[BackupSection()] = newValue }
    }

    /// Checks the settings, without using the store. Nil without `backup.folder`.
    @discardableResult
    func openArchive() throws -> (options: BackupOptions, store: any ObjectStore)? {
        let options = try BackupOptions(self)
        guard backup.isEnabled else { return nil }
        do {
            return (options, try ArchiveLocation(self).open(environment: ProcessInfo.processInfo.environment))
        } catch {
            throw ConfigurationError(message: "backup.folder: \(error)")
        }
    }
}

extension ArchiveLocation {
    init(_ settings: NodeConfiguration) {
        self.init()
        text = settings.backup.directory
        s3Endpoint = settings.backup.s3Endpoint
        s3Region = settings.backup.s3Region
        s3VirtualHost = settings.backup.s3VirtualHost
    }
}

extension BackupOptions {
    init(_ settings: NodeConfiguration) throws {
        self.init()
        do {
            recipients = try settings.backup.recipients.map(AgeRecipient.init)
        } catch {
            throw ConfigurationError(message: "backup.recipients: \(error)")
        }
        changeInterval = settings.backup.changeInterval
        retentionSeconds = settings.backup.retention.wholeSeconds
        intervalSeconds = settings.backup.interval.wholeSeconds
        keep = settings.backup.keep
        everyMember = settings.backup.everyMember
        allowedCluster = UInt64(settings.backup.allowedCluster, radix: 16)
        guard allowedCluster != nil || settings.backup.allowedCluster.isEmpty else {
            throw ConfigurationError(message: "backup.allow-cluster must be a cluster id in hexadecimal")
        }
    }
}

extension BackupSection: DurabilitySection {
    func retainsEntries(_ configuration: NodeConfiguration) -> Bool {
        configuration.backup.isEnabled && configuration.backup.changeInterval != .zero
    }

    func checkValues(_ configuration: NodeConfiguration) throws { _ = try BackupOptions(configuration) }

    func review(_ loaded: LoadedConfiguration) throws(ConfigurationError) -> [String] {
        if let error = malformedBucket(loaded) { throw error }
        let folder = loaded.configuration.backup.directory
        try loaded.checkDirectory(directory.key, folder)
        return warnings(loaded)
    }

    /// Warnings about settings that look like backups, but make none. They need no file system, so a start logs them too.
    func warnings(_ loaded: LoadedConfiguration) -> [String] {
        if let error = malformedBucket(loaded) { return ["\(error)"] }
        let backup = loaded.configuration.backup
        guard !backup.isEnabled, let location = loaded.sectionLocations["backup"],
            loaded.origin(of: directory.key) == .standard || !backup.recipients.isEmpty
        else { return [] }
        return ["\(location): [backup] has no folder, so this file enables no backups"]
    }

    private func malformedBucket(_ loaded: LoadedConfiguration) -> ConfigurationError? {
        let folder = loaded.configuration.backup.directory
        guard PathResolver.resemblesURL(folder), !folder.hasPrefix("s3://") else { return nil }
        return loaded.failure(directory.key, "\"\(folder)\" is neither a directory nor s3://BUCKET/PREFIX")
    }

    func risks(from old: NodeConfiguration, to new: NodeConfiguration, unnamed: Set<String>, isProtected: Bool)
        -> [String]
    {
        let before = old.backup
        guard new.backup.isEnabled else { return before.isEnabled ? ["it would make no more backups"] : [] }
        var risks = unnamed.intersection([directory.key, recipients.key]).sorted().map {
            "\($0) would return to an earlier value"
        }
        if new.backup.recipients.isEmpty, isProtected || !before.recipients.isEmpty {
            risks = ["its backups would no longer be encrypted"]
        }
        guard before.isEnabled else { return risks }
        // A member deletes within seconds, and no rollback brings that back.
        var keys = new.backup.keep < before.keep ? [keep.key] : []
        if keptSeconds(new) < keptSeconds(old) { keys += [interval.key, retention.key] }
        let texts = new.texts
        return risks
            + keys.filter(unnamed.contains).map { "\($0) would return to \(texts[$0] ?? ""), which can delete backups" }
    }

    private func keptSeconds(_ configuration: NodeConfiguration) -> Int64 {
        (try? BackupOptions(configuration).keptSeconds) ?? 0
    }

    func tryOut(_ new: NodeConfiguration, after old: NodeConfiguration, clusterID: UInt64, mayWrite: Bool) throws {
        // An archive that is down must not keep an operator from raising the quota.
        guard let archive = try new.openArchive(), mayWrite, new.backup != old.backup else { return }
        try archive.options.tryOut(
            archive.store, isNew: ArchiveLocation(new) != ArchiveLocation(old), cluster: clusterID)
    }

    func protect(_ restored: inout NodeConfiguration, former: NodeConfiguration) -> String? {
        guard restored.backup.recipients.isEmpty, !former.backup.recipients.isEmpty else { return nil }
        restored.backup.directory = ""
        return "This member makes no backups, because they were encrypted before the restore."
    }

    func objectionToFounding(_ configuration: NodeConfiguration) -> String? {
        do {
            guard let store = try configuration.openArchive()?.store else { return nil }
            try store.create()
            guard try store.list(BackupName.prefix).contains(where: { BackupName($0) != nil }) else { return nil }
            return "\(store.location) has backups, so the cluster has existed before. Stop this member, empty its data "
                + "directory and run `moonraft backup restore`; or choose another backup.folder to begin empty"
        } catch {
            return "the archive may have backups of this cluster, and cannot be listed: \(error)"
        }
    }

    func adviceAfterRestore(_ configuration: NodeConfiguration, clusterID: UInt64) -> String? {
        guard configuration.backup.isEnabled else { return nil }
        return "If the cluster's id has changed, it makes no backups in the old archive. Give it a new backup.folder, "
            + "or set backup.allow-cluster to \(clusterID.hexadecimal)"
    }
}
