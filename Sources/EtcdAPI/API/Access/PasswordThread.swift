// Hashes and checks passwords off the event loops. bcrypt takes tens of milliseconds by design.

import CMoonraftSupport
import MoonraftBase
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads
import Synchronization

/// One thread for the passwords of the cluster's users.
package final class PasswordThread: Sendable {
    /// One client may queue many passwords, because a proxy may have many users behind it.
    private static let queueLimits = QueueLimits(maxJobs: 1024, maxJobsPerFlow: 256)

    private let worker = Worker(queue: WeightedQueue<PasswordJob<PasswordThread>>())
    private let cost: Int
    /// Compared with the passwords of unknown users, so the response time does not reveal which users exist.
    private let decoy = Mutex<String?>(nil)

    /// - Parameter cost: the cost of new hashes, from 4 to 31.
    init(cost: Int) {
        self.cost = cost
        worker.start(name: "passwords") { [self] in
            while let job = worker.next({ $0.nextRoundRobin() }) { job.run(with: self) }
        }
    }

    /// Hashes a password for a client. `done` gets an error if bcrypt cannot hash it or too many passwords wait. It runs
    /// on any thread.
    func hash(
        _ password: [UInt8], for client: ServerCall, _ done: @escaping @Sendable (Result<String, RPCStatus>) -> Void
    ) {
        add(for: client) { thread in
            done(Bcrypt.hash(password, cost: thread.cost).map { .success($0) } ?? .failure(.unusablePassword))
        } reject: {
            done(.failure(.tooManyRequests))
        }
    }

    /// Checks the password of a user. `done` gets an error if too many passwords wait. It runs on the loop of the call.
    package func check(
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
    package func check(
        _ password: [UInt8], against hash: String?, for client: ServerCall,
        _ done: @escaping @Sendable (Result<Bool, RPCStatus>) -> Void
    ) {
        add(for: client) { thread in
            let isCorrect = Bcrypt.isCorrect(password, hash ?? thread.decoyHash())
            done(.success(isCorrect && hash != nil))
        } reject: {
            done(.failure(.tooManyRequests))
        }
    }

    private func add(
        for client: ServerCall, work: @escaping @Sendable (PasswordThread) -> Void,
        reject: @escaping @Sendable () -> Void
    ) {
        let job = PasswordJob(for: client, work: work, reject: reject)
        let dropped = worker.withQueue { $0.offer(job, to: job.flow, within: Self.queueLimits) }
        dropped?.reject()
    }

    /// Call it after the connections have closed, because queued passwords get no response.
    func stop() { worker.stop() }

    private func decoyHash() -> String {
        decoy.withLock { decoy in
            let hash = decoy ?? Bcrypt.hash([], cost: cost) ?? ""
            decoy = hash
            return hash
        }
    }
}

/// The hashes of the passwords of the cluster's users. Each call takes tens of milliseconds.
package enum Bcrypt {
    /// bcrypt truncates longer passwords, so they are rejected, as in etcd.
    static let maxPasswordBytes = Int(MOONRAFT_BCRYPT_PASSWORD_BYTES)

    /// Nil if the password is too long, or has a zero byte.
    package static func hash(_ password: [UInt8], cost: Int) -> String? {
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

    package static func isCorrect(_ password: [UInt8], _ hash: String) -> Bool {
        moonraft_bcrypt_verify(password, password.count, hash) == 1
    }
}
