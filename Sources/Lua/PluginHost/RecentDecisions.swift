// The decisions of plugins as they are made, for a module that shows them.

import DequeModule
import FoundationEssentials
import MoonraftAdminWire
import MoonraftBase
import MoonraftPluginRuntime
import MoonraftThreads
import Synchronization

/// Collects decisions from all event loops while somebody watches. Otherwise it costs one atomic load for each
/// evaluated request.
package final class RecentDecisions: Sendable {
    package struct Batch {
        package var decisions: [Moonraftpb_PluginDecision] = []
        /// The number of decisions that were omitted.
        package var more: UInt64 = 0

        package init() {}
    }

    /// A busy member decides thousands of times a second, which nobody can read. Rejections have a separate limit,
    /// because operators look for them.
    private static let maxAllowed = 25
    private static let maxOthers = 75
    private static let maxTextBytes = 512

    private struct State {
        var batch = Batch()
        var allowed = 0
    }

    private let isWatched = Atomic<Bool>(false)
    private let state = Mutex(State())

    /// Starts or ends the collection.
    package func watch(_ isOn: Bool) {
        isWatched.store(isOn, ordering: .relaxed)
        if !isOn { state.withLock { $0 = State() } }
    }

    package var isCollecting: Bool { isWatched.load(ordering: .relaxed) }

    package func note(_ decisions: [DecisionRecord], _ request: PluginRequest, _ identity: PluginIdentity) {
        guard isCollecting, !decisions.isEmpty else { return }
        let time = timeSince1970().wholeMilliseconds
        state.withLock { state in
            for decision in decisions {
                let isAllowed = decision.verdict == .allow
                let others = state.batch.decisions.count - state.allowed
                guard isAllowed ? state.allowed < Self.maxAllowed : others < Self.maxOthers else {
                    state.batch.more += 1
                    continue
                }
                if isAllowed { state.allowed += 1 }
                var row = Moonraftpb_PluginDecision()
                row.time = time
                row.plugin = decision.pluginID
                row.hook = decision.hook.name
                row.verdict = decision.verdict.name
                let text = decision.detail?.text ?? ""
                row.text = String(decoding: text.utf8.prefix(Self.maxTextBytes), as: UTF8.self)
                row.call = "\(request.rpc.name)"
                row.key = request.ops.first.map { Data($0.key.prefix(Self.maxTextBytes)) } ?? Data()
                row.user = identity.user
                row.peer = identity.peer
                row.microseconds = UInt64(decision.microseconds)
                state.batch.decisions.append(row)
            }
        }
    }

    /// The decisions since the last call.
    package func take() -> Batch {
        state.withLock { state in
            defer { state = State() }
            return state.batch
        }
    }
}

/// The latest errors of plugins on this member. Clients get only the id of their request, because an error can contain stored
/// data. Any thread.
package final class RecentFailures: Sendable {
    /// Each has at most about 2 KiB.
    static let maxCount = 1000
    package static let maxReported = 20

    private let failures = Mutex(Deque<Moonraftpb_PluginFailure>())

    /// Keeps the failures among the decisions of a record.
    ///
    /// - Parameter id: of the request, as its client gets it.
    package func note(_ record: AuditRecord, id: String) {
        let request = record.request
        for decision in record.decisions where decision.verdict == .error {
            var failure = Moonraftpb_PluginFailure()
            failure.requestID = id
            failure.time = timeSince1970().wholeMilliseconds
            failure.plugin = decision.plugin.id
            failure.version = decision.plugin.version
            failure.hook = decision.hook.name
            failure.rpc = "\(request.rpc.name)"
            let name = request.endsLease ? UInt64(bitPattern: request.lease).hexadecimal : request.name
            failure.subject = HookScope.shown(name.isEmpty ? request.ops.first?.key ?? [] : Array(name.utf8))
            failure.user = record.identity.user
            failure.error = decision.detail?.text ?? ""
            failure.traceback = decision.detail?.traceback ?? []
            keep(failure)
        }
    }

    func note(_ failure: PluginFailure) {
        keep(
            .with {
                $0.requestID = failure.requestID
                $0.time = timeSince1970().wholeMilliseconds
                $0.plugin = failure.plugin.id
                $0.version = failure.plugin.version
                $0.hook = failure.hook
                $0.rpc = failure.hook
                $0.subject = failure.subject
                $0.error = failure.error
                $0.traceback = failure.traceback
            })
    }

    private func keep(_ failure: Moonraftpb_PluginFailure) {
        failures.withLock { failures in
            // A hook that fails in the same way every second must not displace the other errors.
            let repeated = failures.indices.suffix(failure.requestID.isEmpty ? Self.maxReported : 0).first {
                var earlier = failures[$0]
                earlier.time = failure.time
                return earlier == failure
            }
            if let repeated { failures.remove(at: repeated) }
            if failures.count == Self.maxCount { failures.removeFirst() }
            failures.append(failure)
        }
    }

    /// The newest ones, oldest first.
    ///
    /// - Parameter id: only those of this request; empty for all.
    package func latest(of id: String) -> [Moonraftpb_PluginFailure] {
        failures.withLock { Array($0.filter { id.isEmpty || $0.requestID == id }.suffix(Self.maxReported)) }
    }
}
