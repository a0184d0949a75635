// The schedule of the plugins' timers is replicated. Each step of a run is one command, which also advances the state of
// its timer. Only one command can follow a state, so a step that two leaders have run takes effect once.

import MoonraftKVCodec

/// How far a timer has come.
package struct TimerState: Equatable, Sendable {
    package static let maximumCursorBytes = 4096

    /// The number of steps since the timer was first seen.
    package var sequence: UInt64 = 0
    /// When its last run began, in milliseconds since 1970 on the clock of the leader at that time.
    package var startedAt: Int64 = 0
    /// The number of steps of that run.
    package var steps: UInt64 = 0
    /// Where that run continues; nil if it has ended.
    package var cursor: [UInt8]?

    package init() {}

    /// TimerState {1 sequence, 2 started_at, 3 steps, 4 cursor}.
    fileprivate init(_ bytes: UnsafeRawBufferPointer) throws(DecodeError) {
        var reader = ProtoReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: sequence = try reader.uint64(tag)
            case 2: startedAt = try reader.int64(tag)
            case 3: steps = try reader.uint64(tag)
            case 4: cursor = try reader.slice(tag).array
            default: try reader.skip(tag)
            }
        }
    }
}

/// A timer with its state after a command.
package struct TimerStep: Equatable, Sendable {
    static let maximumNameBytes = 256

    /// `BINDING/NAME`.
    package var timer = ""
    package var state = TimerState()

    package init(timer: String, state: TimerState) {
        self.timer = timer
        self.state = state
    }

    init(_ bytes: UnsafeRawBufferPointer) throws(DecodeError) {
        var reader = ProtoReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: timer = try reader.text(tag)
            case 2: state = try TimerState(try reader.slice(tag))
            default: try reader.skip(tag)
            }
        }
        guard (1...Self.maximumNameBytes).contains(timer.utf8.count),
            state.cursor?.count ?? 0 <= TimerState.maximumCursorBytes
        else { throw .truncated }
    }

    func encode(into writer: inout ByteWriter) {
        writer.string(1, timer)
        writer.nested(2) {
            $0.uint64(1, state.sequence)
            $0.int64(2, state.startedAt)
            $0.uint64(3, state.steps)
            if let cursor = state.cursor { $0.message(4, cursor) }
        }
    }
}

/// The states of all timers.
package struct TimerTable: Equatable, Sendable {
    /// Beyond this number, the timer whose last run is the oldest is forgotten.
    static let maximumTimers = 1024

    private var states: [String: TimerState] = [:]

    package init() {}

    package subscript(timer: String) -> TimerState? { states[timer] }

    var isEmpty: Bool { states.isEmpty }

    /// Whether a step directly follows the state of its timer.
    func admits(_ step: TimerStep) -> Bool { step.state.sequence == (states[step.timer]?.sequence ?? 0) &+ 1 }

    mutating func take(_ step: TimerStep) {
        if states[step.timer] == nil, states.count >= Self.maximumTimers,
            let oldest = states.min(by: { ($0.value.startedAt, $0.key) < ($1.value.startedAt, $1.key) })
        {
            states[oldest.key] = nil
        }
        states[step.timer] = step.state
    }

    /// {1 TimerStep*}, in the order of the names.
    var stored: [UInt8] {
        ByteWriter.encode { writer in
            for (timer, state) in states.sorted(by: { $0.key < $1.key }) {
                writer.nested(1, TimerStep(timer: timer, state: state).encode)
            }
        }
    }

    /// - Throws: `malformed`.
    init(stored bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            guard tag.field == 1 else { return try reader.skip(tag) }
            take(try TimerStep(try reader.slice(tag)))
        }
    }
}
