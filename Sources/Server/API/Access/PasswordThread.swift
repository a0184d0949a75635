// Hashes and checks passwords off the event loops. bcrypt takes tens of milliseconds by design.

import CMoonraftSupport
import MoonraftNode
import MoonraftRPC
import Synchronization

/// One thread for the passwords of the cluster's users.
final class PasswordThread: Sendable {
    /// bcrypt truncates longer passwords, so they are rejected, as in etcd.
    static let maxPasswordBytes = Int(MOONRAFT_BCRYPT_PASSWORD_BYTES)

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
            done(Self.hash(password, cost: thread.cost).map { .success($0) } ?? .failure(.unusablePassword))
        } drop: {
            done(.failure(.tooManyRequests))
        }
    }

    /// Checks a client's password. `done` gets an error if too many passwords wait. It runs on any thread.
    ///
    /// - Parameter hash: nil for a user who does not exist or has no password. The result is then always false.
    func check(
        _ password: [UInt8], against hash: String?, for client: ServerCall,
        _ done: @escaping @Sendable (Result<Bool, RPCStatus>) -> Void
    ) {
        add(for: client) { thread in
            let isCorrect = Self.isCorrect(password, hash ?? thread.decoyHash())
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
            let hash = decoy ?? Self.hash([], cost: cost) ?? ""
            decoy = hash
            return hash
        }
    }

    private static func hash(_ password: [UInt8], cost: Int) -> String? {
        if password.count > maxPasswordBytes { return nil }
        let salt = (0..<Int(MOONRAFT_BCRYPT_SALT_BYTES)).map { _ in UInt8.random(in: 0...255) }
        var hash = [CChar](repeating: 0, count: Int(MOONRAFT_BCRYPT_HASH_BYTES))
        guard moonraft_bcrypt_hash(password, password.count, Int32(cost), salt, &hash) == 0 else { return nil }
        return String(decoding: hash.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// Whether a string has the form of a bcrypt hash.
    static func isHash(_ text: String) -> Bool {
        text.utf8.count == Int(MOONRAFT_BCRYPT_HASH_BYTES) - 1
            && ["$2a$", "$2b$", "$2y$"].contains { text.hasPrefix($0) }
    }

    private static func isCorrect(_ password: [UInt8], _ hash: String) -> Bool {
        moonraft_bcrypt_verify(password, password.count, hash) == 1
    }
}
