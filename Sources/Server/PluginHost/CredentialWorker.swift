// Checks passwords on a separate thread, because bcrypt is slow by design.

import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftThreads
import Synchronization

/// A thread with its own Lua VMs for `authn` hooks that check passwords.
package final class CredentialWorker: Sendable {
    private enum Job: Sendable {
        /// A login has entered `logins`.
        case login
        case replace(PluginSet)
        case retire(Handover<HookChain>)
        case stop
    }

    /// Waiting logins. Further ones are rejected, so a flood of logins can queue only a limited amount of work.
    private let logins = LoginQueue<(AuthnRequest, @Sendable (AuthnOutcome) -> Void)>(limit: 256, limitForEach: 256)
    private let jobs = Mailbox<Job>(capacity: 256)
    private let thread = Mutex<OwnedThread?>(nil)

    /// Starts the thread. Its hooks read the store of `node`, so callers of ``authenticate(_:for:_:drop:)`` must wait
    /// for a read index first.
    package func start(_ set: PluginSet, _ node: Node, _ times: WriteTimes) throws {
        // The thread is the only user from here on.
        let box = Handover(
            PolicyStoreView(store: node.store, reader: try node.makeReader(), written: times.written))
        let handle = OwnedThread(name: "credentials") { [self] in run(set, box.value) }
        thread.withLock { $0 = handle }
    }

    /// Calls `done` on the worker's thread, or `drop` on any thread if too many logins wait.
    package func authenticate(
        _ request: AuthnRequest, for call: ServerCall, _ done: @escaping @Sendable (AuthnOutcome) -> Void,
        drop: @escaping @Sendable () -> Void
    ) {
        if logins.add((request, done), for: call, drop: drop) { jobs.post(.login) }
    }

    func replace(_ set: PluginSet) { jobs.post(.replace(set)) }

    /// Runs the `shutdown` hooks of an event loop's old VMs, because they may be slow, too.
    func retire(_ chain: HookChain) { jobs.post(.retire(Handover(chain))) }

    package func stop() {
        jobs.post(.stop)
        thread.withLock { $0 }?.join()
    }

    private func run(_ set: PluginSet, _ view: PolicyStoreView) {
        var plugins = HookChain(set, role: .worker, storeView: view)
        var batch: [Job] = []
        while true {
            batch.removeAll(keepingCapacity: true)
            // The login comes first, so it is checked by plugins that are at least as new as it is.
            let login = logins.next()
            jobs.take(into: &batch, deadline: Instant.now + (login == nil ? .seconds(1) : .zero))
            for job in batch {
                switch job {
                case .login: break
                case .replace(let set):
                    plugins.shutdown()
                    plugins = HookChain(set, role: .worker, storeView: view)
                case .retire(let chain): chain.value.shutdown()
                case .stop:
                    plugins.shutdown()
                    return
                }
            }
            if let (request, done) = login {
                plugins.beginRequest()
                done(plugins.authenticate(request))
            }
        }
    }
}
