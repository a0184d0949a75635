import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftBolt
import MoonraftCryptography
import MoonraftDisk
import MoonraftProgress
import MoonraftWire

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
            let version = try await save(
                to: path, format: format, for: recipients, session, timeout: global.commandTimeout)
            session.line("Snapshot saved at \(String(decoding: path, as: UTF8.self))")
            if !version.isEmpty { session.line("Server version \(version)") }
        }
    }

    /// Saves the backend of the session's member. Returns the server's version.
    static func save(
        to path: [UInt8], format: String, for recipients: [AgeRecipient] = [], _ session: Session, timeout: Duration?
    )
        async throws(CommandError) -> String
    {
        try await session.authenticate()
        var options = ClusterChannel.Options(timeout: timeout)
        options.headers = [("moonraft-snapshot-format", format)]
        options.retries = false
        var file = try PartFile(path, for: recipients)
        do throws(CommandError) {
            let version = try await receive(session, options, &file)
            try file.finish()
            if format == "etcd", let text = quotaWarning(forExportOf: file.byteCount, quotaBytes: etcdDefaultQuotaBytes)
            {
                session.warn("warning: \(text)")
            }
            return version
        } catch {
            file.discard()
            throw error
        }
    }

    /// Calls `body` with the path of a backup that exists only for that time.
    static func withBackup<Result>(
        _ session: Session, timeout: Duration?, _ body: (String) async throws -> Result
    ) async throws(CommandError) -> Result {
        var template = Array((FileManager.default.temporaryDirectory.path + "/moonctl-scan-XXXXXX").utf8CString)
        guard let scratch = mkdtemp(&template).map({ String(cString: $0) }) else {
            throw CommandError(.error, "cannot create a temporary directory: \(String(cString: strerror(errno)))")
        }
        defer { try? FileManager.default.removeItem(atPath: scratch) }
        let backup = scratch + "/backup.db"
        _ = try await save(to: Array(backup.utf8), format: "moonraft", session, timeout: timeout)
        do { return try await body(backup) } catch { throw CommandError(error) }
    }

    /// Writes the data from the server to the file. Returns the server's version.
    private static func receive(
        _ session: Session, _ options: ClusterChannel.Options, _ file: inout PartFile
    ) async throws(CommandError) -> String {
        var version = ""
        let bar = ProgressBar("Saving")
        defer { bar.erase() }
        do {
            try await session.channel.stream(.snapshot, Etcdserverpb_SnapshotRequest(), options) {
                let response = try Etcdserverpb_SnapshotResponse(decoding: $0)
                version = response.version
                if let reason = file.write([UInt8](response.blob)) {
                    throw CommandError(.interrupted, "could not write snapshot: \(reason)")
                }
                bar.move(to: file.byteCount, of: file.byteCount &+ response.remainingBytes)
            }
        } catch {
            throw CommandError(.interrupted, CommandError(error).message)
        }
        return version
    }
}

/// An incomplete snapshot, with etcdctl's error messages. Its mode is 0600, because a backup contains every value.
private struct PartFile {
    private var file: FileReplacement
    private var encryptor: AgeEncryptor?
    /// Before the encryption.
    private(set) var byteCount: UInt64 = 0

    init(_ path: [UInt8], for recipients: [AgeRecipient]) throws(CommandError) {
        encryptor = AgeEncryptor(for: recipients)
        do throws(DiskError) {
            file = try FileReplacement(of: String(decoding: path, as: UTF8.self), suffix: ".part", on: PosixDisk())
        } catch {
            throw Self.failure(error)
        }
    }

    /// Writes the bytes. Returns the reason if that fails.
    mutating func write(_ bytes: [UInt8]) -> String? {
        do throws(DiskError) {
            try file.append(encryptor?.update(bytes) ?? bytes)
            byteCount += UInt64(bytes.count)
            return nil
        } catch {
            return Self.reason(error)
        }
    }

    /// Makes the file durable and gives it its final name.
    mutating func finish() throws(CommandError) {
        // Pages are whole sectors, so the remainder is the digest.
        guard byteCount % 512 == 32 else {
            throw CommandError(.interrupted, "sha256 checksum not found [bytes: \(byteCount)]")
        }
        do throws(DiskError) {
            if let last = encryptor.take()?.finish() { try file.append(last) }
            try file.commit(syncing: .fileAndDirectory)
        } catch {
            // A directory that is writable but not readable cannot be synced.
            if error.operation != .synchronizeDirectory { throw Self.failure(error) }
        }
    }

    mutating func discard() { file.discard() }

    private static func failure(_ error: DiskError) -> CommandError {
        CommandError(.interrupted, "could not \(error.operation.rawValue) \(error.path) (\(reason(error)))")
    }

    private static func reason(_ error: DiskError) -> String {
        guard case .system(let code) = error.reason else { return error.description }
        return String(cString: strerror(code))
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
