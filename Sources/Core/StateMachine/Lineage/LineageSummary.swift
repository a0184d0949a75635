import CMoonraftSupport
import MoonraftFormats

/// What a copy of the data shows about its past. Members compare these before they exchange anything else.
package struct LineageSummary: Equatable, Sendable {
    package var identity = Lineage()
    package var termStarts = TermStarts()
    /// The terms that begin in the rest of its log. A leader may still replace these entries.
    package var unappliedStarts = TermStarts()
    /// An entry that the copy has applied. It may have applied later ones since.
    package var appliedIndex: UInt64 = 0
    package var appliedTerm: UInt64 = 0
    /// The store's revision after that entry.
    package var revision: Int64 = 0
    /// The end of its log; 0 if that is not known.
    package var lastIndex: UInt64 = 0
    package var lastTerm: UInt64 = 0
    /// Its last client write, which may be an entry that it has not applied.
    package var lastWrite = ClientWrite()

    /// The summary of a copy without data.
    package init() {}

    /// Whether `lastWrite` may still turn out to change nothing.
    package var hasUnappliedWrite: Bool { lastWrite.index > appliedIndex }

    /// Whether the two have committed entries that cannot be in one log.
    package func hasOtherEntries(than other: LineageSummary) -> Bool {
        // Members send their Hello up to once a second, and nearly always have the same term starts.
        guard termStarts != other.termStarts else {
            return contradicts((other.appliedIndex, other.appliedTerm))
                || other.contradicts((appliedIndex, appliedTerm))
        }
        return termStarts.differs(from: other.termStarts) || other.knowsEntry(where: contradicts)
    }

    /// Whether a committed entry cannot be in this copy's log, because terms never decrease along a log.
    package func contradicts(_ entry: (index: UInt64, term: UInt64)) -> Bool {
        knowsEntry { own in
            (own.index <= entry.index && own.term > entry.term) || (own.index >= entry.index && own.term < entry.term)
        }
    }

    private func knowsEntry(where predicate: ((index: UInt64, term: UInt64)) -> Bool) -> Bool {
        termStarts.containsEntry(where: predicate) || predicate((appliedIndex, appliedTerm))
    }

    /// The first index of this copy's log at which a term begins that had another leader in the log of `other`.
    package func firstIndex(ofTermReusedIn other: LineageSummary) -> UInt64? {
        let theirs = other.termStarts.starts + other.unappliedStarts.starts
        return (termStarts.starts + unappliedStarts.starts).first { theirs.contains(where: $0.rivals) }?.index
    }

    /// Whether both are copies of one lineage, at the same or at different points.
    package func agrees(with other: LineageSummary) -> Bool {
        identity.isSame(as: other.identity) && !hasOtherEntries(than: other)
    }

    /// Whether this copy has every entry of the other one that may have been acknowledged. After a crash, those include
    /// entries that the other one has not applied. Both must have the same cluster id.
    package func contains(_ other: LineageSummary) -> Bool {
        if hasOtherEntries(than: other) || firstIndex(ofTermReusedIn: other) != nil { return false }
        let end: (index: UInt64, term: UInt64) =
            other.lastIndex > other.appliedIndex
            ? (other.lastIndex, other.lastTerm) : (other.appliedIndex, other.appliedTerm)
        if identity.isSame(as: other.identity) { return end.index <= appliedIndex && !contradicts(end) }
        guard identity.isChild(of: other.identity, by: .force) else { return false }
        // As in an election: the log that was forced must have been at least as up to date.
        let forkTerm = termStarts.starts.first { $0.index > identity.forkIndex }?.previousTerm ?? appliedTerm
        return other.appliedIndex <= identity.forkIndex && (end.term, end.index) <= (forkTerm, identity.forkIndex)
    }

    /// Whether clients have written something to this copy that a copy of another lineage lacks.
    package func hasWrites(missingFrom other: LineageSummary) -> Bool {
        let write = lastWrite
        // The first entry is the initial membership.
        if write.index <= 1 { return false }
        if other.identity.isChild(of: identity, by: .restore) { return write.index > other.identity.backupIndex }
        // A restore begins a new log, so indexes and terms say nothing.
        guard identity.backupIndex == other.identity.backupIndex else { return true }
        if other.contains(self) { return false }
        return write.index > max(other.appliedIndex, other.identity.forkIndex)
            || other.contradicts((write.index, write.term))
            || firstIndex(ofTermReusedIn: other) ?? .max <= write.index
    }

    /// The order of two copies that disagree; a tie-break that both sides compute alike.
    package func isOlder(than other: LineageSummary) -> Bool {
        guard identity.isSame(as: other.identity) else { return identity.isOlder(than: other.identity) }
        // After a fork within one lineage, the latest terms began with different entries.
        func rank(_ summary: LineageSummary) -> (UInt64, UInt32) {
            (summary.appliedTerm, summary.termStarts.starts.last?.checksum ?? 0)
        }
        return rank(self) < rank(other)
    }
}

extension LineageSummary: ProtobufRepresentable {
    package init(proto: Format_LineageSummary) throws(ApplyError) {
        identity = try Lineage(proto: proto.identity)
        termStarts = TermStarts(proto: proto.termStarts)
        unappliedStarts = TermStarts(proto: proto.unappliedStarts)
        appliedIndex = proto.appliedIndex
        appliedTerm = proto.appliedTerm
        revision = proto.revision
        lastIndex = proto.lastIndex
        lastTerm = proto.lastTerm
        lastWrite = ClientWrite(proto: proto.lastWrite)
    }

    package var proto: Format_LineageSummary {
        .with {
            $0.identity = identity.proto
            $0.termStarts = termStarts.proto
            $0.unappliedStarts = unappliedStarts.proto
            $0.appliedIndex = appliedIndex
            $0.appliedTerm = appliedTerm
            $0.revision = revision
            $0.lastIndex = lastIndex
            $0.lastTerm = lastTerm
            $0.lastWrite = lastWrite.proto
        }
    }
}

/// A log entry with which a client has changed keys, users, roles, plugins, settings or members.
///
/// What a cluster does by itself does not count: elections, expiries of leases, timers of plugins, managed membership. Neither do
/// compactions, leases without keys, and requests that change nothing. Nobody misses any of these if their lineage is given up.
package struct ClientWrite: Equatable, Sendable {
    package var index: UInt64
    package var term: UInt64
    /// The leader's clock in seconds since 1970. An unknown time counts as recent.
    package var second: Int64

    package init(index: UInt64 = 0, term: UInt64 = 0, second: Int64? = nil) {
        self.index = index
        self.term = term
        self.second = second ?? .max
    }
}

extension ClientWrite: ProtobufRepresentable {
    package init(proto: Format_ClientWrite) { self.init(index: proto.index, term: proto.term, second: proto.second) }

    package var proto: Format_ClientWrite {
        .with {
            $0.index = index
            $0.term = term
            $0.second = second
        }
    }
}

extension Command {
    /// Whether an entry is a `ClientWrite` if it succeeds.
    ///
    /// - Parameter changesKeys: true if that is not known yet.
    @inline(__always) package static func isClientWrite(_ entry: [UInt8], changesKeys: Bool) -> Bool {
        guard origin(of: entry) == .client, let kind = kind(of: entry) else { return false }
        switch kind {
        case .put, .deleteRange, .txn, .leaseRevoke: return changesKeys
        case .compact, .leaseGrant: return false
        case .pluginActivate, .importData, .record: return true
        default: return kind.changesClientData
        }
    }
}

// The places at which the terms of a log begin. They outlive the compaction of the log and travel with snapshots, so two
// members can tell whether they have committed the same entries, however far apart they are.
//
// Suppose A has applied entry 60 of term 2, and B says that term 3 begins at entry 11. Terms never decrease along a log,
// so these are two logs: a majority has forgotten A's entries. Such a majority can also elect a second leader for
// term 2. The checksums then differ, because each leader begins its term with an entry that holds a random number.

/// The first entries of the latest terms. Any of them may be missing; each one is a fact by itself.
package struct TermStarts: Equatable, Sendable {
    struct Start: Equatable, Sendable {
        var index: UInt64
        var term: UInt64
        /// The term of the entry before it.
        var previousTerm: UInt64
        /// CRC32C of its command.
        var checksum: UInt32

        /// Whether the two begin one term with different entries.
        func rivals(_ other: Start) -> Bool { term == other.term && self != other }
    }

    /// A member that was away for more elections cannot be compared.
    static let maxCount = 256

    /// Ascending.
    private(set) var starts: [Start] = []

    package init() {}

    mutating func append(_ start: Start) {
        if starts.count == Self.maxCount { starts.removeFirst() }
        starts.append(start)
    }

    package mutating func append(index: UInt64, term: UInt64, previousTerm: UInt64, data: [UInt8]) {
        let checksum = data.withUnsafeBytes { moonraft_crc32c(0, $0.baseAddress, $0.count) }
        append(Start(index: index, term: term, previousTerm: previousTerm, checksum: checksum))
    }

    /// Whether any of the entries whose terms are known satisfies `predicate`.
    func containsEntry(where predicate: ((index: UInt64, term: UInt64)) -> Bool) -> Bool {
        starts.contains { predicate(($0.index &- 1, $0.previousTerm)) || predicate(($0.index, $0.term)) }
    }

    /// Whether the two begin a term with different entries.
    func differs(from other: TermStarts) -> Bool { starts.contains { other.starts.contains(where: $0.rivals) } }
}

extension TermStarts: ProtobufRepresentable {
    package init(proto: Format_TermStarts) {
        starts = proto.starts.suffix(Self.maxCount).map {
            Start(
                index: $0.index, term: $0.term, previousTerm: $0.previousTerm, checksum: $0.checksum)
        }
    }

    package var proto: Format_TermStarts {
        var message = Format_TermStarts()
        for start in starts {
            message.starts.append(
                .with {
                    $0.index = start.index
                    $0.term = start.term
                    $0.previousTerm = start.previousTerm
                    $0.checksum = start.checksum
                })
        }
        return message
    }
}
