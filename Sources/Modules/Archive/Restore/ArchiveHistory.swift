import FoundationEssentials
import MoonraftAdminWire
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftModuleKit
import MoonraftStateMachine
import MoonraftText

/// Searches the history in an archive. Used by one thread.
///
/// It replays one base backup after the other, the newest first, and looks at the store before each compaction. So it needs no
/// more memory than a member.
final class ArchiveHistory {
    /// The versions of one response have at most this many bytes of values, unless it has only one.
    private static let maxValueBytes = 64 << 20

    private var search: HistorySearch
    private let hasValues: Bool
    private var response = Moonraftpb_HistoryResponse()
    /// The versions that the present backup has given, newest first, and the first revision that is left to search in it.
    private var found: [Moonraftpb_KeyVersion] = []
    private var next: Int64 = 0

    init(_ wanted: Moonraftpb_HistoryRequest, hasValues: Bool) {
        search = HistorySearch(wanted)
        self.hasValues = hasValues
    }

    /// - Parameter report: gets each backup before it is replayed.
    /// - Parameter warn: gets the revisions that the archive lacks.
    func run(_ reader: ArchiveReader, report: (ReplayedState) -> Void, warn: (ClosedRange<Int64>) -> Void) throws
        -> Moonraftpb_HistoryResponse
    {
        response.hasAuthors_p = true
        let until = search.wanted.until > 0 ? search.wanted.until : .max
        // The archive may end before the revision at which the history of the cluster begins.
        var searchedFrom = search.wanted.before > 0 ? lastRevision + 1 : 0
        var lastMissing: Int64?
        try reader.goBack(before: lastRevision + 1, until: until) { state, isOldest, advance in
            report(state)
            let store = state.machine.store
            let compacted = max(0, store.compactRevision)
            let inTime = state.machine.times.revisions(since: search.wanted.since, until: until)
            // An older backup has the changes up to the compaction, of which this one has only the last of each key.
            let first = isOldest || compacted == 0 ? 0 : compacted + 1
            try collect(from: first, in: state) { try advance(lastRevision) }
            let end = min(searchedFrom, state.machine.times.revisions(since: 0, until: until).upperBound)
            if state.revision + 1 < end {
                warn(state.revision + 1...end - 1)
                lastMissing = lastMissing ?? end - 1
            }
            searchedFrom = first
            response.header.clusterID = state.base?.cluster ?? 0
            response.compactRevision = lastMissing ?? compacted
            response.isCompacted = lastMissing != nil || inTime.lowerBound < compacted
            keepWithinLimits()
            if first <= lastRevision {
                search.wanted.before = first
                search.wanted.beforeSub = 0
            }
            return response.more || inTime.lowerBound > compacted ? 0 : first
        }
        return response
    }

    private var lastRevision: Int64 {
        search.wanted.before > 0 ? search.wanted.before - (search.wanted.beforeSub > 0 ? 0 : 1) : .max - 1
    }

    private func collect(from first: Int64, in state: ReplayedState, replay: () throws -> Void) throws {
        next = first
        state.beforeCompaction = { [unowned self, unowned state] () throws(ArchiveError) in try look(at: state) }
        try replay()
        try look(at: state)
        response.versions += exchange(&found, with: [])
    }

    /// Takes the versions that were written since the last look.
    private func look(at state: ReplayedState) throws(ArchiveError) {
        var search = search
        var newer: [Moonraftpb_KeyVersion] = []
        do throws(MVCCError) {
            while newer.count <= search.limit {
                let page = try search.page(
                    from: next, of: state.machine.store, state.machine.times, reader: state.reader)
                newer += page.versions
                guard page.more else { break }
                search.wanted = search.wanted.following(page)
            }
            var bytes = 0
            for position in newer.indices where hasValues && bytes <= Self.maxValueBytes {
                try state.addValues(to: &newer[position])
                bytes += newer[position].valueBytes
            }
        } catch {
            throw ArchiveError("the history cannot be read: \(error)", kind: .damaged)
        }
        found = Array((newer + found).prefix(fitting(newer + found) + 1))
        next = state.revision + 1
    }

    private func keepWithinLimits() { response.keepNewest(fitting(response.versions)) }

    /// How many of the first versions one response can hold.
    private func fitting(_ versions: [Moonraftpb_KeyVersion]) -> Int {
        var bytes = 0
        let fitting = versions.prefix(search.limit).prefix { version in
            bytes += version.valueBytes
            return bytes <= Self.maxValueBytes
        }
        return max(1, fitting.count)
    }
}

extension Moonraftpb_KeyVersion {
    fileprivate var valueBytes: Int { value.count + previousValue.count }
}

extension ReplayedState {
    fileprivate func addValues(to version: inout Moonraftpb_KeyVersion) throws(MVCCError) {
        let compacted = machine.store.compactRevision
        if let value = try value(of: version.key, at: max(version.revision, compacted)) { version.value = value }
        guard version.revision > compacted, !version.created else { return }
        version.previousValue = try value(of: version.key, at: version.revision - 1) ?? Data()
    }

    private func value(of key: Data, at revision: Int64) throws(MVCCError) -> Data? {
        try machine.store.record(of: Array(key), at: revision, reader: reader)?.withUnsafeBytes { record in
            (try? KeyValueView(record)).map { Data($0.value) }
        }
    }
}

/// Where the replay to a time ends. The table of times narrows the revisions, and the times of the entries decide between them.
struct TimeGoal {
    let second: Int64
    /// Nil if no table reaches back to the time.
    private var point: PointInTime?

    /// - Parameter newest: the latest state that can be read.
    /// - Parameter now: this machine's wall clock after that state was read.
    /// - Throws: if a clock was wrong around the time.
    init(_ second: Int64, newest: ReplayedState?, now: Int64?) throws(ArchiveError) {
        self.second = second
        guard let newest else { return }
        do {
            // A time after `now` can only be meant by the leader's clock.
            point = try newest.machine.times.point(
                at: second, current: newest.revision, now: now.flatMap { second <= $0 ? $0 : nil })
        } catch {
            throw Self.ambiguity(second)
        }
    }

    /// Whether a replay from this state can reach the goal.
    ///
    /// - Parameter time: the second of the state's last entry, or a later one; nil if it is not known.
    func follows(revision: Int64, time: Int64?) -> Bool {
        if let point, revision < point.revision { return true }
        return revision <= point?.maxRevision ?? .max && time.map { $0 < second } != false
    }

    func isReached(by machine: StateMachine, before next: EntryTime) -> Bool {
        guard let point else { return next.second >= second }
        let revision = machine.store.currentRevision
        if revision < point.revision { return false }
        // The next write may have got too early a time.
        let stepsBack = machine.times.newestSecond.map { next.step(after: $0) < 0 } == true
        return next.second >= second || (revision >= point.maxRevision && stepsBack)
    }

    /// The revision of the goal, if the table of a later state knows it exactly.
    func exactRevision(in machine: StateMachine) -> Int64? {
        guard let point else { return nil }
        let current = machine.store.currentRevision
        return [point, try? machine.times.point(at: second, current: current)].compactMap(\.self).first {
            $0.second == second && $0.revision >= point.revision && $0.maxRevision <= min(point.maxRevision, current)
        }?.revision
    }

    /// Throws if the state at which a replay has stopped may not be the one that the operator means.
    func check(_ state: ReplayedState) throws(ArchiveError) {
        if state.machine.times.newestSecond == nil, state.revision > 1 {
            throw ArchiveError("the entries before \(RestorePoint.time(second)) have no times, so name a revision")
        }
        if let point, state.revision < point.revision || state.revision > point.maxRevision {
            throw Self.ambiguity(second)
        }
    }

    private static func ambiguity(_ second: Int64) -> ArchiveError {
        ArchiveError("a clock of the cluster was wrong around \(RestorePoint.time(second)); name a revision with --to")
    }
}
