// Restores a state from an archive: it takes a base backup, and applies the later entries through the state machine. No server runs
// meanwhile, so no lease expires and no plugin decides again.
//
// The reader never chooses between timelines. Names cannot show which cluster ran at some time, because an idle one
// archives no changes and old objects expire.
//
// Members merge and delete objects while a command reads the archive. They write the replacement first, and they delete
// a base backup before its changes. The reader takes no lock. A list can miss both an object and its replacement, so
// `ArchiveReader` joins two lists. If a listed object has been merged or has expired, it lists again, at most three
// times. Any other missing object is an error.

import Glibc
import MoonraftBase
import MoonraftCryptography
import MoonraftModuleKit
import MoonraftRaftCore
import MoonraftSnapshots
import MoonraftStateMachine
import MoonraftText

/// Reads one archive, or one backup file. Used by one thread.
struct ArchiveReader {
    struct Options {
        var identities: [AgeIdentity] = []
        /// Nil if the archive has only one.
        var timelineID: UInt32?
        /// Where the temporary database goes; nil for `TMPDIR`.
        var scratchParent: String?
        var storage = StorageOptions()
        var progress: BackupFile.Progress?
        var retries = RetryPolicy()
        /// If set, a damaged base backup is reported here and skipped, provided that an older one leads to the same points.
        var onSkippedBase: ((ArchiveError) -> Void)?
        /// This machine's time in seconds since 1970. It reveals times in the archive that have not come yet.
        var wallClock: (() -> Int64)?
        var fatal: FatalHandler

        init(fatal: @escaping FatalHandler) { self.fatal = fatal }
    }

    /// Where a replay ends.
    private enum Goal {
        case newest
        case revision(Int64)
        case time(TimeGoal)
        case index(LogIndex)

        /// - Parameter next: the entry that would follow; nil if it is not known.
        func isReached(by machine: StateMachine, before next: Entry?) -> Bool {
            switch self {
            case .newest: false
            // A large revision of etcd arrives in several entries.
            case .revision(let revision): machine.store.currentRevision - (machine.store.isSealed ? 1 : 0) >= revision
            case .time(let time):
                next.flatMap { Command.time(of: $0.data) }.map { time.isReached(by: machine, before: $0) } == true
            case .index(let index): machine.appliedIndex >= index
            }
        }
    }

    /// A damaged base backup that its window does not need.
    private struct SkippedBase: Error {
        let name: String
    }

    /// An object can disappear when a member merges it. The archive is then listed again, this often in a row at most.
    static let maxRelistings = 3
    /// A base backup can expire with its changes while they are read. The work then starts again, this often at most.
    static let maxRestarts = 3
    /// No member writes a longer object of changes.
    private static let maxChangeBytes = 2 << 30

    private let store: any ObjectStore
    /// The name of the backup if the location is a single file.
    private let file: String?
    let options: Options

    init(_ location: ArchiveLocation, environment: [String: String], _ options: Options) throws {
        self.options = options
        var info = stat()
        if stat(location.text, &info) == 0, info.st_mode & S_IFMT == S_IFREG {
            let (directory, name) = DirectoryStore.holding(location.text)
            store = directory
            file = name
        } else {
            store = RetryingStore(base: try location.open(environment: environment), policy: options.retries)
            file = nil
        }
    }

    init(_ store: any ObjectStore, _ options: Options) {
        self.store = RetryingStore(base: store, policy: options.retries)
        self.options = options
        file = nil
    }

    /// The timelines that the options select.
    func timelines() throws -> [Timeline] {
        if file != nil { throw ArchiveError("this is a single backup, and not an archive") }
        let all = try Timeline.all(in: store).filter { options.timelineID == nil || $0.id == options.timelineID }
        guard !all.isEmpty else {
            let wanted = options.timelineID.map { " of history \($0.hexadecimal)" } ?? ""
            throw ArchiveError("there are no backups\(wanted) in \(store.location)")
        }
        return all
    }

    /// The present objects of the same timeline; nil if there are none.
    private func relist(_ timeline: Timeline) throws -> Timeline? {
        try Timeline.all(in: store).first { $0.id == timeline.id }
    }

    /// Repeats `work` with a new list if it misses an object, and a base backup has expired since the last list.
    private func restartingAfterExpiry<Value>(_ first: Timeline, _ work: (Timeline) throws -> Value) throws -> Value {
        var listed = first
        for _ in 0...Self.maxRestarts {
            do {
                return try work(listed)
            } catch let error as ArchiveError where error.isMissingObject {
                guard let present = try relist(listed), !present.bases.isEmpty,
                    !Set(listed.bases).isSubset(of: present.bases)
                else { throw error }
                listed = present
            }
        }
        throw ArchiveError(
            "an object does not exist any more, because the base backups expire faster than this command reads them. "
                + "Raise backup.keep, or stop the cluster")
    }

    // MARK: One point

    /// Restores a point, and calls `body` with it. The running hash is checked afterwards, at the next entry for which the archive
    /// has it. So nothing that `body` does may count until this function returns.
    ///
    /// - Parameter onlyKeys: `body` reads only keys. The history inside a newer backup can then serve too.
    /// - Returns: the state. Its database is at the point, and its memory may be further.
    @discardableResult
    func restore(to point: RestorePoint, onlyKeys: Bool = false, _ body: (ReplayedState) throws -> Void) throws
        -> ReplayedState
    {
        if file != nil { return try restore(to: point, in: nil, onlyKeys: onlyKeys, body) }
        // No object is downloaded after the call of `body`, so a restart never repeats that call.
        return try restartingAfterExpiry(onlyTimeline()) { listed in
            var bases = listed.bases
            while true {
                do {
                    let timeline = Timeline(id: listed.id, bases: bases, changes: listed.changes)
                    return try restore(to: point, in: timeline, onlyKeys: onlyKeys, body)
                } catch let skipped as SkippedBase {
                    bases.removeAll { $0.text == skipped.name }
                }
            }
        }
    }

    private func restore(
        to point: RestorePoint, in listed: Timeline?, onlyKeys: Bool, _ body: (ReplayedState) throws -> Void
    ) throws -> ReplayedState {
        var timeline = listed
        let goal: Goal =
            switch point {
            case .newest: .newest
            case .revision(let revision): .revision(revision)
            case .time(let second):
                .time(
                    try TimeGoal(
                        second, newest: newestState(around: second, in: listed), now: options.wallClock?()))
            }
        let state = try base(for: point, goal, in: timeline, onlyKeys: onlyKeys)
        func accept(_ state: ReplayedState) throws {
            if state.machine.store.isSealed { throw ArchiveError("\(point) is inside a migration from etcd") }
            if case .time(let time) = goal { try time.check(state) }
            try body(state)
        }
        if state.earlierRevision == nil {
            if try replay(state, &timeline, until: goal, accept) { return state }
            try explainEnd(of: state, in: timeline, point)
        }
        try state.commit()
        try accept(state)
        return state
    }

    /// The latest state that can be read. Only later entries show that a clock was wrong at a time.
    ///
    /// Damage after that time must not prevent its restore. Damage before it is reported by the restore itself.
    private func newestState(around second: Int64, in listed: Timeline?) throws -> ReplayedState? {
        func unlessBroken<Value>(_ read: () throws -> Value) throws -> Value? {
            do { return try read() } catch {
                if (error as? ArchiveError)?.kind == .unavailable { throw error }
                return nil
            }
        }
        func load(_ name: String?) throws -> ReplayedState? {
            try name.flatMap { name in try unlessBroken { try ReplayedState(name, in: store, options) } }
        }
        let bases = listed?.bases ?? []
        let earlier = bases.last { $0.time < second } ?? bases.first
        guard let loaded = try load(file ?? bases.last?.text) ?? load(earlier == bases.last ? nil : earlier?.text)
        else { return nil }
        var timeline = listed
        _ = try unlessBroken { try replay(loaded, &timeline, until: .newest) { _ in } }
        return loaded
    }

    /// Names cannot show which timeline an operator means: an idle cluster archives no changes, and old objects expire.
    private func onlyTimeline() throws -> Timeline {
        let all = try timelines()
        if all.count == 1 { return all[0] }
        let choices = all.map { timeline in
            let cluster = timeline.bases.first?.cluster ?? timeline.changes.first?.cluster ?? 0
            return
                "\(timeline.id.hexadecimal) of cluster \(cluster.hexadecimal), up to r\(timeline.newest.revision) at "
                + "\(RestorePoint.time(timeline.newest.time))"
        }
        throw ArchiveError(
            "\(store.location) has the histories \(choices.joined(separator: "; ")). The newest may be that of a copy, or "
                + "of a cluster which had lost its data. Look at `moonraft backup list`, and choose one with --history")
    }

    /// The newest base backup that is not after the point.
    private func base(for point: RestorePoint, _ goal: Goal, in timeline: Timeline?, onlyKeys: Bool) throws
        -> ReplayedState
    {
        let bases = timeline?.bases ?? []
        let windowStarts = timeline?.windows.map { $0.bases[0] } ?? []
        let fitting = bases.filter { base in
            switch goal {
            case .newest, .index: true
            // Users and leases change without a new revision, so a backup with that very revision may be too late.
            case .revision(let revision):
                base.revision < revision || (base.revision == revision && windowStarts.contains(base))
            // After a gap, only this backup holds the idle seconds before it was made.
            case .time(let time):
                time.follows(
                    revision: base.revision,
                    time: windowStarts.contains(base) ? base.revisionTime ?? base.time : base.time)
            }
        }
        // If the cluster was idle, a later backup holds the point too.
        let names =
            file.map { [$0] } ?? (fitting.isEmpty ? bases.prefix(1).map(\.text) : fitting.reversed().map(\.text))
        for name in names {
            let state = try loadBase(name, in: timeline)
            let machine = state.machine
            var revision: Int64?
            switch goal {
            case .newest, .index: return state
            case .revision(let wanted):
                if machine.store.currentRevision <= wanted { return state }
                revision = wanted
            case .time(let time):
                var last = machine.times.newestSecond
                // Nothing older leads into a window, so entries without a revision must not hide its first seconds.
                if windowStarts.contains(where: { $0.text == name && $0.time <= time.second }) {
                    last = machine.times.seconds(of: state.revision)?.upperBound
                }
                if time.follows(revision: state.revision, time: last) { return state }
                revision = time.exactRevision(in: machine)
            }
            if onlyKeys, let revision, revision >= machine.store.compactRevision {
                state.earlierRevision = revision
                return state
            }
            if name == names.last {
                throw ArchiveError("\(point) is before the oldest backup, which has \(state.description)")
            }
        }
        throw ArchiveError("there is no base backup in \(store.location)")
    }

    private func loadBase(_ name: String, in timeline: Timeline?) throws -> ReplayedState {
        do {
            return try ReplayedState(name, in: store, options)
        } catch let error as ArchiveError where error.kind == .damaged {
            let redundant = timeline?.windows.flatMap { $0.bases.dropFirst() } ?? []
            guard let report = options.onSkippedBase, redundant.contains(where: { $0.text == name }) else {
                throw error
            }
            report(error)
            throw SkippedBase(name: name)
        }
    }

    /// Throws unless the end of the changes is the point that was asked for.
    private func explainEnd(of state: ReplayedState, in timeline: Timeline?, _ point: RestorePoint) throws {
        let index = state.machine.appliedIndex
        // A later backup without later entries shows that the cluster was idle.
        if case .time(let second) = point,
            timeline?.bases.contains(where: { $0.time >= second && $0.hasIndex && $0.index <= index }) == true
        {
            return
        }
        let later = (timeline?.changes.map(\.indexes.lowerBound) ?? []) + (timeline?.bases.map(\.index) ?? [])
        if later.contains(where: { $0 > index }) {
            throw Self.failure(
                "the archive has a gap after entry \(index)", lastGood: state.description, state.revision)
        }
        if point != .newest {
            let reason =
                file == nil
                ? "the archive has no write at or after \(point); it is late, or the cluster is idle"
                : "the backup ends before \(point)"
            throw Self.failure(reason, lastGood: state.description, state.revision)
        }
    }

    private static func failure(_ reason: String, lastGood: String, _ revision: Int64) -> ArchiveError {
        ArchiveError("\(reason). The last good point is \(lastGood); --to r\(revision) restores it")
    }

    // MARK: Changes

    /// Applies changes until the goal, commits them and calls `body`.
    ///
    /// - Returns: false if the changes end before the goal.
    private func replay(
        _ state: ReplayedState, _ timeline: inout Timeline?, until goal: Goal, _ body: (ReplayedState) throws -> Void
    ) throws -> Bool {
        var isReached = false
        func check(before next: Entry?) throws {
            guard !isReached, goal.isReached(by: state.machine, before: next) else { return }
            isReached = true
            try state.commit()
            try body(state)
        }
        try check(before: nil)
        var good = (description: state.description, revision: state.revision)
        func reading<Value>(_ name: ChangesName?, _ step: () throws -> Value) throws -> Value {
            do { return try step() } catch {
                let kind = (error as? ArchiveError)?.kind ?? .other
                // An object that cannot be downloaded may be intact, and an older point would give up its writes.
                guard name != nil || kind == .missing || kind == .damaged else { throw error }
                let reason = name.map { "\(store.location)/\($0.text): \(error)" } ?? "\(error)"
                var failure = Self.failure(reason, lastGood: good.description, good.revision)
                failure.kind = kind
                throw failure
            }
        }
        while !isReached,
            let (name, bytes) = try reading(nil, { try download(after: state.machine.appliedIndex, &timeline) })
        {
            var rest = bytes[...]
            while !rest.isEmpty {
                let frame = try reading(name) { try ChangeFrame(takingFrom: &rest) }
                for entry in frame.entries where entry.index > state.machine.appliedIndex {
                    if !isReached, case .revision(let revision) = goal { state.approach(revision, with: entry) }
                    try check(before: entry)
                    try reading(name) { try state.apply(entry) }
                }
                let isCompared = try reading(name) { try compare(frame, of: name, with: state.machine) }
                try check(before: nil)
                if isCompared {
                    good = (state.description, state.revision)
                    state.comparedIndex = state.machine.appliedIndex
                }
                if isReached, isCompared { return true }
                if !isReached { try state.commitIfLarge() }
            }
            try reading(name) {
                guard state.machine.appliedIndex == name.indexes.upperBound else {
                    throw ArchiveError("it is cut short")
                }
            }
        }
        return isReached
    }

    /// Returns whether the frame has a hash for the present state.
    private func compare(_ frame: ChangeFrame, of name: ChangesName, with machine: StateMachine) throws -> Bool {
        guard frame.cluster == name.cluster else { throw ArchiveError("it belongs to another cluster") }
        guard let hash = frame.runningHash, frame.entries.last?.index == machine.appliedIndex else { return false }
        guard machine.hasComparableHash else { return false }
        guard hash == machine.runningHash else {
            throw ArchiveError(
                "the state after entry \(machine.appliedIndex) differs from the one that the cluster had")
        }
        return true
    }

    /// The object that follows an index; nil if there is none.
    private func download(after index: LogIndex, _ timeline: inout Timeline?) throws -> (ChangesName, [UInt8])? {
        var relistings = 0
        while let listed = timeline, let name = listed.next(after: index) {
            var bytes: [UInt8] = []
            do {
                try store.read(name.text, with: options.identities) {
                    bytes += $0
                    if bytes.count > Self.maxChangeBytes {
                        throw ArchiveError("\(store.location)/\(name.text) is too long", kind: .damaged)
                    }
                }
                return (name, bytes)
            } catch let error as ArchiveError where error.isMissingObject && relistings < Self.maxRelistings {
                relistings += 1
                // A new base backup may be ahead of the changes, and would look like the end of a gap.
                let changes = try relist(listed)?.changes ?? []
                timeline = Timeline(id: listed.id, bases: listed.bases, changes: changes)
                // Without a replacement, an older state would pass for the newest.
                guard let next = timeline?.next(after: index) else { throw error }
                // Some stores list an object a moment before they serve it.
                if next == name { options.retries.sleep(.seconds(relistings)) }
            }
        }
        return nil
    }

    // MARK: History

    /// Opens the base backups from the newest to the oldest, until `body` returns the revision 0.
    ///
    /// - Parameter body: gets a backup, and a function that applies the changes up to a revision. Returns the revision before
    ///   which it wants to go on.
    func goBack(
        before end: Int64, until second: Int64,
        _ body: (ReplayedState, _ isOldest: Bool, _ advance: (Int64) throws -> Void) throws -> Int64
    ) throws {
        if let file {
            _ = try body(ReplayedState(file, in: store, options), true) { _ in }
            return
        }
        var timeline: Timeline? = try onlyTimeline()
        var bases = timeline?.bases ?? []
        if bases.isEmpty { throw ArchiveError("there is no base backup in \(store.location)") }
        var end = end
        while end > 0, let name = bases.popLast() {
            guard bases.isEmpty || (name.revision < end && name.time < second) else { continue }
            let state = try ReplayedState(name.text, in: store, options)
            end = try body(state, bases.isEmpty) { revision in
                _ = try replay(state, &timeline, until: .revision(revision)) { _ in }
            }
        }
    }

    // MARK: Everything

    /// Restores every base backup and applies all changes. Where changes lead from one backup to the next, it compares the two.
    ///
    /// - Parameter report: called for each backup, with the last state that follows from it.
    /// - Parameter changeInterval: as in ``Timeline/defects(changeInterval:)``.
    /// - Throws: also if all objects are intact, but some are missing.
    func verifyAll(changeInterval: Duration = .seconds(1), _ report: (BackupName, _ reached: String) -> Void)
        throws
    {
        let all = try timelines()
        if all.allSatisfy(\.bases.isEmpty) { throw ArchiveError("there is no base backup in \(store.location)") }
        let defects = try all.flatMap { first in
            try restartingAfterExpiry(first) { listed in
                try verify(listed, report)
                return listed.defects(changeInterval: changeInterval)
            }
        }
        guard defects.isEmpty else { throw ArchiveError("\(store.location): \(defects.joined(separator: "; "))") }
    }

    private func verify(_ listed: Timeline, _ report: (BackupName, _ reached: String) -> Void) throws {
        var timeline: Timeline? = listed
        var before: (name: BackupName, state: ReplayedState)?
        for name in listed.bases {
            let state = try ReplayedState(name.text, in: store, options)
            if let before {
                let goal = state.machine.appliedIndex
                var reached: String?
                _ = try replay(before.state, &timeline, until: .index(goal)) { replayed in
                    reached = replayed.description
                    guard
                        replayed.machine.appliedIndex > goal || !state.machine.hasComparableHash
                            || replayed.machine.runningHash == state.machine.runningHash
                    else {
                        throw ArchiveError("\(name.text) differs from what the changes make of \(before.name.text)")
                    }
                }
                report(before.name, reached ?? "\(before.state.description), and a gap follows")
            }
            before = (name, state)
        }
        guard let (name, state) = before else { return }
        _ = try replay(state, &timeline, until: .newest) { _ in }
        try explainEnd(of: state, in: timeline, .newest)
        report(name, state.description)
    }
}
