import MoonraftBase
import MoonraftNode
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStorage
import MoonraftThreads

/// Calls that block until the replica responds, for the threads of the archive.
struct ReplicaCalls {
    private final class Waiter<Value: Sendable>: ResponseWaiter {
        let loopIndex = 0
        private let body: @Sendable (Result<Value, NodeError>) -> Void

        init(_ body: @escaping @Sendable (Result<Value, NodeError>) -> Void) { self.body = body }

        func replicaResponded(_ response: Result<Value, NodeError>) { body(response) }
    }

    /// Longest time for this member to catch up with the cluster.
    private static let timeout = Duration.seconds(60)
    private static let behind = ArchiveError(
        "this member may lack recent writes, because it has not caught up with a leader")

    let node: Node

    /// Returns when this member has applied everything that the cluster had acknowledged before the call.
    ///
    /// A member that was offline has stale data until it has caught up. The leader must therefore confirm the index that this
    /// member has to reach, as for a linearizable read.
    func catchUp() throws {
        if !node.status.readsNeedNoRound.load(ordering: .acquiring) { try ask { node.confirmRead($0) } }
    }

    /// The backend, once it has everything that is applied now.
    func committedBackend() throws -> Backend {
        try ask { node.commitToBackend($0) }
        return try wait(for: node.onBackend)
    }

    func appliedLog(from index: LogIndex) throws -> AppliedLog {
        try ask { node.appliedLog(from: index, $0) }
    }

    @discardableResult
    private func ask<Value: Sendable>(_ request: (Waiter<Value>) -> Bool) throws -> Value {
        let response: Result<Value, NodeError> = try wait { request(Waiter($0)) }
        guard case .success(let value) = response else { throw Self.behind }
        return value
    }

    private func wait<Value: Sendable>(for request: (@escaping @Sendable (Value) -> Void) -> Bool) throws -> Value {
        let results = Mailbox<Value>(capacity: 1)
        guard request({ results.post($0) }) else { throw ArchiveError("this member is too busy") }
        let deadline = Instant.now + Self.timeout
        var taken: [Value] = []
        while taken.isEmpty, Instant.now < deadline { results.take(into: &taken, deadline: deadline) }
        guard let value = taken.first else { throw Self.behind }
        return value
    }
}
