import ArgumentParser
import MoonraftCommandKit
import MoonraftCryptography

/// `snapshot save`: saves the backend of one member to a file.
///
/// The file appears under its name only when it is complete and durable. Until then it is called FILE.part. By default
/// it has Moonraft's own format, which is faster to make and to restore. etcd reads only its own format.
struct SnapshotCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "snapshot", abstract: "Manages snapshots of members.",
        subcommands: Program.isEtcdctl ? [Restore.self, Save.self, Status.self] : [Save.self])

    struct Save: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "save", abstract: "Stores a snapshot of a member's backend in a file.",
            discussion: """
                EXAMPLES:
                  # A backup from one member
                  moonctl snapshot save backup.db --endpoints=10.0.0.1:2379
                  # For etcd and its tools
                  moonctl snapshot save backup.db --format=etcd
                  # Encrypted, so that only the owner of the secret key can read it
                  moonctl snapshot save backup.db.age --recipient=age1...
                """)
        static let argumentCountError: String? = "snapshot save expects one argument"

        @Argument(help: "The file to write.", completion: .file()) var filename: RawArgument
        @Option(help: "moonraft, or etcd for etcd and its tools.", completion: .list(["moonraft", "etcd"]))
        var format = Program.isEtcdctl ? "etcd" : "moonraft"
        @Option(help: ArgumentHelp("Encrypt the file for this public key of age. Can be repeated.", valueName: "key"))
        var recipient: [String] = []
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let path = filename.bytes
            guard format == "moonraft" || format == "etcd" else {
                throw .badArguments("--format must be moonraft or etcd, not \(format)")
            }
            let recipients: [AgeRecipient]
            do { recipients = try recipient.map(AgeRecipient.init) } catch { throw .badArguments("\(error)") }
            let session = try Session(self, printing: nil)
            let endpoints = session.options.endpoints
            guard endpoints.count == 1 else {
                throw CommandError(
                    .interrupted,
                    "snapshot must be requested to one selected node, not multiple [\(endpoints.joined(separator: " "))]"
                )
            }
            // As in etcdctl, there is no time limit by default, because a large backend takes long.
            let version = try await SnapshotDownload.save(
                to: path, format: format, for: recipients, session, timeout: global.commandTimeout)
            session.line("Snapshot saved at \(String(decoding: path, as: UTF8.self))")
            if !version.isEmpty { session.line("Server version \(version)") }
        }
    }
}

// `snapshot status` and `snapshot restore` of etcdctl 3.4 and 3.5. They work on local files, so `moonraft` runs them under
// the name etcdutl. Manuals pass the flags of a connection to them, which mean nothing there.

extension SnapshotCommands {
    struct Status: ClientCommand {
        static let configuration = CommandConfiguration(commandName: "status", abstract: "Describes a snapshot.")
        static let argumentCountError: String? = "snapshot status requires exactly one argument"

        @Argument(completion: .file()) var filename: RawArgument
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let format = try global.withEnvironment().writeOut ?? "simple"
            let path = String(decoding: filename.bytes, as: UTF8.self)
            try ServerProgram.run(["etcdutl", "snapshot", "status", "-w", format, "--", path], for: "snapshot status")
        }
    }

    struct Restore: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "restore", abstract: "Restores a snapshot to a new data directory.")
        static let argumentCountError: String? = "snapshot restore requires exactly one argument"

        @Argument(completion: .file()) var filename: RawArgument
        @Option(help: "The data directory to create. (default: NAME.etcd)") var dataDir = ""
        @Option(help: "The name of this member. (default: default)") var name = ""
        @Option(help: "The members of the new cluster.") var initialCluster = ""
        @Option(help: "The token of the new cluster.") var initialClusterToken = ""
        @Option(help: "The peer URLs of this member.") var initialAdvertisePeerUrls = ""
        @Option(help: "Increase the revision by this amount.") var bumpRevision = ""
        @Flag(help: "Mark the history as compacted. Required with --bump-revision.") var markCompacted = false
        @Flag(help: "Do not check the checksum, which a copied database file lacks.") var skipHashCheck = false
        @Option(help: "The log always goes into the data directory; a warning says so.") var walDir = ""
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let values = [
                "data-dir": dataDir, "name": name, "initial-cluster": initialCluster,
                "initial-cluster-token": initialClusterToken, "initial-advertise-peer-urls": initialAdvertisePeerUrls,
                "bump-revision": bumpRevision, "mark-compacted": "\(markCompacted)",
                "skip-hash-check": "\(skipHashCheck)", "wal-dir": walDir,
            ]
            let flags = values.filter { !$0.value.isEmpty }.map { "--\($0)=\($1)" }
            let path = String(decoding: filename.bytes, as: UTF8.self)
            try ServerProgram.run(["etcdutl", "snapshot", "restore"] + flags + ["--", path], for: "snapshot restore")
        }
    }
}
