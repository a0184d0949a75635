import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftWire

/// `elect`: campaigns in an election until a signal arrives, or observes the leader.
struct ElectCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "elect", abstract: "Observes and participates in leader election.",
        discussion: """
            EXAMPLES:
              # Become the leader, and lead until Ctrl-C
              moonctl elect scheduler node-1
              # Show each new leader
              moonctl elect --listen scheduler
            """)

    /// The TTL of etcdctl's sessions.
    private static let ttl: Int64 = 60

    @Argument(help: "The name of the election.") var name: RawArgument
    @Argument(help: "The value that this candidate publishes as the leader.") var proposal: RawArgument?
    @Flag(name: .shortAndLong, help: "Only observe the election.") var listen = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        if !listen, proposal == nil { throw .badArguments("no proposal argument but -l not set") }
        let session = try Session(self, printing: Etcdserverpb_RangeResponse.self)
        let election = Key(bytes: Data(name.bytes))
        guard !listen, let proposal else { return try await observe(election, session) }
        try await QueuedLock.acquire(election, value: Value(bytes: Data(proposal.bytes)), ttl: Self.ttl, session) {
            try await QueuedLock.hold($0, session)
        }
    }

    /// Prints each new leader.
    private func observe(_ election: Key, _ session: Session) async throws(CommandError) {
        try await session.perform { client in
            try await client.withLeaderUpdates(of: election) { leaders in
                for try await case let leader? in leaders {
                    try session.print(
                        Etcdserverpb_RangeResponse.with {
                            $0.header.revision = leader.modRevision.rawValue
                            $0.kvs = [leader.message]
                            $0.count = 1
                        })
                }
            }
        }
    }
}
