// Checks passwords on a separate thread, because bcrypt is slow by design.

import Node
import Plugins
import Synchronization

/// A thread with its own Lua VMs for `authn` hooks that check passwords.
final class CredentialWorker: Sendable {
    private enum Job: Sendable {
        case authenticate(AuthnRequest, @Sendable (AuthnOutcome) -> Void)
        case replace(PluginSet)
        case retire(Handover<HookChain>)
        case stop
    }

    /// Waiting logins. Further ones are refused, so a flood of logins can queue only a limited amount of work.
    private let jobs = Mailbox<Job>(capacity: 256)
    private let thread = Mutex<OwnedThread?>(nil)

    /// Starts the thread. Its hooks read the store of `node`, so callers of ``authenticate(_:_:)`` must wait for a read
    /// point first.
    func start(_ set: PluginSet, _ node: Node, _ times: WriteTimes) throws {
        // The thread is the only user from here on.
        let box = Handover(PolicyStoreView(store: node.store, reader: try node.makeReader(), written: times.written))
        let handle = OwnedThread(name: "credentials") { [self] in run(set, box.value) }
        thread.withLock { $0 = handle }
    }

    /// Calls `done` on the worker's thread. Returns false if too many logins wait.
    func authenticate(
        _ request: AuthnRequest, _ done: @escaping @Sendable (AuthnOutcome) -> Void
    ) -> Bool {
        jobs.offer(.authenticate(request, done))
    }

    func replace(_ set: PluginSet) { jobs.post(.replace(set)) }

    /// Runs the `shutdown` hooks of an event loop's old VMs, because they may be slow, too.
    func retire(_ chain: HookChain) { jobs.post(.retire(Handover(chain))) }

    func stop() {
        jobs.post(.stop)
        thread.withLock { $0 }?.join()
    }

    private func run(_ set: PluginSet, _ view: PolicyStoreView) {
        var plugins = HookChain(set, role: .worker, storeView: view)
        var batch: [Job] = []
        while true {
            batch.removeAll(keepingCapacity: true)
            jobs.take(into: &batch, deadline: monotonicNanoseconds() &+ 1_000_000_000)
            for job in batch {
                switch job {
                case .authenticate(let request, let done):
                    plugins.beginRequest()
                    done(plugins.authenticate(request))
                case .replace(let set):
                    plugins.shutdown()
                    plugins = HookChain(set, role: .worker, storeView: view)
                case .retire(let chain): chain.value.shutdown()
                case .stop:
                    plugins.shutdown()
                    return
                }
            }
        }
    }
}
