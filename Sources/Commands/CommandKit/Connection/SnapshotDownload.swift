import FoundationEssentials
import Glibc
import Moonraft
import MoonraftBolt
import MoonraftCryptography
import MoonraftDisk
import MoonraftProgress
import MoonraftWire

/// Gets the backend of one member into a file.
package enum SnapshotDownload {
    /// Saves the backend of the session's member. Returns the server's version.
    package static func save(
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
    package static func withBackup<Result>(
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
