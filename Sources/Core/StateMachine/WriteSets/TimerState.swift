// The schedule of the plugins' timers is replicated. Each step of a run is one command, which also advances the state of
// its timer. Only one command can follow a state, so a step that two leaders have run takes effect once.
// A job is a timer without a schedule.

import MoonraftFormats

/// How far a timer or a job has come.
package struct TimerState: Equatable, Sendable {
    package static let maxCursorBytes = 4096

    /// The number of steps since the timer was first seen.
    package var sequence: UInt64 = 0
    /// When its last run began, in milliseconds since 1970 on the clock of the leader at that time.
    package var startedAt: Int64 = 0
    /// The number of steps of that run.
    package var steps: UInt64 = 0
    /// Where that run continues; nil if it has ended.
    package var cursor: [UInt8]?
    /// The version of the plugin that began that run.
    package var version = ""
    /// When a run last came to its end, like `startedAt`; 0 if none has.
    package var completedAt: Int64 = 0
    /// Nil for a timer.
    package var job: JobState?

    package init() {}

}

/// A timer with its state after a command.
package struct TimerStep: Equatable, Sendable, ProtobufRepresentable {
    package enum Kind: Int, Sendable {
        case advance
        /// The last step of a job that makes up for the ends of keys which its plugin had missed before the run.
        case repair
        /// Ends the run of a job, whichever step it has reached. Only the number of the run counts in `state`.
        case cancel
        /// Gives up the missed ends up to the revision of the job, which cannot be repaired.
        case abandon
    }

    static let maxNameBytes = 256

    /// `BINDING/NAME`.
    package var timer = ""
    package var state = TimerState()
    package var kind = Kind.advance

    package init(timer: String, state: TimerState, kind: Kind = .advance) {
        self.kind = kind
        self.timer = timer
        self.state = state
    }

    package init(proto: Format_TimerStep) throws(ApplyError) {
        guard (1...Self.maxNameBytes).contains(proto.timer.utf8.count),
            proto.state.cursor.count <= TimerState.maxCursorBytes, let kind = Kind(rawValue: proto.kind.rawValue)
        else { throw .malformed }
        timer = proto.timer
        state.sequence = proto.state.sequence
        state.startedAt = proto.state.startedAt
        state.steps = proto.state.steps
        state.cursor = proto.state.hasCursor ? Array(proto.state.cursor) : nil
        state.version = proto.state.version
        state.completedAt = proto.state.completedAt
        state.job = proto.state.hasJob ? try JobState(proto: proto.state.job) : nil
        self.kind = kind
    }

    package var proto: Format_TimerStep {
        .with {
            $0.timer = timer
            $0.state.sequence = state.sequence
            $0.state.startedAt = state.startedAt
            $0.state.steps = state.steps
            if let cursor = state.cursor { $0.state.cursor = .init(cursor) }
            $0.state.version = state.version
            $0.state.completedAt = state.completedAt
            if let job = state.job { $0.state.job = job.proto }
            $0.kind = .init(rawValue: kind.rawValue) ?? .advance
        }
    }
}

/// The states of all timers and jobs, and the ends of keys that plugins have missed.
package struct TimerTable: Equatable, Sendable, ProtobufRepresentable {
    /// Beyond this number, the timer whose last run is the oldest is forgotten.
    static let maxTimers = 1024

    /// Beyond this number, the plugin whose last miss is the oldest is forgotten.
    static let maxPluginsWithMisses = 256

    /// By `BINDING/NAME`.
    package private(set) var states: [String: TimerState] = [:]
    /// By the id of the binding.
    package private(set) var missed: [String: MissedEnds] = [:]
    /// The derivations of all jobs, in the order of their names. Apply asks for them after each write.
    private(set) var claims: [Derivation] = []

    package init() {}

    package subscript(timer: String) -> TimerState? { states[timer] }

    /// Whether a step directly follows the state of its timer.
    func admits(_ step: TimerStep) -> Bool {
        let last = states[step.timer]
        if step.kind == .cancel {
            return last?.cursor != nil && last?.job != nil && last?.job?.run == step.state.job?.run
        }
        return step.state.sequence == (last?.sequence ?? 0) &+ 1
    }

    mutating func take(_ step: TimerStep) {
        if states[step.timer] == nil, states.count >= Self.maxTimers,
            let oldest = states.min(by: { ($0.value.startedAt, $0.key) < ($1.value.startedAt, $1.key) })
        {
            setState(nil, of: oldest.key)
        }
        var state = step.state
        if let last = states[step.timer], let job = last.job, job.run == state.job?.run {
            if step.kind == .cancel {
                state = last
                state.sequence &+= 1
                state.cursor = nil
                state.job?.isCancelled = true
            } else {
                let findings = job.findings + (state.job?.findings ?? [])
                state.job?.findings = Array(findings.prefix(JobState.maxFindings))
                // The claim may have ended while the step was on its way.
                if job.isOutdated, job.derivation == nil { state.job?.derivation = nil }
            }
        }
        setState(state, of: step.timer)
        if step.kind == .repair || step.kind == .abandon, let job = state.job {
            let plugin = String(step.timer.prefix { $0 != "/" })
            missed[plugin] = missed[plugin]?.after(job.revision, dropsUnlisted: step.kind == .abandon)
        }
    }

    /// It counts as a step, so a step that is on its way cannot overwrite it.
    mutating func markOutdated(_ job: String) {
        var state = states[job]
        state?.sequence &+= 1
        state?.job?.isOutdated = true
        setState(state, of: job)
    }

    mutating func endClaim(of job: String) {
        var state = states[job]
        state?.job?.derivation = nil
        setState(state, of: job)
    }

    private mutating func setState(_ state: TimerState?, of timer: String) {
        states[timer] = state
        claims.removeAll { $0.job == timer }
        guard let derivation = state?.job?.derivation, derivation.job == timer else { return }
        claims.append(derivation)
        claims.sort { $0.job < $1.job }
    }

    mutating func note(_ end: MissedEnds.End, missedBy plugin: String) {
        missed[plugin, default: MissedEnds()].add(end)
        guard missed.count > Self.maxPluginsWithMisses else { return }
        let oldest = missed.map { ($0.value.recent.last?.revision ?? 0, $0.key) }.min(by: <)
        if let (_, plugin) = oldest { missed[plugin] = nil }
    }

    package init(proto: Format_Timers) throws(ApplyError) {
        for step in proto.timers { take(try TimerStep(proto: step)) }
        for ends in proto.missed { missed[ends.plugin] = MissedEnds(proto: ends) }
    }

    package var proto: Format_Timers {
        let steps = states.sorted { $0.key < $1.key }.map { TimerStep(timer: $0.key, state: $0.value) }
        return .with {
            $0.timers = steps.map(\.proto)
            $0.missed = missed.sorted { $0.key < $1.key }.map { $0.value.proto(of: $0.key) }
        }
    }
}

extension Command {
    /// A step without writes.
    package static func step(_ step: TimerStep, if reads: [TrackedRead] = [], under activation: UInt64) -> [UInt8] {
        var writeSet = PluginWriteSet()
        writeSet.reads = reads
        writeSet.timer = step
        return adding(
            writeSet.encoded, to: evaluated(encode(kind: .txn, origin: .plugin, body: []), under: activation))
    }
}

/// What the state of a job has beyond that of a timer.
package struct JobState: Equatable, Sendable, ProtobufRepresentable {
    /// Something that a job has reported about a key.
    package struct Finding: Equatable, Sendable {
        /// The longest key and the longest text. Longer ones are cut.
        package static let maxBytes = 256

        package var key: [UInt8]
        package var text: String

        package init(key: [UInt8], text: String) {
            self.key = key
            self.text = text
        }
    }

    package static let maxArgumentBytes = 4096
    /// Further findings of a run are only counted.
    package static let maxFindings = 100

    /// The number of the last run, from 1.
    package var run: UInt64 = 0
    /// JSON text from the operator; empty if there is none.
    package var arguments: [UInt8] = []
    /// The revision of the store when that run began. In a job that repairs one missed end after the other, that of the last one.
    package var revision: Int64 = 0
    /// The version of the plugin that began the last complete run; empty if there was none.
    package var completedVersion = ""
    package var isCancelled = false
    /// Whether the hooks may have missed writes since the run began: the plugin was not enforced, or an entry has bypassed
    /// the derivation.
    package var isOutdated = false
    /// Why the next step has failed; empty if it has not.
    package var failure = ""
    package var findingCount: UInt64 = 0
    /// A step carries only its own findings. The table adds them to those of the run.
    package var findings: [Finding] = []
    /// What the run builds; nil once its prefixes have keys of others.
    package var derivation: Derivation?

    package init() {}

    package init(proto: Format_JobState) throws(ApplyError) {
        guard proto.arguments.count <= Self.maxArgumentBytes, proto.findings.count <= Self.maxFindings else {
            throw .malformed
        }
        run = proto.run
        arguments = Array(proto.arguments)
        revision = proto.revision
        completedVersion = proto.completedVersion
        isCancelled = proto.isCancelled
        isOutdated = proto.isOutdated
        failure = proto.failure
        findingCount = proto.findingCount
        derivation = proto.hasDerivation ? Derivation(proto: proto.derivation) : nil
        findings = proto.findings.map { Finding(key: Array($0.key), text: $0.text) }
    }

    package var proto: Format_JobState {
        .with {
            $0.run = run
            $0.arguments = .init(arguments)
            $0.revision = revision
            $0.completedVersion = completedVersion
            $0.isCancelled = isCancelled
            $0.isOutdated = isOutdated
            $0.failure = failure
            $0.findingCount = findingCount
            if let derivation { $0.derivation = derivation.proto }
            $0.findings = findings.map { finding in
                .with {
                    $0.key = .init(finding.key)
                    $0.text = finding.text
                }
            }
        }
    }
}
