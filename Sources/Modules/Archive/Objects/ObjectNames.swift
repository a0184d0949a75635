import CMoonraftSupport
import MoonraftBase
import MoonraftRaftCore
import MoonraftText

/// The name of a base backup: `moonraft-CLUSTER-20260131T120000Z-r1234-HISTORY-WRITER-i5678-s3600000-t1769860799.db`, with
/// ids in hexadecimal. That of an encrypted one ends with `-kRECIPIENTS.db.age`.
struct BackupName: Hashable, Sendable {
    static let prefix = "moonraft-"
    private static let maxSteadyTime: Int64 = 1 << 60

    var cluster: UInt64
    /// The time as of which the data is current, in seconds since 1970.
    var time: Int64
    /// The last revision in the file.
    var revision: Int64
    /// The timeline that the file belongs to. A cluster that starts again without its data has the same id, but another
    /// timeline.
    var timelineID: UInt32
    /// The data directory from which the file was made (`BackupView.number`). Several members can share
    /// `backup.folder`.
    var writer: UInt32
    /// The last entry in the file.
    var index: UInt64 = 0
    /// See ``SteadyClock``.
    var steadyTime: Int64 = 0
    /// The earliest second in which `revision` can have been written, by the leader's clock; nil if the cluster has no record of
    /// it. A cluster that has been rolled back writes the same revision later.
    var revisionTime: Int64?
    /// A hash of the recipients; nil if the file is not encrypted.
    var recipients: UInt32?
    /// A name from before release 0.8 has no steady time, so the backup ages only from the upgrade on.
    private var isEarlier = false

    init(cluster: UInt64, time: Int64, revision: Int64, timelineID: UInt32, writer: UInt32) {
        self.cluster = cluster
        self.time = time
        self.revision = revision
        self.timelineID = timelineID
        self.writer = writer
    }

    /// Nil when the file is not a base backup.
    init?(_ file: String) {
        self.init(fieldsOf: file)
        // Other spellings, such as `r+5`, would lead to another file.
        if text != file || index > ChangesName.maxIndex || steadyTime > Self.maxSteadyTime { return nil }
    }

    private init?(fieldsOf file: String) {
        let parts = file.prefix { $0 != "." }.split(separator: "-")
        guard parts.count >= 6,
            let cluster = UInt64(parts[1], radix: 16), let time = CompactTime.parse(parts[2]),
            let revision = Int64(parts[3].dropFirst()), let timelineID = UInt32(parts[4], radix: 16),
            let writer = UInt32(parts[5], radix: 16)
        else { return nil }
        self.init(cluster: cluster, time: time, revision: revision, timelineID: timelineID, writer: writer)
        func field(_ tag: Character) -> Substring? { parts.dropFirst(6).first { $0.first == tag }?.dropFirst() }
        index = field("i").flatMap { UInt64($0) } ?? 0
        steadyTime = field("s").flatMap { Int64($0) } ?? 0
        isEarlier = field("s") == nil
        revisionTime = field("t").flatMap { Int64($0) }
        recipients = field("k").flatMap { UInt32($0, radix: 16) }
    }

    /// False before release 0.6, which archived no changes.
    var hasIndex: Bool { !isEarlier || index > 0 }

    /// The object with the SHA-256 of an encrypted backup. Nil for a plain one, which ends with its own.
    var checksumObject: String? { recipients == nil ? nil : "sha256-\(text).txt" }

    var text: String {
        """
        \(Self.prefix)\(cluster.hexadecimal)-\(CompactTime.text(time))-r\(revision)-\(timelineID.hexadecimal)-\
        \(writer.hexadecimal)\(hasIndex ? "-i\(index)" : "")\(isEarlier ? "" : "-s\(steadyTime)")\
        \(revisionTime.map { "-t\($0)" } ?? "")\
        \(recipients.map { "-k\($0.hexadecimal).db.age" } ?? ".db")
        """
    }
}

/// The name of an object with consecutive entries of the log:
/// `changes-CLUSTER-20260131T120000Z-r1234-HISTORY-WRITER-iFIRST-LAST-CHECK.zst`. That of an encrypted one ends with `.age`.
/// The other parts are those of a ``BackupName``.
struct ChangesName: Hashable, Sendable {
    static let prefix = "changes-"
    /// Raft has no higher index.
    static let maxIndex: LogIndex = 1 << 62

    var cluster: UInt64
    /// The second of the last entry, by the leader's clock.
    var time: Int64
    /// The revision after the last entry.
    var revision: Int64
    var timelineID: UInt32
    var writer: UInt32
    var indexes: ClosedRange<LogIndex>
    /// Of the last entry. With it, a member can tell whether its own log continues this object, which it cannot read.
    var checksum: UInt32
    var isEncrypted: Bool

    var text: String {
        """
        \(Self.prefix)\(cluster.hexadecimal)-\(CompactTime.text(time))-r\(revision)-\(timelineID.hexadecimal)-\(writer.hexadecimal)-\
        i\(indexes.lowerBound)-\(indexes.upperBound)-\(checksum.hexadecimal).zst\(isEncrypted ? ".age" : "")
        """
    }

    static func checksum(of entry: Entry) -> UInt32 {
        moonraft_crc32c(UInt32(truncatingIfNeeded: entry.term), entry.data, entry.data.count)
    }
}

extension ChangesName {
    /// Nil for any other file.
    init?(_ file: String) {
        let parts = file.dropFirst(Self.prefix.count).prefix { $0 != "." }.split(separator: "-")
        guard parts.count == 8, let cluster = UInt64(parts[0], radix: 16), let time = CompactTime.parse(parts[1]),
            let revision = Int64(parts[2].dropFirst()), let timelineID = UInt32(parts[3], radix: 16),
            let writer = UInt32(parts[4], radix: 16), let first = LogIndex(parts[5].dropFirst()),
            let last = LogIndex(parts[6]), let checksum = UInt32(parts[7], radix: 16), first > 0, first <= last,
            last <= Self.maxIndex
        else { return nil }
        self.init(
            cluster: cluster, time: time, revision: revision, timelineID: timelineID, writer: writer,
            indexes: first...last,
            checksum: checksum, isEncrypted: file.hasSuffix(".age"))
        if text != file { return nil }
    }
}

/// A time for the names of files: `20260131T123456Z`.
enum CompactTime {
    static func text(_ seconds: Int64) -> String {
        guard let text = Timestamp.rfc3339(Double(seconds)) else { return "0" }
        return text.prefix(19).filter { $0 != "-" && $0 != ":" } + "Z"
    }

    static func parse(_ text: Substring) -> Int64? {
        let digits = Array(text)
        guard digits.count == 16, digits[8] == "T", digits[15] == "Z" else { return nil }
        func part(_ range: Range<Int>) -> String { String(digits[range]) }
        let full =
            "\(part(0..<4))-\(part(4..<6))-\(part(6..<8))T\(part(9..<11)):\(part(11..<13)):\(part(13..<15))Z"
        return Timestamp.parse(full).map { Int64($0) }
    }
}
