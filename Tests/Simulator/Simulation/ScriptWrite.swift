import MoonraftKVCodec
import MoonraftStateMachine

/// The entry of a script that writes. Each key that these entries write holds the number of its own version, so a lost
/// update or a repeated one shows at once.
enum ScriptWrite {
    /// Raises the counter from this value, and adds a write of its mirror. It has read the value from the store at a
    /// revision, or from a write that was not applied yet.
    case count(from: Int64, readAt: Int64?)
    /// A step of a timer, which reads nothing.
    case tick(sequence: UInt64)

    static let counter = Array("s/counter".utf8)
    static let mirror = Array("s/mirror".utf8)
    /// Its write is tied to an operation that never runs.
    static let never = Array("s/never".utf8)
    static let ticks = Array("s/ticks".utf8)
    static let timer = "plugin/timer"

    static func text(_ number: some BinaryInteger) -> [UInt8] { Array(String(number).utf8) }

    var command: [UInt8] {
        var writeSet = PluginWriteSet()
        var txn = ByteWriter()
        switch self {
        case .count(let value, let revision):
            let next = Self.text(value + 1)
            let read: TrackedRead.Expectation =
                revision.map { .unchanged(keys: value == 0 ? 0 : 1, since: $0) } ?? .value(Self.text(value))
            writeSet.reads = [TrackedRead(Self.counter, [], read)]
            writeSet.writes = [
                AddedWrite(author: "plugin", path: "success.0", key: Self.mirror, value: next),
                AddedWrite(author: "plugin", path: "failure.0", key: Self.never, value: next),
            ]
            for branch in [2, 3] as [UInt32] {
                txn.nested(branch) { operation in
                    operation.nested(2) {
                        $0.data(1, Self.counter)
                        $0.data(2, next)
                    }
                }
            }
        case .tick(let sequence):
            var state = TimerState()
            state.sequence = sequence
            writeSet.timer = TimerStep(timer: Self.timer, state: state)
            writeSet.writes = [AddedWrite(author: "plugin", key: Self.ticks, value: Self.text(sequence))]
        }
        return Command.adding(writeSet.encoded, to: Command.encode(kind: .txn, origin: .plugin, body: txn.bytes))
    }
}
