// `moonraft backup list|verify|drill|restore`: reads the archive of backups without a running member.

import ArgumentParser
import FoundationEssentials
import Glibc
import MoonraftAdminWire
import MoonraftBase
import MoonraftBolt
import MoonraftCryptography
import MoonraftMember
import MoonraftModuleKit
import MoonraftProgress
import MoonraftSettings
import MoonraftSnapshots
import MoonraftTOML
import MoonraftText
import MoonraftThreads
import MoonraftWire

struct BackupCommand: MoonraftMember.CommandGroup {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "List, verify and restore an archive of backups.",
        subcommands: [
            BackupListCommand.self, BackupVerifyCommand.self, BackupDrillCommand.self, BackupRestoreCommand.self,
            BackupKeysCommand.self, BackupHistoryCommand.self,
        ])
}

/// Which archive a command reads.
struct ArchiveOptions: ParsableArguments {
    @Option(help: ArgumentHelp("The history to use, if the archive has several.", valueName: "id"))
    var history: String?

    @Option(
        help: ArgumentHelp("How long to wait for a bucket that is busy or unreachable.", valueName: "duration"))
    var wait = DurationArgument(value: RetryPolicy().maxWait)

    @OptionGroup var file: ConfigurationOptions

    @Argument(
        parsing: .allUnrecognized,
        help: .settings(after: "A directory, s3://BUCKET/PREFIX, or a single backup. By default backup.folder."),
        completion: .settings)
    var arguments: [String] = []

    /// - Parameter makesDataDirectory: the temporary database then goes beside that directory, so that it need not be copied.
    /// - Parameter skipsDamagedBases: for a command that needs the data. One that checks the archive must fail instead.
    func open(
        _ reading: ReadingOptions? = nil, steps: ProgressSteps? = nil, makesDataDirectory: Bool = false,
        skipsDamagedBases: Bool = false
    ) throws -> (reader: ArchiveReader, location: String, settings: NodeConfiguration) {
        let flags = try file.flags(arguments, takesOperands: true)
        var settings = try makesDataDirectory ? LoadedConfiguration(flags).configuration : Self.anyMember(flags)
        var location = ArchiveLocation(settings)
        location.text = flags.operands.first ?? location.text
        guard !location.text.isEmpty, flags.operands.count <= 1 else {
            throw ConfigurationError(message: "name one archive, or a configuration that sets backup.folder")
        }
        settings.backup.directory = location.text
        var options = ArchiveReader.Options { message in Leftovers.removeAll { fail(message) } }
        options.storage = StorageOptions(settings)
        options.progress = steps?.move
        options.wallClock = secondsSince1970
        options.retries.maxWait = wait.value
        options.retries.onWait = { warn("waiting for the archive: \($0)") }
        if skipsDamagedBases { options.onSkippedBase = { warn("warning: starting from an older base backup: \($0)") } }
        let beside = URL(fileURLWithPath: options.storage.dataDirectory).standardized.deletingLastPathComponent().path
        options.scratchParent = reading?.scratchDir ?? (makesDataDirectory && access(beside, W_OK) == 0 ? beside : nil)
        options.identities = try reading?.identities() ?? []
        options.timelineID = try history.map { text in
            guard let id = UInt32(text, radix: 16) else {
                throw ConfigurationError(message: "--history takes an id that `moonraft backup list` shows")
            }
            return id
        }
        let reader = try ArchiveReader(location, environment: ProcessInfo.processInfo.environment, options)
        return (reader, location.text, settings)
    }

    /// The settings of the selected member. None needs to be selected if all members share the archive.
    private static func anyMember(_ flags: CommandLineFlags) throws -> NodeConfiguration {
        let members = try LoadedConfiguration.all(flags: flags, environment: ProcessInfo.processInfo.environment)
            .map(\.configuration)
        guard let first = members.first else { return try LoadedConfiguration(flags).configuration }
        guard !flags.operands.isEmpty || members.allSatisfy({ ArchiveLocation($0) == ArchiveLocation(first) }) else {
            throw ConfigurationError(message: "each member has its own archive; pick one by --member NAME")
        }
        return first
    }
}

/// How a command reads the objects, and up to which point.
struct ReadingOptions: ParsableArguments {
    @Option(help: ArgumentHelp(RestorePoint.forms, valueName: "point"))
    var to = "newest"

    @Option(
        help: ArgumentHelp("A file with secret keys of age. Can be repeated.", valueName: "file"), completion: .file())
    var identity: [String] = []

    @Option(
        help: ArgumentHelp(
            "Where the temporary, decrypted database goes. (default: TMPDIR, or beside a new data directory)",
            valueName: "directory"),
        completion: .directory)
    var scratchDir: String?

    func point() throws -> RestorePoint {
        guard let point = RestorePoint(to, now: timeSince1970().inSeconds) else {
            throw ConfigurationError(message: "--to cannot be \"\(to)\". \(RestorePoint.forms)")
        }
        return point
    }

    func identities() throws -> [AgeIdentity] {
        try identity.flatMap { path in
            let text: String
            do {
                text = try TextFile.read(path)
            } catch {
                let what = path.hasPrefix("AGE-") ? "the file; --identity takes a path" : "\(path): \(error)"
                throw ConfigurationError(message: "cannot read \(what)")
            }
            do { return try AgeIdentity.all(in: text) } catch { throw ConfigurationError(message: "\(path): \(error)") }
        }
    }
}

struct BackupListCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "Show the windows of time that can be restored. Needs no secret key.",
        usage: "moonraft backup list [<options>] [<archive>] [<settings> ...]")

    @OptionGroup var archive: ArchiveOptions

    func run() throws {
        let (reader, _, settings) = try archive.open()
        let timelines = try reader.timelines()
        var rows = [["HISTORY", "FROM", "REVISION", "TO", "REVISION", "BASES"]]
        for timeline in timelines {
            rows += timeline.windows.map { window in
                let ends = [window.start, window.end].flatMap {
                    [window.hasSeconds ? "\(RestorePoint.time($0.time))" : "-", "r\($0.revision)"]
                }
                return [timeline.id.hexadecimal] + ends + ["\(window.bases.count)"]
            }
        }
        let widths = rows[0].indices.map { column in rows.map { $0[column].count }.max() ?? 0 }
        for row in rows {
            let cells = zip(row, widths).map { $0 + String(repeating: " ", count: $1 - $0.count) }
            print(SettingText.trimmed(cells.joined(separator: "  ")))
        }
        for timeline in timelines {
            for defect in timeline.defects(changeInterval: settings.backup.changeInterval) {
                warn("warning: \(defect)")
            }
        }
    }
}

struct BackupVerifyCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Restore into a temporary directory, and compare with the cluster's hashes.",
        usage: "moonraft backup verify [<options>] [<archive>] [<settings> ...]")

    @Flag(help: "Verify every base backup and all changes, instead of one point.")
    var all = false

    @OptionGroup var reading: ReadingOptions
    @OptionGroup var archive: ArchiveOptions

    func run() throws {
        let point = try reading.point()
        let (reader, location, settings) = try archive.open(reading)
        if all {
            guard point == .newest else { throw ConfigurationError(message: "--all and --to exclude each other") }
            return try reader.verifyAll(changeInterval: settings.backup.changeInterval) {
                print("\($0.text): ok up to \($1)")
            }
        }
        var result = ""
        try reader.restore(to: point) { result = "\(counted($0.keyCount, "key")) at \($0.description)" }
        print("\(location): ok, \(result)")
    }
}

struct BackupDrillCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "drill",
        abstract: "Restore the newest point into a temporary data directory, compare its hash, and time that.",
        usage: "moonraft backup drill [<options>] [<archive>] [<settings> ...]")

    @Option(help: ArgumentHelp("Fail if the newest point is older than this.", valueName: "duration"))
    var maxAge: DurationArgument?

    @OptionGroup var reading: ReadingOptions
    @OptionGroup var archive: ArchiveOptions

    func run() throws {
        guard try reading.point() == .newest else {
            throw ConfigurationError(message: "a drill restores the newest point; `backup verify` takes any other")
        }
        let begun = secondsSince1970()
        let steps = ProgressSteps()
        let (reader, location, _) = try archive.open(reading, steps: steps)
        let drill = try steps.run { try Drill.run(reader) }
        if let maxAge { try drill.checkAge(atMost: maxAge.value, now: begun) }
        print(
            """
            \(location): ok, the drill has passed
            source \(drill.origin)
            point  \(counted(drill.keyCount, "key")) at \(drill.point)
            hash   \(drill.hash?.hexadecimal ?? "the SHA-256 of the base backup"), as the cluster recorded it
            took   \((drill.duration.inSeconds * 100).rounded(.up) / 100) s
            """)
    }
}

struct BackupRestoreCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Restore a time or a revision, as a new data directory or as a backup file.",
        usage: "moonraft backup restore [<options>] [<archive>] [<settings> ...]")

    @Option(
        help: ArgumentHelp(
            "Write a backup file, which is not encrypted, instead of a data directory.", valueName: "file"),
        completion: .file())
    var output: String?

    @Option(help: "The format of that file: moonraft or etcd.", completion: .list(["moonraft", "etcd"]))
    var format: BackendCopyFormat?

    @OptionGroup var reading: ReadingOptions
    @OptionGroup var revisions: RevisionOptions
    @OptionGroup var archive: ArchiveOptions

    func run() throws {
        let point = try reading.point()
        let steps = ProgressSteps()
        let (reader, location, settings) = try archive.open(
            reading, steps: steps, makesDataDirectory: output == nil, skipsDamagedBases: true)
        try check(settings)
        var reached = ""
        let state = try steps.run { try reader.restore(to: point) { reached = $0.description } }
        defer { withExtendedLifetime(state) {} }
        print("the data is that of \(state.origin)")
        let source = "\(location) at \(reached),"
        guard let output else {
            let database = try state.checkedDatabase()
            var restore = SnapshotRestore(database.path, settings)
            restore.checked = database
            return try revisions.run(restore, shownAs: source, settings)
        }
        let byteCount = try state.save(to: output, as: format ?? .moonraft)
        print("restored \(source) to \(output)")
        if format == .etcd, let text = quotaWarning(forExportOf: byteCount, quotaBytes: etcdDefaultQuotaBytes) {
            warn("warning: \(text)")
        }
    }

    /// Finds mistakes before the archive is read, which can take long.
    private func check(_ settings: NodeConfiguration) throws {
        if output != nil {
            guard revisions.bumpRevision == nil, revisions.markCompacted == nil else {
                throw ConfigurationError(message: "a file keeps its revisions; `moonraft snapshot restore` raises them")
            }
            return
        }
        guard format == nil else { throw ConfigurationError(message: "--format needs --output") }
        try revisions.check(settings)
        try SnapshotRestore.checkTarget(settings.member.dataDirectory)
        guard settings.initialMembers.count <= 1 else {
            // Each run could read another end of the archive.
            throw ConfigurationError(
                message: "the members of a cluster must start from the same file. Make it once with --output, and run "
                    + "`moonraft snapshot restore` for each member")
        }
    }
}

/// For `moonctl undo`, which has no code for local files. Writes a `RangeResponse` to standard output.
struct BackupKeysCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "keys", abstract: "Write the keys of a point for moonctl.", shouldDisplay: false)

    @Option(help: "The prefix, in Base64.") var prefix = ""
    @Option(help: "Only keys that match this pattern. Can be repeated.") var match: [String] = []
    @OptionGroup var reading: ReadingOptions
    @OptionGroup var archive: ArchiveOptions

    func run() throws {
        guard let prefix = Base64.decode(prefix.utf8) else {
            throw ConfigurationError(message: "--prefix is not Base64")
        }
        let reader = try archive.open(reading, skipsDamagedBases: true).reader
        try reader.restore(to: try reading.point(), onlyKeys: true) { state in
            try state.keys(withPrefix: prefix, matching: KeyPatterns(match), writeForMoonctl)
        }
    }
}

/// For `moonctl history`. Writes a `HistoryResponse` to standard output.
struct BackupHistoryCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "history", abstract: "Write the versions of some keys for moonctl.", shouldDisplay: false)

    @Option(help: "A HistoryRequest, in Base64.") var request: String
    @Flag(help: "Add the old and the new value to each version.") var values = false
    @OptionGroup var reading: ReadingOptions
    @OptionGroup var archive: ArchiveOptions

    func run() throws {
        guard let bytes = Base64.decode(request.utf8) else {
            throw ConfigurationError(message: "--request is not Base64")
        }
        let history = ArchiveHistory(try Moonraftpb_HistoryRequest(serializedBytes: bytes), hasValues: values)
        let steps = ProgressSteps()
        let reader = try archive.open(reading, steps: steps).reader
        let response = try steps.run {
            try history.run(reader) {
                warn("Searching the archive from \($0.description)")
            } warn: {
                warn("warning: the archive lacks the revisions \($0.lowerBound) to \($0.upperBound)")
            }
        }
        try writeForMoonctl(response.encoded)
    }
}

private func writeForMoonctl(_ bytes: [UInt8]) throws(ArchiveError) {
    var rest = bytes[...]
    while !rest.isEmpty {
        let count = rest.withUnsafeBytes { write(STDOUT_FILENO, $0.baseAddress, $0.count) }
        guard count > 0 else { throw ArchiveError("cannot write the result: \(String(cString: strerror(errno)))") }
        rest.removeFirst(count)
    }
}
