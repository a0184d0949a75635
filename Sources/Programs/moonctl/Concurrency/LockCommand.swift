import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftCommandKit
import MoonraftWire

/// `lock`: holds a named lock until a signal arrives, or while a program runs.
struct LockCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "lock", abstract: "Acquires a named lock.",
        discussion: """
            EXAMPLES:
              # Hold a lock until Ctrl-C
              moonctl lock backup
              # Only one machine runs this at a time
              moonctl lock backup -- /usr/local/bin/backup --all
            """)

    @Argument(help: "The name of the lock.") var name: RawArgument
    @Argument(
        help: "A program to run while the lock is held. If the lock is lost, it is stopped with all its children.")
    var program: [RawArgument] = []
    @Option(help: "Timeout for the session, in seconds. (default: 10)", transform: GoNumber.integer) var ttl: Int64 = 10
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: Etcdserverpb_RangeResponse.self)
        let words = program.map(\.bytes)
        let failure = try await QueuedLock.acquire(Key(bytes: Data(name.bytes)), ttl: ttl, session) { lock in
            if words.isEmpty {
                try await QueuedLock.hold(lock, session)
                return nil as ChildProcess.Failure?
            }
            // If the lock is lost, the program has half of the lease's remaining time to stop.
            return await WorkGuard.run(
                words, adding: ["ETCD_LOCK_KEY=\(lock.key)", "ETCD_LOCK_REV=\(lock.fencingToken)"],
                grace: lock.lease.ttl / 10)
        }
        if let failure {
            session.warn("Error: \(failure.reason)")
            Glibc.exit(failure.code)
        }
    }
}

/// What `lock` and `elect` have in common.
enum QueuedLock {
    /// Waits in a queue until this process is the first or a signal arrives, and then runs `body`.
    static func acquire<Output: Sendable>(
        _ name: Key, value: Value = "", ttl: Int64, _ session: Session,
        _ body: @escaping @Sendable (Lock) async throws -> Output
    ) async throws(CommandError) -> Output {
        try await session.authenticate()
        Interruption.catchSignals()
        var queue = WaitQueue(session.client, name: name, value: value)
        queue.rejoins = false
        let entered = OneShot<Void>()
        do {
            return try await supervise { [queue] in
                // As in etcdctl.
                try await queue.withFirstPlace(ttl: .seconds(ttl > 0 ? ttl : 60)) { lock in
                    entered.resolve(())
                    return try await body(lock)
                }
            } by: {
                try await Interruption.wait()
                if entered.value == nil { throw CancellationError() }
            }
        } catch MoonraftError.Code.leaseLost {
            throw CommandError(.error, "session expired")
        } catch {
            throw CommandError(error)
        }
    }

    /// Prints the key of the lock, and keeps the lock until a signal arrives.
    static func hold(_ lock: Lock, _ session: Session) async throws {
        let response: Etcdserverpb_RangeResponse = try await session.call(
            .range, Etcdserverpb_RangeRequest.with { $0.key = lock.key.bytes })
        if response.kvs.isEmpty { throw CommandError(.error, "session expired") }
        try session.print(response)
        try await Interruption.wait()
    }
}
