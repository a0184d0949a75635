// The running node with a real data directory: acknowledged writes are there after a restart, whether they were
// only in the log or already in the backend. Also tests small parts of the node's threads that have rules of their
// own.

import Foundation
import MoonraftBase
import MoonraftMVCC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import Synchronization
import Testing

@testable import MoonraftNode
@testable import MoonraftNodeFixture

private func open(_ directory: String) throws -> Node {
    var options = NodeOptions()
    options.dataDirectory = directory
    options.initialMembers = [("default", ["http://localhost:2380"])]
    options.backend.mapBytes = 1 << 30
    options.wal.segmentBytes = 1 << 20
    options.replica.tickInterval = .milliseconds(10)
    options.replica.backendInterval = .milliseconds(10)
    let node = try Node(options: options) { message in fatalError(message) }
    node.start(sinks: [CollectingSink()])
    #expect(node.waitUntilReady(seconds: 10))
    return node
}

private func put(_ node: Node, _ key: String, _ value: String) -> ApplyResult? {
    let body: [UInt8] =
        [0x0A, UInt8(key.utf8.count)] + key.utf8 + [0x12, UInt8(value.utf8.count)]
        + value.utf8
    let waiter = Waiter<AppliedProposal>()
    guard node.propose(Command.encode(kind: .put, body: body), waiter: waiter),
        let result = waiter.waitForResult()
    else { return nil }
    return result
}

private func exists(_ node: Node, _ key: String) -> Bool {
    Array(key.utf8).withUnsafeBytes { node.store.metadata(of: $0) != nil }
}

private func withDirectory(_ body: (String) throws -> Void) throws {
    let directory = FileManager.default.temporaryDirectory
        .appendingPathComponent("moonraft-\(UUID().uuidString)").path
    defer { try? FileManager.default.removeItem(atPath: directory) }
    try body(directory)
}

@Test func idsAreThoseThatEtcdComputes() {
    let member = Identity.memberID(peerURLs: ["http://localhost:2380"], token: "etcd-cluster")
    #expect(member == 0x8e9e_05c5_2164_694d)
    #expect(Identity.clusterID(memberIDs: [member]) == 0xcdf8_1819_4e3a_8c32)
}

/// Regression test: records in the backend were not found at start, because the scan began at a negative revision,
/// which sorts after every record.
@Test func recordsInTheBackendAreThereAfterARestart() throws {
    try withDirectory { directory in
        var node = try open(directory)
        for number in 0..<50 { #expect(put(node, "k\(number)", "v")?.error == nil) }
        let revision = node.store.currentRevision
        node.stop()

        node = try open(directory)
        #expect(node.store.currentRevision == revision)
        #expect(node.replayedEntries == 0, "a clean stop leaves nothing to replay")
        for number in 0..<50 { #expect(exists(node, "k\(number)"), "k\(number)") }
        #expect(put(node, "k0", "w")?.revision == revision + 1)
        node.stop()

        node = try open(directory)
        #expect(node.store.currentRevision == revision + 1)
        node.stop()
    }
}

private func proposal(_ waiter: Waiter<AppliedProposal>?, _ since: Instant) -> QueuedProposal {
    QueuedProposal(proposal: Proposal(entry: [], waiter: waiter), since: since)
}

@Test func waitersGetTheResponsesOfTheirEntries() {
    var queue = WaiterQueue()
    let first = Waiter<AppliedProposal>()
    let second = Waiter<AppliedProposal>()
    queue.append(index: 5, term: 2, proposal(first, Instant(nanoseconds: 10)))
    queue.append(index: 6, term: 2, proposal(nil, Instant(nanoseconds: 10)))
    queue.append(index: 7, term: 2, proposal(second, Instant(nanoseconds: 20)))
    var lost = 0
    #expect(queue.take(index: 4, term: 2) { _ in lost += 1 } == nil)
    #expect(queue.take(index: 5, term: 2) { _ in lost += 1 }?.proposal.waiter === first)
    #expect(queue.take(index: 6, term: 2) { _ in lost += 1 }?.proposal.waiter == nil)
    #expect(queue.take(index: 7, term: 3) { _ in lost += 1 } == nil, "another leader's entry")
    #expect(lost == 1)
    #expect(queue.count == 0)
}

@Test func waitersThatWaitTooLongGetOneResponse() {
    var queue = WaiterQueue()
    queue.append(index: 1, term: 1, proposal(Waiter(), Instant(nanoseconds: 10)))
    queue.append(index: 2, term: 1, proposal(Waiter(), Instant(nanoseconds: 20)))
    var expired = 0
    queue.expire(before: Instant(nanoseconds: 15)) { _ in expired += 1 }
    queue.expire(before: Instant(nanoseconds: 15)) { _ in expired += 1 }
    #expect(expired == 1)
    #expect(queue.take(index: 1, term: 1) { _ in } == nil)
    #expect(queue.take(index: 2, term: 1) { _ in } != nil)
}

@Test func mailboxRejectsAtItsBoundAndWakesItsConsumer() {
    let mailbox = Mailbox<Int>(capacity: 2)
    #expect(mailbox.offer(1) && mailbox.offer(2))
    #expect(!mailbox.offer(3))
    mailbox.post(4)
    var items: [Int] = []
    mailbox.take(into: &items, deadline: .distantPast)
    #expect(items == [1, 2, 4])
    let thread = OwnedThread(name: "producer") {
        usleep(20_000)
        mailbox.post(5)
    }
    items = []
    let start = Instant.now
    mailbox.take(into: &items, deadline: start + .seconds(5))
    #expect(items == [5])
    #expect(Instant.now - start < .seconds(2))
    thread.join()
}

@Test func hurryingEndsANapOnlyIfItemsWait() {
    let mailbox = Mailbox<Int>(capacity: 8)
    mailbox.hurry()
    #expect(mailbox.offer(1, urgent: false))
    let start = Instant.now
    mailbox.nap(until: start + .milliseconds(30))
    #expect(Instant.now - start >= .milliseconds(30))
    mailbox.hurry()
    mailbox.nap(until: start + .seconds(60))
    #expect(Instant.now - start < .seconds(60))
}

@Test func mailboxNapsUntilAnUrgentItem() {
    let mailbox = Mailbox<Int>(capacity: 8)
    // An item that is not urgent does not end a nap, but it does end a sleep.
    #expect(mailbox.offer(1, urgent: false))
    var start = Instant.now
    mailbox.nap(until: start + .milliseconds(30))
    #expect(Instant.now - start >= .milliseconds(30))
    var items: [Int] = []
    mailbox.take(into: &items, deadline: start + .seconds(5))
    #expect(items == [1])
    for urgent in [true, false] {
        let thread = OwnedThread(name: "producer") {
            usleep(20_000)
            _ = mailbox.offer(2, urgent: urgent)
        }
        items = []
        start = Instant.now
        if urgent { mailbox.nap(until: start + .seconds(5)) }
        mailbox.take(into: &items, deadline: start + .seconds(5))
        #expect(items == [2])
        #expect(Instant.now - start < .seconds(2))
        thread.join()
    }
    // If an urgent item is already there, there is nothing to wait for.
    mailbox.post(3)
    start = Instant.now
    mailbox.nap(until: start + .seconds(5))
    #expect(Instant.now - start < .seconds(2))
}
