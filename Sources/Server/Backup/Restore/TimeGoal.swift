import MoonraftStateMachine
import MoonraftText

/// Where the replay to a time ends. The table of times narrows the revisions, and the times of the entries decide between them.
struct TimeGoal {
    private let second: Int64
    /// Nil if no table reaches back to the time.
    private var point: PointInTime?
    /// Whether the state machine counts the clock's steps as `point` does. Below feature level 0.7 it does not.
    private var sharesOffsets = false

    /// - Parameter newest: the latest state that can be read.
    /// - Parameter now: this machine's wall clock after that state was read.
    /// - Throws: if the time can mean several revisions.
    init(_ second: Int64, newest: ReplayedState?, now: Int64?) throws(ArchiveError) {
        self.second = second
        guard let newest else { return }
        var times = newest.times
        // The leader's clock may have been ahead until the archive's end. A time after `now` can only be meant by that clock.
        if let now, let last = times.newestSecond, second <= now, now < last {
            times.note(EntryTime(second: now, elapsed: 0), revision: newest.revision)
        }
        let points = times.points(at: second, current: newest.revision)
        guard points.count <= 1 else {
            throw ArchiveError(
                "a clock of the cluster was wrong around \(RestorePoint.time(second)), so that time can mean "
                    + "\(points.map { "r\($0.revision)" }.joined(separator: " or ")); name a revision with --to")
        }
        point = points.first
        sharesOffsets = newest.times == newest.machine.times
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
        if point.second < second, sharesOffsets {
            return next.second &- machine.times.offset(of: next) &+ point.offset >= second
        }
        // The next write may have got too early a time.
        let stepsBack = machine.times.newestSecond.map { next.step(after: $0) < 0 } == true
        return next.second >= second || (revision >= point.maxRevision && stepsBack)
    }

    /// The revision of the goal, if the table of a later state knows it exactly.
    func exactRevision(in machine: StateMachine) -> Int64? {
        guard let point else { return nil }
        return ([point] + machine.times.points(at: second, current: machine.store.currentRevision)).first {
            $0.second == second && $0.revision >= point.revision
                && $0.maxRevision <= min(point.maxRevision, machine.store.currentRevision)
        }?.revision
    }

    /// Throws if the state at which a replay has stopped may not be the one that the operator means.
    func check(_ state: ReplayedState) throws(ArchiveError) {
        let time = RestorePoint.time(second)
        if state.machine.times.newestSecond == nil, state.revision > 1 {
            throw ArchiveError("the entries before \(time) have no times, so name a revision")
        }
        guard let point, state.revision < point.revision || state.revision > point.maxRevision else { return }
        throw ArchiveError(
            "the clocks in the archive disagree whether \(time) means r\(point.revision) or r\(state.revision); "
                + "name a revision with --to")
    }
}
