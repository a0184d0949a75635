// The member deletes keys by itself when a lease expires and when a lock call gives up. Scripts that write must see these
// deletes, but can neither forbid them nor hold them up for long.

import MoonraftBase
import MoonraftPluginRuntime
import MoonraftReplica
import MoonraftStateMachine
import NIOCore

/// One such delete, on its way through the scripts. Confined to its event loop.
final class ForcedDelete {
    private let path: RequestPath
    private let method: Method
    private let kind: Command.Kind
    private let message: [UInt8]
    /// The ids of the plugins that follow its keys.
    private let subscribers: [String]
    private let deadline: NIODeadline
    /// Nil once the scripts have succeeded or were given up.
    private var timer: Scheduled<Void>?
    private var done: ((RPCStatus?) -> Void)?

    /// - Parameter message: the request of a revocation, or a transaction that may be applied twice.
    init(_ kind: Command.Kind, _ message: [UInt8], subscribers: [String], deadline: NIODeadline, _ path: RequestPath) {
        self.path = path
        self.kind = kind
        self.message = message
        self.subscribers = subscribers
        self.deadline = deadline
        method = kind == .leaseRevoke ? .leaseRevoke : .txn
    }

    /// - Parameter done: called once: with nil if the keys are gone, otherwise with the reason.
    func run(then done: @escaping (RPCStatus?) -> Void) {
        self.done = done
        let loop = path.context.loop
        timer = loop.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) { [self] in
            loop.batch { giveUpScripts(.scriptsTooSlow) }
        }
        guard path.context.status.serving == .yes else { return giveUpScripts(RPCStatus(NodeError.stopped)) }
        admit()
    }

    private func admit() {
        let client = OriginalClient(.withoutClient(method.id, on: path.context.loop), as: .member)
        client.call.requestClass = .critical
        var request = Request(client.call, path)
        // No client waits for a write that was acknowledged before, and apply checks what the scripts read.
        request.hasReadIndex = true
        let admission = Admission(request, method, AdmissionCheck.ownHooks, for: client)
        admission.isForced = true
        admission.attempts = Attempts(until: deadline)
        message.withUnsafeBytes { bytes in
            admission.run(bytes) { [self] request, rejection, _ in
                if let status = rejection ?? (timer == nil ? .scriptsTooSlow : nil) {
                    request.conclude(status)
                    return giveUpScripts(status)
                }
                request.propose(kind, message, origin: .core) { [self] in
                    guard case .failure(let status) = $0 else { return finish(nil) }
                    status.reason == .pluginsChanged && timer != nil ? admit() : giveUpScripts(status)
                }
            }
        }
    }

    /// Deletes the keys without scripts. If an entry with their writes comes first after all, this one finds nothing to do.
    private func giveUpScripts(_ reason: RPCStatus) {
        guard let timer = timer.take() else { return }
        timer.cancel()
        deleteAlone { [self] failure in
            if failure == nil, let plugin = subscribers.first.flatMap({ path.gate?.plugins.set[$0] }) {
                // Meaning: Keys were deleted without the plugin's writes. See the
                // [runbook](runbook.md#a-plugin-has-missed-keys).
                plugin.logBounded(.warning, "keys end without scripts", [("reason", reason.message)])
                plugin.missedEnd(reason.message)
            }
            finish(failure)
        }
    }

    private func deleteAlone(then done: @escaping (RPCStatus?) -> Void) {
        let command = Command.encode(kind: kind, origin: .core, body: message)
        let activation = path.context.status.replicated.plugins.withLock { $0.activation }
        path.propose(Command.missing(command, by: subscribers, under: activation), then: done)
    }

    private func finish(_ failure: RPCStatus?) {
        timer.take()?.cancel()
        done.take()?(failure)
    }
}
