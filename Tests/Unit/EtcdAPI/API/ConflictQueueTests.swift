import MoonraftKVCodec
import NIOCore
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftPluginRuntime

/// Each test runs on the event loop, so the queue checks its waiters only when the test says so.
@Suite struct ConflictQueueTests {
    private static func key(_ name: String) -> [KeyInterval] { [KeyInterval(Array(name.utf8), [])] }

    /// Runs `body` with a queue in which a write of "a" is pending, and returns what it has logged.
    private func log(
        _ body: @escaping @Sendable (ConflictQueue, _ finish: () -> Void, _ note: @escaping (String) -> Void) -> Void
    ) throws -> [String] {
        var lines: [String] = []
        try withNode { served in
            lines = try served.onLoop { loop in
                var lines: [String] = []
                let queue = ConflictQueue(loop.context)
                let ticket = queue.pending.add(
                    [PluginOp(kind: .put, key: Array("a".utf8))], after: ReadSet(revision: 1))
                body(queue, { queue.finish(ticket, isApplied: true, since: .now()) }, { lines.append($0) })
                return lines
            }
        }
        return lines
    }

    @Test func aRequestWaitsUntilTheKeysThatItReadsAreSettled() throws {
        let lines = try log { queue, finish, note in
            note("other key \(queue.blocks(.init(settled: Self.key("b")), seniority: 1))")
            queue.wait(.init(settled: Self.key("a")), seniority: 1, until: .distantFuture) { note("resumed \($0)") }
            queue.check()
            note("finishing")
            finish()
            queue.check()
        }
        #expect(lines == ["other key false", "finishing", "resumed true"])
    }

    @Test func aLaterWriteCannotStarveAWaitingRequest() throws {
        let lines = try log { queue, finish, note in
            let write = ConflictQueue.Footprint(writes: Self.key("a"))
            note("before \(queue.blocks(write, seniority: 2))")
            queue.wait(.init(settled: Self.key("a")), seniority: 1, until: .distantFuture) { _ in note("reader") }
            note("behind \(queue.blocks(write, seniority: 2))")
            queue.wait(write, seniority: 2, until: .distantFuture) { _ in note("writer") }
            finish()
            queue.check()
        }
        #expect(lines == ["before false", "behind true", "reader", "writer"])
    }

    @Test func aRequestThatMissesItsDeadlineNoLongerHoldsOthersUp() throws {
        let lines = try log { queue, _, note in
            queue.wait(.init(settled: Self.key("a")), seniority: 1, until: .now()) { note("resumed \($0)") }
            queue.check()
            note("blocked \(queue.blocks(.init(writes: Self.key("a")), seniority: 2))")
        }
        #expect(lines == ["resumed false", "blocked false"])
    }
}
