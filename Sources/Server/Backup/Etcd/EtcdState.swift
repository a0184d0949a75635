import MoonraftBolt
import MoonraftDisk
import MoonraftStateMachine
import MoonraftStorage
import MoonraftText

/// The small buckets of an etcd database: what its member knew about the cluster after the last applied entry.
struct EtcdState {
    private(set) var meta = StoredMeta()
    /// Without client URLs: each member publishes its own again.
    private(set) var members: [Member] = []
    private(set) var removedIDs: [UInt64] = []
    private(set) var clusterVersion = ""
    /// 0 while authentication is disabled.
    var authRevision: UInt64 { isAuthEnabled ? storedAuthRevision : 0 }

    private var isAuthEnabled = false
    private var storedAuthRevision: UInt64 = 0

    private static let buckets: [BackendBucket] = [.auth, .cluster, .members, .membersRemoved, .meta]

    /// Does not read the records.
    init(_ file: BoltFile) throws(BackendFileError) {
        var bucket: BackendBucket?
        try file.walk { name in
            Self.buckets.contains { name.elementsEqual($0.name.utf8) }
        } begin: { name in
            bucket = EtcdBuckets.bucket(named: name)?.bucket
        } pair: { key, value throws(BackendFileError) in
            guard let bucket, !take(bucket, String(decoding: key, as: UTF8.self), key, value) else { return }
            throw BackendFileError(
                "bucket \(bucket.name), \(String(decoding: key.prefix(32), as: UTF8.self))", "the value is malformed")
        }
    }

    /// Up to 3.5, etcd does not read its members from the database. So a restore by 3.4 leaves the members of the old
    /// cluster there, and the new ones are only in the log.
    ///
    /// - Parameter known: the members at the newest Raft snapshot; nil without one.
    mutating func correctMembers(_ log: EtcdLog, known: Set<UInt64>?) throws {
        if log.isUnused { (members, removedIDs) = ([], []) }
        let changes = try log.membershipChanges.map { (term: $0.term, change: try EtcdConfChange($0.data)) }
        // Term 1 has only the initial members.
        for (term, change) in changes where term == 1 && !removedIDs.contains(change.id) {
            guard !members.contains(where: { $0.id == change.id }),
                let member = change.context.withUnsafeBytes({ Self.member(change.id, json: $0) })
            else { continue }
            members.append(member)
        }
        if let known {
            members.removeAll { member in !known.contains(member.id) && !changes.contains { $0.change.id == member.id }
            }
        }
        removedIDs.removeAll { [members] id in members.contains { $0.id == id } }
    }

    /// The id in the JSON text is not used, because it is too long for a double.
    private static func member(_ id: UInt64, json text: UnsafeRawBufferPointer) -> Member? {
        guard id != 0, let json = try? JSONValue.parse([UInt8](text)),
            let urls = json["peerURLs"]?.items?.compactMap(\.string)
        else { return nil }
        var member = Member(id: id, name: json["name"]?.string ?? "", peerURLs: urls, clientURLs: [])
        if case .boolean(true)? = json["isLearner"] { member.isLearner = true }
        return member
    }

    /// - Returns: false for a malformed pair.
    private mutating func take(
        _ bucket: BackendBucket, _ name: String, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) -> Bool {
        switch (bucket, name) {
        case (.auth, StateKey.authEnabled): isAuthEnabled = value.first == 1
        case (.auth, StateKey.authRevision): storedAuthRevision = value.reduce(0) { $0 &<< 8 | UInt64($1) }
        case (.cluster, StateKey.clusterVersion): clusterVersion = String(decoding: value.prefix(16), as: UTF8.self)
        case (.members, _):
            guard let member = Self.member(UInt64(name, radix: 16) ?? 0, json: value) else { return false }
            members.append(member)
        case (.membersRemoved, _):
            guard let id = UInt64(name, radix: 16), id != 0 else { return false }
            removedIDs.append(id)
        case (.meta, _): return meta.read(key, value)
        default: break
        }
        return true
    }
}
