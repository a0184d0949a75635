// `moonraft snapshot status|verify|restore|save`: works on backups without a running node. Names, flags and messages
// are those of etcdutl.

import ArgumentParser
import MoonraftBase
import MoonraftBolt
import MoonraftCryptography
import MoonraftNode
import MoonraftProgress
import MoonraftSettings
import MoonraftSnapshots
import MoonraftStateMachine
import MoonraftTOML
import MoonraftText

struct SnapshotCommand: CommandGroup {
    static let configuration = CommandConfiguration(
        commandName: "snapshot",
        abstract: "Work on backups without a running member.",
        subcommands: [
            SnapshotStatusCommand.self, SnapshotVerifyCommand.self, SnapshotRestoreCommand.self,
            SnapshotSaveCommand.self,
        ])
}

struct SnapshotStatusCommand: ParsableCommand {
    static let configuration = CommandConfiguration(commandName: "status", abstract: "Show the contents of a backup.")

    @Option(
        name: .shortAndLong,
        help: ArgumentHelp("The output format: simple, fields, json or table.", valueName: "format"),
        completion: .list(SnapshotStatus.allCases.map(\.rawValue)))
    var writeOut = "simple"

    @Argument(help: "A backup, a snapshot of etcd or a data directory of etcd.", completion: .file())
    var file: String

    func run() throws { try SnapshotStatus(writeOut: writeOut).describe(file) }
}

struct SnapshotVerifyCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Check the checksum and every page of a backup.")

    @Flag(inversion: .prefixedNo, help: "Do not check the checksum.")
    var skipHashCheck = false

    @Argument(help: "A backup, a snapshot of etcd or a data directory of etcd.", completion: .file())
    var file: String

    func run() throws {
        let steps = ProgressSteps()
        let snapshot = try BackupFile(EtcdDataDirectory(file)?.database ?? file, progress: steps.move)
        let found = try steps.run {
            if !skipHashCheck { try snapshot.checkDigest() }
            return try snapshot.inspect()
        }
        let digest = skipHashCheck ? "sha256 not checked" : "sha256 matches"
        print(
            "\(file): ok, \(digest), \(found.pages) pages, \(counted(found.records, "record")), "
                + "\(counted(found.totalKeys, "key")), revision \(found.revision)")
    }
}

struct SnapshotRestoreCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Create the data directory for a new cluster from a backup.",
        usage: "moonraft snapshot restore [<options>] <file> [<settings> ...]")

    @OptionGroup var revisions: RevisionOptions

    @Flag(inversion: .prefixedNo, help: "Do not check the checksum, which a copied database file lacks.")
    var skipHashCheck = false

    @OptionGroup var file: ConfigurationOptions

    @Argument(
        parsing: .allUnrecognized, help: .settings(after: "A backup, a snapshot of etcd or a data directory of etcd."),
        completion: .settings)
    var arguments: [String] = []

    func run() throws {
        let flags = try file.flags(arguments, takesOperands: true)
        let settings = try LoadedConfiguration(flags).configuration
        guard let path = flags.operands.first, flags.operands.count == 1 else {
            throw ConfigurationError(message: "snapshot restore requires exactly one argument")
        }
        try revisions.check(settings)
        var restore = SnapshotRestore(path, settings)
        restore.skipsDigest = skipHashCheck
        try revisions.run(restore, shownAs: path, settings)
    }
}

/// The options of a restore that decide about the revision, and the restore itself.
package struct RevisionOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Increase the revision by exactly this amount; 0 keeps it.",
            discussion: "By default, a backup of etcd keeps its revision, and that of Moonraft gets "
                + "a number that grows with the time.", valueName: "amount"))
    package var bumpRevision: UInt64?

    @Flag(inversion: .prefixedNo, help: "Mark the history as compacted. Follows --bump-revision by default.")
    package var markCompacted: Bool?

    package init() {}

    package func check(_ settings: NodeConfiguration) throws {
        if let first = settings.wantedMembers?.entries.first, first.name != settings.member.name {
            // Each restored member would be a cluster of its own.
            throw ConfigurationError(
                message: "with cluster.size, restore only \(first.name); the other members start empty and join it")
        }
        guard markCompacted ?? (bumpRevision != 0) == (bumpRevision != 0) else {
            // With only one of the two, a watcher could miss events without an error.
            throw ConfigurationError(message: "--mark-compacted required if --bump-revision > 0")
        }
    }

    /// Makes the data directory, and prints the result.
    package func run(_ restore: SnapshotRestore, shownAs source: String, _ settings: NodeConfiguration) throws {
        let bump = bumpRevision
        let options = NodeOptions(settings)
        var restore = restore
        restore.revisionBump = bump.map(SnapshotRestore.RevisionBump.amount) ?? (markCompacted == true ? .clock : nil)
        restore.quotaBytes = options.machine.quotaBytes
        let outcome = try restore.runShowingProgress()
        let revision = outcome.isCompacted ? "\(outcome.revision), compacted" : "\(outcome.revision)"
        print(
            """
            restored \(source) to \(options.dataDirectory)
            member   \(outcome.memberID) \(options.name)
            cluster  \(outcome.clusterID.hexadecimal), \(counted(options.initialMembers.count, "member"))
            revision \(revision), \(counted(outcome.totalKeys, "key"))
            """)
        if outcome.isRaisedLater {
            print("The first leader raises the revision above all that earlier restores have used")
        }
        if let bump, bump > 0 {
            print("An earlier restore may have used these revisions. Without --bump-revision, they are always new")
        }
        for section in settings.table.durabilitySections {
            if let advice = section.adviceAfterRestore(settings, clusterID: outcome.clusterID) { print(advice) }
        }
        if settings.wantedMembers?.size ?? 0 > 1 {
            print("Empty the data directories of the other members before you start them")
        }
        if outcome.laterEntries > 0 {
            print("log      \(outcome.laterEntries) later entries of etcd's log; the first start applies them")
        } else if outcome.isFromEtcd, !outcome.isCompacted, bump == nil, EtcdDataDirectory(restore.snapshot) == nil {
            print(
                """
                Revisions continue as in etcd. If it accepted writes after the snapshot, clients may know revisions that \
                are not in the file: restore with --mark-compacted then
                """)
        }
    }
}

extension SnapshotRestore {
    package init(_ path: String, _ settings: NodeConfiguration) { self.init(path, NodeOptions(settings)) }

    init(_ path: String, _ options: NodeOptions) {
        self.init(
            snapshot: path, dataDirectory: options.dataDirectory, name: options.name, members: options.initialMembers,
            clusterToken: options.clusterToken)
        wal = options.wal
        backend = options.backend
    }

    mutating func runShowingProgress() throws -> Outcome {
        let steps = ProgressSteps()
        progress = steps.move
        return try steps.run(run)
    }
}

extension BackendCopyFormat: ExpressibleByArgument {}

struct SnapshotSaveCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "save",
        abstract: "Back up the data directory of a stopped member.",
        usage: "moonraft snapshot save [<options>] <file> [<settings> ...]")

    @Option(help: "The format of the file: moonraft or etcd.", completion: .list(["moonraft", "etcd"]))
    var format = BackendCopyFormat.moonraft

    @Option(help: ArgumentHelp("Encrypt the file for this public key of age. Can be repeated.", valueName: "key"))
    var recipient: [String] = []

    @OptionGroup var file: ConfigurationOptions

    @Argument(parsing: .allUnrecognized, help: .settings(after: "The file to write."), completion: .settings)
    var arguments: [String] = []

    func run() throws {
        let flags = try file.flags(arguments, takesOperands: true)
        let loaded = try LoadedConfiguration(flags)
        guard let path = flags.operands.first, flags.operands.count == 1 else {
            throw ConfigurationError(message: "snapshot save expects one argument")
        }
        let outcome = try SnapshotSave.run(
            NodeOptions(loaded.configuration), to: path, format: format, for: recipient.map(AgeRecipient.init))
        print("Snapshot saved at \(path)")
        let quota = loaded.configuration.storage.quotaBytes.map(Int64.init)
        if format == .etcd, let text = quotaWarning(forExportOf: outcome.byteCount, quotaBytes: quota) {
            warn("warning: \(text)")
        }
        if outcome.missingEntries > 0 {
            warn(
                """
                warning: the node was not stopped cleanly; the last \(outcome.missingEntries) entries of its log are \
                not in the backup. Start and stop it once, then save again
                """)
        }
    }
}

// The output of `snapshot status`, in etcdutl's formats.

/// A format of `--write-out`.
enum SnapshotStatus: String, CaseIterable {
    case simple, fields, json, table

    /// - Throws: etcdutl's exit code for an unknown format.
    init(writeOut: String) throws {
        guard let format = Self(rawValue: writeOut) else {
            warn("unsupported output format")
            throw ExitCode(4)
        }
        self = format
    }

    /// Reads a backup, a snapshot of etcd or a data directory of etcd, and prints its status.
    func describe(_ path: String) throws {
        let snapshot = try BackupFile(EtcdDataDirectory(path)?.database ?? path)
        try snapshot.checkDigest(isRequired: false)
        print(text(try snapshot.inspect()), terminator: "")
    }

    private func text(_ report: SnapshotReport) -> String {
        let cells = [
            report.hash.hexadecimal, "\(report.revision)", "\(report.totalKeys)",
            ByteSize.text(report.totalBytes), report.version,
        ]
        switch self {
        case .simple: return cells.joined(separator: ", ") + "\n"
        case .fields:
            return """
                "Hash" : \(report.hash)
                "Revision" : \(report.revision)
                "Keys" : \(report.totalKeys)
                "Size" : \(report.totalBytes)
                "Version" : \(report.version)

                """
        case .json:
            return """
                {"hash":\(report.hash),"revision":\(report.revision),"totalKey":\(report.totalKeys),\
                "totalSize":\(report.totalBytes),"version":"\(report.version)"}

                """
        case .table: return Self.table(["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"], cells)
        }
    }

    static func table(_ headings: [String], _ cells: [String]) -> String {
        let widths = zip(headings, cells).map { max($0.count, $1.count) }
        let border = "+" + widths.map { String(repeating: "-", count: $0 + 2) + "+" }.joined() + "\n"
        let head = zip(headings, widths).map { text, width in
            let left = (width - text.count) / 2
            return " " + spaces(left) + text + spaces(width - text.count - left) + " |"
        }
        let row = zip(cells, widths).map { text, width in " " + spaces(width - text.count) + text + " |" }
        return border + "|" + head.joined() + "\n" + border + "|" + row.joined() + "\n" + border
    }

    private static func spaces(_ count: Int) -> String { String(repeating: " ", count: count) }
}
