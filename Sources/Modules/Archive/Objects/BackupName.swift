import MoonraftBase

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
