import MoonraftBase
import MoonraftNode
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStorage
import MoonraftThreads

/// Calls that block until the replica responds, for the threads of the archive.
struct ReplicaCalls {
    private final class Waiter: ResponseWaiter {
        let loopIndex = 0
        private let body: @Sendable (ReplicaResponse) -> Void

        init(_ body: @escaping @Sendable (ReplicaResponse) -> Void) { self.body = body }

        func replicaResponded(_ response: ReplicaResponse) { body(response) }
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
        try ask(node.commitToBackend)
        return try wait(for: node.onBackend)
    }

    func appliedLog(from index: LogIndex) throws -> AppliedLog {
        guard case .appliedLog(let log) = try ask({ node.appliedLog(from: index, $0) }) else {
            throw ArchiveError("the replica has not sent its log")
        }
        return log
    }

    @discardableResult
    private func ask(_ request: (any ResponseWaiter) -> Bool) throws -> ReplicaResponse {
        let response: ReplicaResponse = try wait { request(Waiter($0)) }
        if case .rejected = response { throw Self.behind }
        return response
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
