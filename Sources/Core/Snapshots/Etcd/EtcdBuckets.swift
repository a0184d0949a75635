// How etcd's database and ours correspond. Both have the same buckets, and most records have the same bytes.
//
//   bucket           difference
//   key              none
//   alarm, auth, authUsers, authRoles, members_removed
//                    none (StateMachine/StoredState.swift puts lists in our order)
//   lease            etcd has no lease clock
//   members          JSON in etcd
//   cluster          the version of the cluster is not carried over; the new cluster decides about it
//   meta             confState is JSON in etcd, which also has no currentRevision: its revision is that of the newest
//                    record or compaction
//   moonraft         only in files that we wrote: our own bucket meta. etcd ignores it
//   moonraft.NAME    the same for our other buckets that etcd does not have
//
// etcd keeps the last two when it runs on such a file, and they become stale. They are valid only while `meta` still
// has the index and the term with which they were written, and `cluster` has no version. Index and term alone are not
// enough: after a restore etcd counts from the beginning, and can reach the same numbers.

import MoonraftBolt
import MoonraftDisk
import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage
import MoonraftText

enum EtcdBuckets {
    /// The name of our bucket `meta` in etcd's file.
    static let ownMeta = "moonraft"

    /// Our name for a bucket in a file of etcd; nil for `moonraft` and for buckets that we do not know.
    static func bucket(named name: [UInt8]) -> (bucket: BackendBucket, isOwn: Bool)? {
        let text = String(decoding: name, as: UTF8.self)
        let isOwn = text.hasPrefix(ownMeta + ".")
        let plain = isOwn ? String(text.dropFirst(ownMeta.utf8.count + 1)) : text
        guard let bucket = BackendBucket.allCases.first(where: { $0.name == plain }), isEtcds(bucket) != isOwn
        else { return nil }
        return (bucket, isOwn)
    }

    static func isEtcds(_ bucket: BackendBucket) -> Bool { etcds.contains(bucket) }

    private static let etcds: Set<BackendBucket> = [
        .alarm, .auth, .authRoles, .authUsers, .cluster, .key, .lease, .members, .membersRemoved, .meta,
    ]

    /// `membership.Member` of etcd.
    static func json(_ member: Member) -> [UInt8] {
        let out = TextBuffer()
        out.add("{\"id\":")
        out.add(decimal: member.id.rawValue)
        out.add(",\"peerURLs\":")
        add(member.peerURLs, to: out)
        if member.isLearner { out.add(",\"isLearner\":true") }
        if !member.name.isEmpty {
            out.add(",\"name\":")
            out.add(json: member.name)
        }
        if !member.clientURLs.isEmpty {
            out.add(",\"clientURLs\":")
            add(member.clientURLs, to: out)
        }
        out.add("}")
        return out.copy
    }

    private static func add(_ urls: [String], to out: TextBuffer) {
        for (index, url) in urls.enumerated() {
            out.add(index == 0 ? "[" : ",")
            out.add(json: url)
        }
        out.add(urls.isEmpty ? "[]" : "]")
    }

    /// `raftpb.ConfState` of etcd.
    static func json(_ state: ConfState) -> [UInt8] {
        let lists = [
            ("voters", state.voters), ("learners", state.learners), ("voters_outgoing", state.votersOutgoing),
            ("learners_next", state.learnersNext),
        ]
        let fields = lists.filter { !$0.1.isEmpty }.map { name, ids in
            "\"\(name)\":[\(ids.map { String($0.rawValue) }.joined(separator: ","))],"
        }
        return Array("{\(fields.joined())\"auto_leave\":\(state.autoLeave)}".utf8)
    }
}

// etcd's records have no room for authors, so a snapshot in its format has them in a bucket that etcd ignores. A record never
// changes, so they stay valid even if etcd has run on the file.
//
// The keys count the values. A value has many entries, in the order of the records:
//
//   main revision · sub-revision · length of the author · author        all numbers are varints

/// The authors in a file. They take about as much memory as the index of their records.
struct EtcdAuthors {
    static let bucket = "\(EtcdBuckets.ownMeta).authors"
    static let valueBytes = 32 << 10

    private let entries: [UInt8]
    private var position = 0

    static func append(_ author: UnsafeRawBufferPointer, of revision: RevisionKey, to value: inout ByteWriter) {
        for number in [revision.main, revision.sub, Int64(author.count)] { value.varint(UInt64(bitPattern: number)) }
        value.raw(author)
    }

    init(_ file: BoltFile) throws(BackendFileError) {
        var entries: [UInt8] = []
        try file.walk({ $0.elementsEqual(Self.bucket.utf8) }, begin: { _ in }, pair: { _, value in entries += value })
        self.entries = entries
    }

    /// The author of a record; empty if it has none. Ask in the order of the records.
    mutating func author(of revision: RevisionKey) -> [UInt8] {
        entries.withUnsafeBytes { entries in
            var reader = ProtoReader(UnsafeRawBufferPointer(rebasing: entries[position...]))
            while let main = try? reader.varint(), let sub = try? reader.varint(), let author = try? reader.block() {
                let place = (Int64(bitPattern: main), Int64(bitPattern: sub))
                if place > (revision.main, revision.sub) { break }
                position = entries.count - reader.remainingCount
                if place == (revision.main, revision.sub) { return Array(author) }
            }
            return []
        }
    }
}
