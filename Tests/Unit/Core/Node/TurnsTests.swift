// Which thread runs the replica's turns: every input is processed, whichever thread was busy when it arrived.

import Foundation
import Glibc
import MoonraftBase
import MoonraftMVCC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import Synchronization
import Testing

@testable import MoonraftNode
@testable import MoonraftTestBasics

/// Runs the turn where an event loop would: at the end of its round.
private final class Round: TurnScheduler {
    var isWanted = false
    private var held: [Proposal] = []

    func scheduleTurn() { isWanted = true }

    func schedule(_ proposal: Proposal) {
        held.append(proposal)
        isWanted = true
    }

    func end(_ node: Node) {
        guard isWanted else { return }
        isWanted = false
        node.submit(exchange(&held, with: []))
        node.runTurns()
    }
}

/// Counts the applied requests, and remembers the thread that delivered the last response.
private final class CountingSink: ResponseSink {
    let count = Atomic<Int>(0)
    let thread = Atomic<UInt>(0)

    func deliver(_ batch: [PendingResponse]) {
        thread.store(UInt(pthread_self()), ordering: .relaxed)
        for pending in batch {
            guard case .proposal(_, .success) = pending else { continue }
            count.add(1, ordering: .releasing)
        }
    }

    func wait(for wanted: Int, seconds: Int) -> Bool {
        let deadline = Instant.now + .seconds(seconds)
        while count.load(ordering: .acquiring) < wanted {
            if Instant.now > deadline { return false }
            usleep(500)
        }
        return true
    }
}

/// Stands for the only event loop. The test's thread runs its turns.
private final class TestLoop: TurnLoop {
    let wakes = Atomic<Int>(0)
    func wakeForTurn() { wakes.add(1, ordering: .releasing) }
}

private final class Nobody: ResponseWaiter {
    let loopIndex: Int
    init(_ loopIndex: Int) { self.loopIndex = loopIndex }
    func replicaResponded(_ response: Result<AppliedProposal, NodeError>) {}
}

private func withNode(
    _ sinks: [CountingSink], loop: TestLoop? = nil, _ change: (inout NodeOptions) -> Void = { _ in },
    _ body: (Node) throws -> Void
) throws {
    let directory = FileManager.default.temporaryDirectory
        .appendingPathComponent("moonraft-\(UUID().uuidString)").path
    defer { try? FileManager.default.removeItem(atPath: directory) }
    var options = NodeOptions()
    options.dataDirectory = directory
    options.initialMembers = [("default", ["http://localhost:2380"])]
    options.backend.mapBytes = 1 << 30
    options.wal.segmentBytes = 1 << 20
    change(&options)
    let node = try Node(options: options) { message in fatalError(message) }
    node.start(sinks: sinks, loops: TurnLoops(clients: loop))
    defer { node.stop() }
    // After a slow sync, the start needs turns of the loop too.
    try waitFor {
        node.runTurns()
        return node.status.isPublished.load(ordering: .acquiring)
    }
    try body(node)
}

private func put(_ key: String) -> [UInt8] {
    Command.encode(
        kind: .put, body: [0x0A, UInt8(key.utf8.count)] + key.utf8 + [0x12, 1, UInt8(ascii: "v")])
}

/// Several threads send requests at the same time, and often find another thread running a turn. Every request left
/// to that thread must get a response. A lost one would wait for the next tick, or forever.
@Test func whatIsLeftToTheOneAtWorkIsDone() throws {
    let threads = 4
    let requests = 3_000
    let sinks = (0..<threads).map { _ in CountingSink() }
    try withNode(sinks, { $0.replica.tickInterval = .seconds(60) }) { node in
        let workers = (0..<threads).map { index in
            OwnedThread(name: "asker \(index)") {
                let round = Round()
                for number in 0..<requests {
                    // Never has more requests in progress than the node accepts.
                    if number >= 200, !sinks[index].wait(for: number - 200, seconds: 30) { return }
                    #expect(node.propose(put("\(index)/\(number % 50)"), waiter: Nobody(index), round))
                    // Rounds of different lengths.
                    if number % (index + 1) == 0 { round.end(node) }
                }
                round.end(node)
            }
        }
        for worker in workers { worker.join() }
        for (index, sink) in sinks.enumerated() {
            #expect(sink.wait(for: requests, seconds: 30), "loop \(index) has \(sink.count.load(ordering: .relaxed))")
        }
        #expect(node.store.currentRevision == Int64(threads * requests) + 1)
    }
}

/// A single request goes through consensus, log and store on the thread that brought it.
@Test func aLoneRequestStaysOnItsThread() throws {
    let sink = CountingSink()
    try withNode([sink], { $0.replica.tickInterval = .seconds(60) }) { node in
        let round = Round()
        // After a slow sync, the log's thread continues the work. So this tries until the disk is quick for a while.
        var inARow = 0
        try waitFor {
            let before = sink.count.load(ordering: .acquiring)
            #expect(node.propose(put("k"), waiter: Nobody(0), round))
            // Nothing happens before the round ends, unless the replica's thread runs a turn of its own just now.
            let hasWaited = sink.count.load(ordering: .acquiring) == before
            round.end(node)
            #expect(sink.wait(for: before + 1, seconds: 5))
            inARow = hasWaited && sink.thread.load(ordering: .relaxed) == UInt(pthread_self()) ? inARow + 1 : 0
            return inARow == 10
        }
    }
}

/// The first slow sync blocked the peer loop, and with it heartbeats and renewals.
@Test func onlyALoneRequestOfASingleMemberWaitsForTheDisk() {
    #expect(TurnLoops.mayWaitForDisk(isLogIdleAndQuick: true, hasPeers: false, hasOtherWork: false))
    #expect(!TurnLoops.mayWaitForDisk(isLogIdleAndQuick: true, hasPeers: false, hasOtherWork: true))
    #expect(!TurnLoops.mayWaitForDisk(isLogIdleAndQuick: true, hasPeers: true, hasOtherWork: false))
}

/// The batch could overtake those at the log's thread, or a stalled disk could stop ticks and reads.
@Test func noTurnWaitsForABusyOrSlowLog() {
    #expect(!TurnLoops.mayWaitForDisk(isLogIdleAndQuick: false, hasPeers: false, hasOtherWork: false))
}

/// The loop must wake up to send the responses, so it also applies the entries.
@Test func theOnlyEventLoopRunsTheTurnAfterASync() throws {
    let sink = CountingSink()
    let loop = TestLoop()
    let rarely: (inout NodeOptions) -> Void = {
        $0.replica.tickInterval = .seconds(60)
        $0.replica.backendInterval = .seconds(60)
    }
    try withNode([sink], loop: loop, rarely) { node in
        let round = Round()
        var own = 0
        for number in 1...20 {
            let wakes = loop.wakes.load(ordering: .acquiring)
            // Two requests, because the caller would write a single one itself.
            for key in ["a", "b"] { #expect(node.propose(put(key), waiter: Nobody(0), round)) }
            round.end(node)
            try waitFor { loop.wakes.load(ordering: .acquiring) > wakes }
            // The first wake-up can belong to an earlier batch.
            try waitFor {
                node.runTurns()
                return sink.count.load(ordering: .acquiring) == 2 * number
            }
            if sink.thread.load(ordering: .relaxed) == UInt(pthread_self()) { own += 1 }
        }
        // Not all responses: the replica's thread runs a turn after a commit of the backend.
        #expect(own > 10)
    }
}

/// Requests make a backend commit due without the replica's thread seeing them. The thread must be woken for the
/// commit, although its own next deadline is far away.
@Test func theReplicaThreadIsWokenForANearerTimer() throws {
    let sink = CountingSink()
    try withNode(
        [sink],
        {
            $0.replica.tickInterval = .seconds(60)
            $0.replica.backendInterval = .milliseconds(200)
        }
    ) { node in
        let round = Round()
        func isCommitted() -> Bool {
            let deadline = Instant.now + .seconds(20)
            while node.status.pendingBytes.load(ordering: .relaxed) > 0 {
                if Instant.now > deadline { return false }
                usleep(1_000)
            }
            return true
        }
        // The first commit is made at once, and the thread sleeps again. The second commit has to wait.
        for number in 1...2 {
            #expect(node.propose(put("k"), waiter: Nobody(0), round))
            round.end(node)
            #expect(sink.wait(for: number, seconds: 5))
            #expect(isCommitted(), "commit \(number) never came")
            usleep(20_000)
        }
    }
}
