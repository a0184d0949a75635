// A data directory of etcd: the database and the log of a stopped member. Together they hold everything that this
// member had accepted, also after a crash.

import Glibc
import MoonraftBolt
import MoonraftNode
import MoonraftStateMachine
import MoonraftStorage
import MoonraftText

/// A data directory that etcd created. Nothing here changes it.
package struct EtcdDataDirectory {
    package let root: String
    package var database: String { root + "/member/snap/db" }
    private var log: String { root + "/member/wal" }

    /// Nil if the path is not an etcd data directory.
    package init?(_ root: String) {
        self.root = root
        var status = stat()
        guard stat(database, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { return nil }
    }

    /// The commands that lead from the state in the database to that at the end of the log.
    func commands(after contents: StoredMeta, alarms: [Alarm]) throws -> [[UInt8]] {
        try EtcdCommands.translate(EtcdLog.entries(in: log, after: contents.appliedIndex), alarms: alarms)
    }

    /// Whether a running etcd uses the directory: it then has locked its database.
    package var isInUse: Bool {
        let descriptor = open(database, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        return flock(descriptor, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK
    }

    // MARK: Advice

    /// Describes the directory's contents and how to import them, for a node that was started on it.
    package func advice(_ options: NodeOptions) -> String {
        var target = root.hasSuffix("/") ? String(root.dropLast()) : root
        if target.hasSuffix(".etcd") { target.removeLast(5) }
        target += ".moonraft"
        let members = options.initialMembers.flatMap { member in member.peerURLs.map { "\(member.name)=\($0)" } }
        let command = [
            "moonraft snapshot restore", Self.quoted(root), "--data-dir", Self.quoted(target), "--name",
            Self.quoted(options.name), "--initial-cluster", Self.quoted(members.joined(separator: ",")),
            "--initial-cluster-token", Self.quoted(options.clusterToken), "--initial-advertise-peer-urls",
            Self.quoted(options.ownPeerURLs.joined(separator: ",")),
        ].joined(separator: " ")
        let others =
            options.initialMembers.count > 1
            ? "All members must be made from the same directory: copy it to each of them, and do not use their own. "
            : ""
        return """
            "\(root)" is a data directory of etcd\(contents). Moonraft has another format and does not change this directory. \
            \(isInUse ? "etcd is running on it: stop it first. " : "")\(others)To import everything in it, run
              \(command)
            and start again with --data-dir \(Self.quoted(target))
            """
    }

    /// A short summary of the database, without reading all of it; empty if it is damaged.
    private var contents: String {
        guard let backup = try? BackupFile(database), let file = try? BoltFile(backup) else { return "" }
        var version = ""
        var names: [String] = []
        try? file.walk {
            ["cluster", "members"].contains(String(decoding: $0, as: UTF8.self))
        } begin: { _ in
        } pair: { key, value in
            if key.elementsEqual("clusterVersion".utf8) {
                version = String(decoding: value.prefix(16), as: UTF8.self)
            } else if let member = try? JSONValue.parse([UInt8](value)), let name = member["name"]?.string {
                names.append(name)
            }
        }
        let revision = (try? file.lastKey(in: "key")).flatMap { $0 }?.withUnsafeBytes { RevisionKey($0) }
        let details = [
            version.isEmpty ? nil : "version \(version)",
            names.isEmpty ? nil : "members \(names.prefix(9).sorted().joined(separator: ", "))",
            revision.map { "database at revision \($0.main)" },
        ].compactMap { $0 }
        return details.isEmpty ? "" : " (\(details.joined(separator: "; ")))"
    }

    /// Quotes the text as one shell word.
    private static func quoted(_ text: String) -> String {
        let plain = text.utf8.allSatisfy { byte in
            let isLetter = (0x61...0x7A).contains(byte | 0x20)
            return isLetter || (0x2B...0x3A).contains(byte) || byte == 0x3D || byte == 0x5F
        }
        return plain && !text.isEmpty
            ? text
            : "'"
                + text.split(separator: "'", omittingEmptySubsequences: false)
                .joined(separator: "'\\''") + "'"
    }
}
