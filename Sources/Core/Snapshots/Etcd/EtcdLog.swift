// Reads etcd's write-ahead log (server/storage/wal in etcd).
//
// Files are called SEQUENCE-INDEX.wal, both with 16 hexadecimal digits; INDEX is that of the first entry. Each has a
// series of frames and then zeros:
//
//   length u64, little-endian: the lower 56 bits are the bytes of the record. If the highest bit is set, the three
//   lowest bits of the top byte are the bytes of padding after it
//   a WALRecord of proto/formats/etcd_files.proto
//
// An entry replaces those from its index on.

import CMoonraftSupport
import MoonraftBase
import MoonraftBolt
import MoonraftDisk
import MoonraftFormats
import MoonraftStateMachine
import MoonraftStorage
import MoonraftText
import MoonraftWire

/// The entries after an index, and the state of the member at the end of the log.
package struct EtcdLog {
    package struct Entry {
        package var index: UInt64 = 0
        package var term: UInt64 = 0
        /// False for membership changes.
        package var isCommand = true
        package var data: [UInt8] = []
    }

    /// etcd writes its database every 100 ms, so few entries are not in it.
    private static let maxBytes = 512 << 20
    private static let sectorBytes = 512

    package private(set) var memberID: MemberID = 0
    package private(set) var clusterID: UInt64 = 0
    package private(set) var hardState = WALHardState()
    /// The term of the last entry that is in the database; 0 if the log no longer has it.
    package private(set) var appliedTerm: UInt64 = 0
    package private(set) var entries: [Entry] = []
    /// The entries that change or describe a member, also those that are in the database.
    package private(set) var memberEntries: [Entry] = []

    /// Whether etcd has never served from this directory. Its first election begins term 2.
    package var isUnused: Bool { hardState.term <= 1 && applied <= memberEntries.count(where: { !$0.isCommand }) }

    /// Whether no entry is missing between this index and the end of the log.
    package func isComplete(after index: UInt64) -> Bool { gapEnd <= index }

    private let applied: UInt64
    private var lastIndex: UInt64 = 0
    /// The last index whose entry was not read; 0 for none.
    private var gapEnd: UInt64 = 0
    private var byteCount = 0
    private var checksum: UInt32 = 0

    /// - Parameters:
    ///   - applied: the last entry that is in the database.
    ///   - earliest: where `memberEntries` must begin; nil if they and `appliedTerm` are not needed.
    package init(in directory: String, after applied: UInt64, earliest: UInt64? = nil) throws {
        self.applied = applied
        let disk = PosixDisk()
        let files = try disk.list(directory).compactMap { name in Self.firstIndex(name).map { (name, $0) } }
        let firstIndexes: [UInt64] = files.map(\.1)
        // The names sort like the sequence.
        guard let first = firstIndexes.first, first <= applied &+ 1 else {
            throw SnapshotError("\"\(directory)\" has no log of etcd that continues after entry \(applied)")
        }
        let needed = earliest.map { min($0, applied) } ?? applied &+ 1
        let start = firstIndexes.lastIndex { $0 <= needed } ?? 0
        for (position, (name, _)) in files.enumerated().dropFirst(start) {
            let file = try disk.open("\(directory)/\(name)", .read)
            defer { try? disk.close(file) }
            try read(OpenFile(file, size: disk.size(file)), isLast: position == files.count - 1)
        }
        // A snapshot of the leader replaces the whole log, also the entries after its index.
        entries.removeAll { $0.term < appliedTerm }
    }

    private static func firstIndex(_ name: String) -> UInt64? {
        let parts = name.split(separator: "-", omittingEmptySubsequences: false)
        guard name.hasSuffix(".wal"), parts.count == 2, parts[0].count == 16, parts[1].count == 20 else { return nil }
        return UInt64(parts[1].dropLast(4), radix: 16)
    }

    private mutating func read(_ file: OpenFile, isLast: Bool) throws {
        let window = FileWindow(file, leastBytes: 256 << 10)
        var offset: UInt64 = 0
        while file.byteCount - offset >= 8 {
            let length = try window.bytes(at: offset, count: 8, file.path).loadUnaligned(as: UInt64.self).littleEndian
            if length == 0 { return }
            let size = length & (1 << 56 - 1)
            let padding = length >> 63 == 0 ? 0 : length >> 56 & 7
            let place = "\(file.path) at byte \(offset)"
            offset += 8
            guard size + padding <= file.byteCount - offset, size <= UInt64(Self.maxBytes) else {
                if isLast { return }
                throw SnapshotError("\(place): the record is longer than the file")
            }
            let bytes = try window.bytes(at: offset, count: Int(size), place)
            guard let record = try? EtcdFile_WALRecord(decoding: bytes), accept(record) else {
                // The last write before a crash can be incomplete.
                if isLast, Self.isTorn(bytes, at: offset) { return }
                throw SnapshotError("\(place): the log of etcd is damaged")
            }
            try take(record, place)
            offset += size + padding
        }
    }

    /// Whether the checksum is correct.
    private mutating func accept(_ record: EtcdFile_WALRecord) -> Bool {
        if record.kind == .crc {
            defer { checksum = record.crc }
            return checksum == 0 || checksum == record.crc
        }
        let next = record.data.withUnsafeBytes { moonraft_crc32c(checksum, $0.baseAddress, $0.count) }
        guard next == record.crc else { return false }
        checksum = next
        return true
    }

    /// etcd's rule: a sector of a torn record is zero.
    private static func isTorn(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) -> Bool {
        var start = 0
        while start < bytes.count {
            let end = min(bytes.count, start + sectorBytes - Int((offset + UInt64(start)) % UInt64(sectorBytes)))
            if bytes[start..<end].allSatisfy({ $0 == 0 }) { return true }
            start = end
        }
        return false
    }

    private mutating func take(_ record: EtcdFile_WALRecord, _ place: String) throws {
        switch record.kind {
        case .metadata:
            let metadata = try EtcdFile_Metadata(serializedBytes: record.data)
            memberID = MemberID(metadata.nodeID)
            clusterID = metadata.clusterID
        case .entry: try takeEntry(EtcdFile_Entry(serializedBytes: record.data), place)
        case .state:
            let state = try EtcdFile_HardState(serializedBytes: record.data)
            hardState = WALHardState(term: state.term, vote: MemberID(state.vote), commit: state.commit)
        case .snapshot:
            let snapshot = try EtcdFile_WALSnapshot(serializedBytes: record.data)
            let index = snapshot.index
            guard index <= applied else {
                throw SnapshotError(
                    """
                    \(place): etcd had received a snapshot up to entry \(index), but its database ends at entry \
                    \(applied). Start this etcd once and stop it, then try again
                    """)
            }
            if index > lastIndex {
                gapEnd = index
                lastIndex = index
            }
            if index == applied { appliedTerm = snapshot.term }
        default: break
        }
    }

    private mutating func takeEntry(_ message: EtcdFile_Entry, _ place: String) throws {
        let entry = Entry(
            index: message.index, term: message.term, isCommand: message.type == 0, data: Array(message.data))
        if entry.index &- 1 > lastIndex { gapEnd = entry.index &- 1 }
        lastIndex = entry.index
        while let last = memberEntries.last, last.index >= entry.index { memberEntries.removeLast() }
        if !entry.isCommand || Member.published(inEtcd: entry.data) != nil { memberEntries.append(entry) }
        guard entry.index > applied else {
            appliedTerm = entry.index == applied ? entry.term : 0
            entries = []
            byteCount = 0
            return
        }
        let position = entry.index - applied - 1
        guard position <= UInt64(entries.count) else {
            throw SnapshotError(
                "\(place): entries \(applied + 1 + UInt64(entries.count)) to \(entry.index - 1) are missing")
        }
        for old in entries[Int(position)...] { byteCount -= old.data.count }
        entries.removeSubrange(Int(position)...)
        byteCount += entry.data.count
        entries.append(entry)
        guard byteCount <= Self.maxBytes else {
            throw SnapshotError(
                "\(place): the database of etcd is too far behind its log. Start this etcd once and stop it, then try again"
            )
        }
    }
}

/// A file that is no longer written.
final class OpenFile: ByteSource {
    private let file: DiskFile
    let byteCount: UInt64
    var path: String { file.path }

    init(_ file: DiskFile, size: UInt64) {
        self.file = file
        byteCount = size
    }

    func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(DiskError) {
        guard try PosixDisk().read(file, at: offset, into: buffer) == buffer.count else {
            throw DiskError(.read, path: path, .unexpectedEnd)
        }
    }
}

// The entries of etcd's log that concern its members, and the JSON in which etcd describes a member.

extension Member {
    /// Reads etcd's `membership.Member`, or a part of it. The id in the JSON is not used, because it is too long for a
    /// double.
    package init(_ id: MemberID, etcd json: JSONValue) {
        self.init(
            id: id, name: json["name"]?.string ?? "", peerURLs: json["peerURLs"]?.items?.compactMap(\.string) ?? [],
            clientURLs: json["clientURLs"]?.items?.compactMap(\.string) ?? [],
            isLearner: json["isLearner"]?.boolean == true)
    }

    /// Reads the entry with which a member publishes its name and client URLs at each start. Nil for other entries.
    ///
    /// Up to etcd 3.5 it is a request of API version 2, which puts JSON at "/0/members/ID/attributes".
    package static func published(inEtcd entry: [UInt8]) -> Member? {
        guard let request = try? EtcdFile_Request(serializedBytes: entry) else { return nil }
        if request.hasV2 { return published(inVersion2: entry) }
        let published = request.memberAttributes
        guard published.memberID != 0 else { return nil }
        return Member(
            id: MemberID(published.memberID), name: published.attributes.name, peerURLs: [],
            clientURLs: published.attributes.clientUrls)
    }

    private static func published(inVersion2 entry: [UInt8]) -> Member? {
        guard let request = try? EtcdFile_RequestV2(serializedBytes: entry), request.method.elementsEqual("PUT".utf8)
        else { return nil }
        let path = String(decoding: request.path, as: UTF8.self).split(separator: "/")
        guard path.count == 4, path[0] == "0", path[1] == "members", path[3] == "attributes",
            let id = MemberID(hexadecimal: path[2]), id != 0,
            let json = try? JSONValue.parse(Array(request.value), .lenient)
        else { return nil }
        return Member(id, etcd: json)
    }
}
