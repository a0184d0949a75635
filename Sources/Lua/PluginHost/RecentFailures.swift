import DequeModule
import MoonraftAdminWire
import MoonraftBase
import MoonraftPluginRuntime
import MoonraftThreads
import Synchronization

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
