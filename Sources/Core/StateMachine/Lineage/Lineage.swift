// The identity of a lineage. A bootstrap, a restore, an import and a forced new cluster each begin a lineage.
//
// etcd's cluster id cannot serve: it follows from flags, so two bootstraps share it, and a forced new cluster keeps it.
// The members of a new cluster are made on different machines and cannot agree on a random number beforehand. So a
// lineage begins without an id, and its first leader assigns one through the log (`Command.Kind.beginLineage`).

import MoonraftFormats

/// Says which lineage a copy of the data belongs to, and where that lineage comes from.
package struct Lineage: Equatable, Sendable {
    /// What began a lineage. The numbers are stored.
    package enum Cause: UInt8, Sendable {
        /// There is no lineage: a member has no state yet, or a file is one of etcd.
        case unknown = 0
        case bootstrap, restore, etcdImport, force
    }

    /// Older ancestors are forgotten.
    static let maxAncestors = 16

    /// Random; 0 until the first leader has assigned it, and for `Cause.unknown`.
    package private(set) var id: UInt64 = 0
    package private(set) var cause = Cause.unknown
    /// When the id was assigned, in microseconds since 1970. It is always later than that of the parent.
    package private(set) var beganAt: UInt64 = 0
    /// The ids of the lineages that this one has forked from, the parent first.
    package private(set) var ancestors: [UInt64] = []
    /// The last log entry in the backup from which this lineage, or the one that it was forced from, was restored; else 0.
    package private(set) var backupIndex: UInt64 = 0
    /// After a forced new cluster: the last log entry that it took over from its parent.
    package private(set) var forkIndex: UInt64 = 0
    /// The store's revision when the first leader assigned the id.
    package internal(set) var firstRevision: Int64 = 0
    /// Whether the first leader must raise the revision before any client is served (`RestoredRevision`).
    package var needsRevisionBump = false
    /// The id of the lineage in whose favour this one has stopped serving. A restore or a force does not inherit it.
    package internal(set) var concededTo: UInt64?

    /// A lineage without a parent.
    package init(_ cause: Cause = .unknown) { self.cause = cause }

    /// Whether the first leader has yet to assign the id, or to raise the revision.
    package var isPending: Bool { (id == 0 && cause != .unknown) || needsRevisionBump }

    /// The lineage that a restore of this one's backup begins.
    ///
    /// - Parameter index: the last log entry in the backup.
    package func restored(at index: UInt64 = 0) -> Lineage {
        var child = child(.restore)
        child.backupIndex = index
        return child
    }

    /// The lineage that a member begins when it continues alone with a log that ends at `index`.
    ///
    /// - Parameters:
    ///   - id: a random number.
    ///   - time: microseconds since 1970.
    package func forced(at index: UInt64, id: UInt64, time: UInt64) -> Lineage {
        var child = child(.force)
        child.forkIndex = index
        child.backupIndex = backupIndex
        child.assign(id: id, time: time)
        return child
    }

    private func child(_ cause: Cause) -> Lineage {
        var child = Lineage(cause)
        child.ancestors = Array(([id] + ancestors).prefix(Self.maxAncestors))
        child.beganAt = beganAt
        child.needsRevisionBump = needsRevisionBump
        return child
    }

    /// Does nothing if the lineage has an id.
    mutating func assign(id: UInt64, time: UInt64) {
        guard self.id == 0 else { return }
        self.id = max(1, id)
        beganAt = max(time, beganAt < .max ? beganAt + 1 : beganAt)
    }

    /// Whether both are one lineage. A member that has not applied the id yet is recognized by its ancestors.
    package func isSame(as other: Lineage) -> Bool {
        id != 0 && other.id != 0 ? id == other.id : ancestors == other.ancestors
    }

    /// Whether this lineage has forked directly from the other one, for this cause.
    package func isChild(of other: Lineage, by cause: Cause) -> Bool {
        self.cause == cause && ancestors.first == other.id
    }

    /// Whether this lineage began before the other one. Of two different lineages, at most one is older.
    package func isOlder(than other: Lineage) -> Bool {
        (isPending ? 1 : 0, beganAt, id) < (other.isPending ? 1 : 0, other.beganAt, other.id)
    }
}

extension Lineage: ProtobufRepresentable {
    package init(proto: Format_LineageIdentity) throws(ApplyError) {
        guard proto.ancestors.count <= Self.maxAncestors else { throw .malformed }
        id = proto.id
        cause = Cause(rawValue: UInt8(clamping: proto.cause)) ?? .unknown
        beganAt = proto.beganAt
        ancestors = proto.ancestors.map(\.id)
        forkIndex = proto.forkIndex
        needsRevisionBump = proto.owesRevision
        firstRevision = proto.firstRevision
        backupIndex = proto.backupIndex
        concededTo = proto.hasConcededTo ? proto.concededTo : nil
    }

    package var proto: Format_LineageIdentity {
        .with {
            $0.id = id
            $0.cause = UInt32(cause.rawValue)
            $0.beganAt = beganAt
            $0.ancestors = ancestors.map { id in .with { $0.id = id } }
            $0.forkIndex = forkIndex
            $0.owesRevision = needsRevisionBump
            $0.firstRevision = firstRevision
            $0.backupIndex = backupIndex
            if let concededTo { $0.concededTo = concededTo }
        }
    }
}

/// The revision at which a restored cluster continues.
///
/// A backup knows nothing about the restores that came after it, so only the clock can order them. The revision is
/// 100,000 for each second since the start of 2025. On average a cluster writes less than that, so its revisions do not
/// overtake the clock, and every later restore begins above them. Until 2055 they have at most 14 digits, which is what
/// clients in Lua, such as APISIX, write without rounding.
package enum RestoredRevision {
    /// JavaScript and other readers of JSON represent integers exactly up to here. No restore goes beyond it.
    package static let limit: Int64 = 1 << 53
    /// Added to the revision of the backup if the clock is wrong.
    static let fallbackIncrement: Int64 = 1_000_000_000
    private static let microsecondsPerRevision: Int64 = 10
    /// The starts of two years, in microseconds since 1970.
    fileprivate static let year2025: Int64 = 1_735_689_600_000_000
    fileprivate static let year2055: Int64 = 2_682_374_400_000_000

    /// - Parameters:
    ///   - revision: of the backup.
    ///   - time: microseconds since 1970. From 2055 on it counts as wrong, because too few such revisions would be left.
    package static func after(_ revision: Int64, at time: UInt64) -> Int64 {
        let clock = Int64(clamping: time)
        let candidate = (clock - year2025) / microsecondsPerRevision
        return clock < year2055 && candidate > revision ? candidate : min(revision, .max / 2) + fallbackIncrement
    }
}

/// The term in which a restored member begins. Clients such as Patroni reject a cluster whose term has fallen.
///
/// It grows with the clock, faster than any cluster holds elections, for the same reason as ``RestoredRevision``.
package enum RestoredTerm {
    /// Covers the elections since the backup if the clock is wrong.
    static let minimumIncrement: UInt64 = 10_000
    private static let microsecondsPerTerm: Int64 = 100_000

    /// - Parameters:
    ///   - term: of the backup. It comes from a file, so it may be too high for Raft.
    ///   - time: microseconds since 1970.
    package static func after(_ term: UInt64, at time: UInt64) -> UInt64 {
        let clock = Int64(clamping: time)
        let isPlausible = (RestoredRevision.year2025..<RestoredRevision.year2055).contains(clock)
        let byClock = isPlausible ? UInt64((clock - RestoredRevision.year2025) / microsecondsPerTerm) : 0
        return max(byClock, min(term, UInt64(RestoredRevision.limit)) + minimumIncrement)
    }
}
