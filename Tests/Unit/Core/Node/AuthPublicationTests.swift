// Property: a client that gets the response to a change of users and roles, or its event, finds them changed; also
// after a restart and after another member's snapshot. Method: a running node, looked at from its responses.

import Foundation
import MoonraftBase
import MoonraftDisk
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads
import Synchronization
import Testing

@testable import MoonraftNode
@testable import MoonraftNodeFixture

/// Notes what the node publishes at the moment of the response.
private final class Witness: ResponseWaiter {
    let loopIndex = 0
    let seen = Mutex<(auth: AuthState, active: UInt64, user: AuthName?)?>(nil)
    private let node: Node
    private let waiter = Waiter<AppliedProposal>()

    init(_ node: Node) { self.node = node }

    func replicaResponded(_ response: Result<AppliedProposal, NodeError>) {
        let active = node.status.replicated.authRevision.load(ordering: .acquiring)
        let auth = node.auth
        seen.withLock { $0 = (auth, active, node.tokens.user(of: Array("token".utf8))) }
        waiter.replicaResponded(response)
    }

    func wait() -> ApplyResult? {
        waiter.waitForResult()
    }
}

@Suite struct AuthPublicationTests {
    private let directory = FileManager.default.temporaryDirectory
        .appendingPathComponent("moonraft-auth-\(UUID().uuidString)").path

    private func open(members: [String] = ["default"]) throws -> Node {
        var options = NodeOptions()
        options.dataDirectory = directory
        options.initialMembers = members.map { ($0, ["http://\($0)"]) }
        options.backend.mapBytes = 64 << 20
        options.wal.segmentBytes = 1 << 20
        options.replica.tickInterval = .milliseconds(10)
        let node = try Node(options: options) { message in fatalError(message) }
        node.start(sinks: [CollectingSink()])
        return node
    }

    /// Applies a command and returns what the node published when it responded.
    private func apply(_ entry: [UInt8], _ node: Node) throws -> (auth: AuthState, active: UInt64, user: AuthName?) {
        let witness = Witness(node)
        #expect(node.propose(entry, waiter: witness))
        let result = try #require(witness.wait())
        #expect(result.error == nil)
        return try #require(witness.seen.withLock { $0 })
    }

    @Test func usersAreKnownBeforeTheResponse() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var node = try open()
        #expect(node.waitUntilReady(seconds: 10))
        let root = { Caller(user: "root", revision: node.auth.revision) }
        #expect(try apply(Command.userAdd("root", passwordHash: "h"), node).auth.users["root"] != nil)
        #expect(try apply(Command.userGrantRole("root", to: "root"), node).active == 0)
        let enabled = try apply(Command.authEnable(), node)
        #expect(enabled.auth.isEnabled && enabled.active == 3)
        #expect(node.appliedAuth.changed(since: 0) == enabled.auth && node.appliedAuth.changed(since: 3) == nil)
        let login = Command.authenticate("root", token: "token", revision: 3)
        #expect(try apply(login, node).user == "root")
        let change = Command.userChangePassword("root", passwordHash: "i", caller: root())
        #expect(try apply(change, node).user == nil)
        let auth = node.auth
        node.stop()

        node = try open()
        #expect(node.auth == auth && node.appliedAuth.changed(since: 3) == auth)
        #expect(node.status.replicated.authRevision.load(ordering: .relaxed) == 4)
        #expect(node.waitUntilReady(seconds: 10))
        #expect(try apply(Command.authDisable(caller: root()), node).active == 0)
        node.stop()
    }

    @Test func theEventStandsBetweenTheRevisionsAroundTheChange() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let node = try open()
        defer { node.stop() }
        #expect(node.waitUntilReady(seconds: 10))
        let subscriber = EventSubscriber(
            maxEvents: 100, maxBytes: 1 << 20, startRevision: 1, isActive: true, notify: {})
        node.bus.add(subscriber)
        let put = Command.encode(kind: .put, body: [0x0A, 1, 0x61])
        for entry in [put, Command.roleAdd("r"), put, Command.roleDelete("r")] { _ = try apply(entry, node) }
        let order = subscriber.take().events.compactMap { event -> String? in
            switch event {
            case .revision(let batch): "revision \(batch.revision)"
            case .auth(let revision): "auth \(revision)"
            default: nil
            }
        }
        #expect(order == ["revision 2", "auth 2", "revision 3", "auth 3"])
    }

    @Test func aSnapshotBringsItsUsersAndEndsAllSessions() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let node = try open(members: ["default", "other"])
        defer { node.stop() }
        node.tokens.add("token", user: "root")
        let subscriber = EventSubscriber(
            maxEvents: 100, maxBytes: 1 << 20, startRevision: 1, isActive: true, notify: {})
        node.bus.add(subscriber)

        let ids = ["default", "other"].map { Identity.memberID(peerURLs: ["http://\($0)"], token: "etcd-cluster") }
        let metadata = SnapshotMetadata(index: 9, term: 3, confState: ConfState(voters: ids.sorted()))
        let file = "\(node.snapshotDirectory)/\(SortableNumber.text(3))-\(SortableNumber.text(9)).snapshot"
        try write(metadata, to: file)
        node.snapshotArrived(Message(from: ids[1], to: ids[0], term: 3, body: .snapshot(metadata)), file: file)
        let deadline = Instant.now + .seconds(10)
        while node.status.replicated.authRevision.load(ordering: .acquiring) == 0, Instant.now < deadline {
            usleep(1_000)
        }
        #expect(node.auth.isEnabled && node.auth.users.keys.sorted() == ["root"])
        #expect(node.tokens.count == 0)
        while subscriber.take().events.allSatisfy({ if case .auth = $0 { false } else { true } }) {
            try #require(Instant.now < deadline, "no event")
            usleep(1_000)
        }
    }

    /// The data file of a member that has authentication switched on.
    private func write(_ metadata: SnapshotMetadata, to file: String) throws {
        let path = directory + "/source"
        let backend = try Backend(path: path, configuration: BackendConfiguration(mapBytes: 16 << 20))
        let reader = try LMDBRecordReader(backend, fatal: { fatalError($0) })
        let machine = StateMachine(store: .init(), reader: reader)
        machine.found(
            members: metadata.confState.voters.map { Member(id: $0, name: "", peerURLs: [], clientURLs: []) },
            index: 1, term: 1)
        let commands = [
            Command.userAdd("root", passwordHash: "h"), Command.userGrantRole("root", to: "root"), Command.authEnable(),
        ]
        machine.store.beginBatch()
        for (position, entry) in commands.enumerated() {
            _ = machine.apply(
                index: metadata.index - 2 + UInt64(position), term: metadata.term, data: entry,
                now: LeaseTime(milliseconds: 0))
        }
        machine.store.endBatch()
        machine.confState = metadata.confState.encoded
        let pending = try #require(machine.freeze())
        try backend.update { transaction throws(BackendError) in try transaction.write(pending) }
        try backend.copy(toFile: file, compacting: true)
    }
}

@Suite struct SessionTokensTests {
    private let token = Array("t".utf8)

    @Test func aTokenLastsWhileItIsUsed() {
        let tokens = SessionTokens(lifetime: .nanoseconds(10))
        tokens.add("t", user: "u", now: Instant(nanoseconds: 100))
        #expect(tokens.user(of: token, now: Instant(nanoseconds: 109)) == "u")
        #expect(tokens.user(of: token, now: Instant(nanoseconds: 118)) == "u")
        #expect(tokens.user(of: token, now: Instant(nanoseconds: 128)) == nil)
        #expect(tokens.count == 0)
    }

    @Test func expiredTokensThatNobodyUsesAgainAreRemoved() {
        let tokens = SessionTokens(lifetime: .nanoseconds(80))
        for time in UInt64(0)..<1000 { tokens.add("\(time)", user: "u", now: Instant(nanoseconds: time)) }
        #expect((80...90).contains(tokens.count))
    }

    @Test func signingOutEndsTheSessionsOfOneUser() {
        let tokens = SessionTokens(lifetime: .nanoseconds(10))
        for (token, user) in [("t", "u"), ("s", "u"), ("r", "v")] as [(String, AuthName)] {
            tokens.add(token, user: user, now: .distantPast)
        }
        tokens.signOut("u")
        #expect(tokens.user(of: token, now: Instant(nanoseconds: 1)) == nil)
        #expect(tokens.user(of: Array("r".utf8), now: Instant(nanoseconds: 1)) == "v")
    }

    @Test func aFullTableForgetsWhatWouldEndFirst() {
        let tokens = SessionTokens(lifetime: .milliseconds(1))
        for number in 0...ExpiringTokens<AuthName>.maxCount {
            tokens.add("\(number)", user: "u", now: Instant(nanoseconds: UInt64(number)))
        }
        #expect(tokens.count <= ExpiringTokens<AuthName>.maxCount)
        #expect(tokens.user(of: Array("0".utf8), now: Instant(nanoseconds: 70_000)) == nil)
        #expect(
            tokens.user(of: Array("\(ExpiringTokens<AuthName>.maxCount)".utf8), now: Instant(nanoseconds: 70_000))
                == "u")
    }
}
