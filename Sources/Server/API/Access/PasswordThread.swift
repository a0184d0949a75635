// Hashes and checks passwords off the event loops. bcrypt takes tens of milliseconds by design.

import MoonraftBase
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads
import Synchronization

/// One thread for the passwords of the cluster's users.
final class PasswordThread: Sendable {

    /// Limits for queued passwords, in total and per client. A proxy may have many users behind it.
    private static let maxWaiting = 1024
    private static let maxWaitingOfOne = 256

    private typealias Job = @Sendable (PasswordThread) -> Void

    private enum Signal { case job, stop }

    private let jobs = LoginQueue<Job>(limit: maxWaiting, limitForEach: maxWaitingOfOne)
    /// Wakes the thread.
    private let signals = Mailbox<Signal>(capacity: maxWaiting)
    private let isStopping = Atomic<Bool>(false)
    private let thread = Mutex<OwnedThread?>(nil)
    private let cost: Int
    /// Compared with the passwords of unknown users, so the response time does not reveal which users exist.
    private let decoy = Mutex<String?>(nil)

    /// - Parameter cost: the cost of new hashes, from 4 to 31.
    init(cost: Int) {
        self.cost = cost
        let handle = OwnedThread(name: "passwords") { [self] in run() }
        thread.withLock { $0 = handle }
    }

    /// Hashes a password for a client. `done` gets an error if bcrypt cannot hash it or too many passwords wait. It runs
    /// on any thread.
    func hash(
        _ password: [UInt8], for client: ServerCall, _ done: @escaping @Sendable (Result<String, RPCStatus>) -> Void
    ) {
        add(for: client) { thread in
            done(Bcrypt.hash(password, cost: thread.cost).map { .success($0) } ?? .failure(.unusablePassword))
        } drop: {
            done(.failure(.tooManyRequests))
        }
    }

    /// Checks the password of a user. `done` gets an error if too many passwords wait. It runs on the loop of the call.
    func check(
        _ password: String, of name: AuthName, in auth: AuthState, for call: ServerCall,
        _ done: @escaping (Result<Bool, RPCStatus>) -> Void
    ) {
        let hash = auth.users[name].flatMap { $0.hasPassword ? $0.passwordHash : nil }
        let loop = call.loop
        let back = LoopContinuation(on: loop, done)
        check(Array(password.utf8.prefix(Bcrypt.maxPasswordBytes)), against: hash, for: call) { result in
            loop.eventLoop.execute { loop.batch { back.body(result) } }
        }
    }

    /// The same for a hash. `done` runs on any thread.
    ///
    /// - Parameter hash: nil for a user who does not exist or has no password. The result is then always false.
    func check(
        _ password: [UInt8], against hash: String?, for client: ServerCall,
        _ done: @escaping @Sendable (Result<Bool, RPCStatus>) -> Void
    ) {
        add(for: client) { thread in
            let isCorrect = Bcrypt.isCorrect(password, hash ?? thread.decoyHash())
            done(.success(isCorrect && hash != nil))
        } drop: {
            done(.failure(.tooManyRequests))
        }
    }

    private func add(
        for client: ServerCall, work: @escaping Job,
        drop: @escaping @Sendable () -> Void
    ) {
        if jobs.add(work, for: client, drop: drop) { signals.post(.job) }
    }

    func stop() {
        // The calls of the remaining queued passwords have already ended.
        isStopping.store(true, ordering: .relaxed)
        signals.post(.stop)
        thread.withLock { $0 }?.join()
    }

    private func run() {
        var signals: [Signal] = []
        while !isStopping.load(ordering: .relaxed) {
            signals.removeAll(keepingCapacity: true)
            self.signals.take(into: &signals, deadline: .distantFuture)
            while !isStopping.load(ordering: .relaxed), let job = jobs.next() { job(self) }
        }
    }

    private func decoyHash() -> String {
        decoy.withLock { decoy in
            let hash = decoy ?? Bcrypt.hash([], cost: cost) ?? ""
            decoy = hash
            return hash
        }
    }
}
