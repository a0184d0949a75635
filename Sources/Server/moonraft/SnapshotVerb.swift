// `moonraft snapshot status|verify|restore|save`: works on backups without a running node. Names, flags and texts
// are those of etcdutl.

import Configuration
import FoundationEssentials
import Node
import Progress

#if canImport(Glibc)
    import Glibc
#endif

/// The offline commands for backups.
enum SnapshotVerb {
    static func run(_ arguments: [String]) throws {
        let rest = Array(arguments.dropFirst())
        switch arguments.first {
        case "status": try status(rest)
        case "verify": try verify(rest)
        case "restore": try restore(rest)
        case "save": try save(rest)
        default: throw ConfigurationError(message: "unknown snapshot verb\n\(Usage.text)")
        }
    }

    // MARK: status and verify

    private static func status(_ arguments: [String]) throws {
        var own = OwnFlags(arguments)
        let format = try own.text("write-out", "w") ?? "simple"
        let file = try own.onlyOperand("snapshot status requires exactly one argument")
        guard let report = SnapshotStatus(rawValue: format) else {
            Moonraft.fail("unsupported output format", code: 4)
        }
        let snapshot = try BackupFile(EtcdDataFolder(file)?.database ?? file)
        try snapshot.checkDigest(isRequired: false)
        print(report.text(try snapshot.inspect()), terminator: "")
    }

    private static func verify(_ arguments: [String]) throws {
        var own = OwnFlags(arguments)
        let skipsDigest = try own.truth("skip-hash-check") ?? false
        let file = try own.onlyOperand("snapshot verify requires exactly one argument")
        let steps = ProgressSteps()
        let snapshot = try BackupFile(EtcdDataFolder(file)?.database ?? file, progress: steps.move)
        let found = try steps.run {
            if !skipsDigest { try snapshot.checkDigest() }
            return try snapshot.inspect()
        }
        let digest = skipsDigest ? "sha256 not checked" : "sha256 matches"
        print(
            "\(file): ok, \(digest), \(found.pages) pages, \(found.records) records, \(found.totalKeys) keys, "
                + "revision \(found.revision)")
    }

    // MARK: restore and save

    private static func restore(_ arguments: [String]) throws {
        var own = OwnFlags(arguments)
        let bumpText = try own.text("bump-revision")
        let marks = try own.truth("mark-compacted")
        let skipsDigest = try own.truth("skip-hash-check") ?? false
        let loaded = try own.configuration("snapshot restore requires exactly one argument")
        let settings = loaded.configuration

        var bump: UInt64?
        if let bumpText {
            guard let number = UInt64(bumpText) else {
                throw ConfigurationError(message: "--bump-revision: expected a number, found \"\(bumpText)\"")
            }
            bump = number
        }
        guard marks ?? (bump != 0) == (bump != 0) else {
            // With only one of the two, a watcher could miss events without an error.
            throw ConfigurationError(message: "--mark-compacted required if --bump-revision > 0")
        }
        if marks == true, bump == nil { bump = SnapshotRestore.defaultRevisionBump }
        let options = NodeOptions(settings)
        var restore = SnapshotRestore(
            snapshot: own.operand, dataDirectory: options.dataDirectory, name: options.name,
            members: options.initialMembers, clusterToken: options.clusterToken)
        restore.revisionBump = bump
        restore.skipsDigest = skipsDigest
        restore.wal = options.wal
        restore.backend = options.backend
        let steps = ProgressSteps()
        restore.progress = steps.move
        let outcome = try steps.run(restore.run)
        let revision = outcome.revisionBump > 0 ? "\(outcome.revision), compacted" : "\(outcome.revision)"
        print(
            """
            restored \(own.operand) to \(options.dataDirectory)
            member   \(String(outcome.memberID, radix: 16)) \(options.name)
            cluster  \(String(outcome.clusterID, radix: 16)), \(options.initialMembers.count) members
            revision \(revision), \(outcome.totalKeys) keys
            """)
        if outcome.laterEntries > 0 {
            print("log      \(outcome.laterEntries) later entries of etcd's log; the first start applies them")
        } else if outcome.isFromEtcd, bump == nil, EtcdDataFolder(own.operand) == nil {
            print(
                """
                Revisions continue as in etcd. If it accepted writes after the snapshot, clients may know revisions that \
                are not in the file: restore with --bump-revision \(SnapshotRestore.defaultRevisionBump) then
                """)
        }
    }

    private static func save(_ arguments: [String]) throws {
        var own = OwnFlags(arguments)
        let name = try own.text("format") ?? BackendCopyFormat.moonraft.rawValue
        guard let format = BackendCopyFormat(rawValue: name) else {
            throw ConfigurationError(message: "--format: expected moonraft or etcd, found \"\(name)\"")
        }
        let loaded = try own.configuration("snapshot save expects one argument")
        let outcome = try SnapshotSave.run(NodeOptions(loaded.configuration), to: own.operand, format: format)
        print("Snapshot saved at \(own.operand)")
        if outcome.missingEntries > 0 {
            Moonraft.warn(
                """
                warning: the node was not stopped cleanly; the last \(outcome.missingEntries) entries of its log are \
                not in the backup. Start and stop it once, then save again
                """)
        }
    }
}
