import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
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
