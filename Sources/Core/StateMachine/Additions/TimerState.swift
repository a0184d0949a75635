// The schedule of the plugins' timers is replicated. Each step of a run is one command, which also advances the state of
// its timer. Only one command can follow a state, so a step that two leaders have run takes effect once.

import MoonraftFormats

/// How far a timer has come.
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

    package init() {}

}

/// A timer with its state after a command.
package struct TimerStep: Equatable, Sendable, ProtobufRepresentable {
    static let maxNameBytes = 256

    /// `BINDING/NAME`.
    package var timer = ""
    package var state = TimerState()

    package init(timer: String, state: TimerState) {
        self.timer = timer
        self.state = state
    }

    package init(proto: Format_TimerStep) throws(ApplyError) {
        guard (1...Self.maxNameBytes).contains(proto.timer.utf8.count),
            proto.state.cursor.count <= TimerState.maxCursorBytes
        else { throw .malformed }
        timer = proto.timer
        state.sequence = proto.state.sequence
        state.startedAt = proto.state.startedAt
        state.steps = proto.state.steps
        state.cursor = proto.state.hasCursor ? Array(proto.state.cursor) : nil
    }

    package var proto: Format_TimerStep {
        .with {
            $0.timer = timer
            $0.state.sequence = state.sequence
            $0.state.startedAt = state.startedAt
            $0.state.steps = state.steps
            if let cursor = state.cursor { $0.state.cursor = .init(cursor) }
        }
    }
}

/// The states of all timers.
package struct TimerTable: Equatable, Sendable, ProtobufRepresentable {
    /// Beyond this number, the timer whose last run is the oldest is forgotten.
    static let maxTimers = 1024

    private var states: [String: TimerState] = [:]

    package init() {}

    package subscript(timer: String) -> TimerState? { states[timer] }

    var isEmpty: Bool { states.isEmpty }

    /// Whether a step directly follows the state of its timer.
    func admits(_ step: TimerStep) -> Bool { step.state.sequence == (states[step.timer]?.sequence ?? 0) &+ 1 }

    mutating func take(_ step: TimerStep) {
        if states[step.timer] == nil, states.count >= Self.maxTimers,
            let oldest = states.min(by: { ($0.value.startedAt, $0.key) < ($1.value.startedAt, $1.key) })
        {
            states[oldest.key] = nil
        }
        states[step.timer] = step.state
    }

    package init(proto: Format_Timers) throws(ApplyError) {
        for step in proto.timers { take(try TimerStep(proto: step)) }
    }

    package var proto: Format_Timers {
        let steps = states.sorted { $0.key < $1.key }.map { TimerStep(timer: $0.key, state: $0.value) }
        return .with { $0.timers = steps.map(\.proto) }
    }
}
