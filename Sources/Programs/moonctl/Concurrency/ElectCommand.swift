import ArgumentParser
import FoundationEssentials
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
        guard !listen, let proposal else { return try await session.observe(Data(name.bytes)) }
        Interruption.catchSignals()
        let lease = try await SessionLease(seconds: Self.ttl, session)
        var request = V3electionpb_CampaignRequest()
        request.name = Data(name.bytes)
        request.lease = lease.id
        request.value = Data(proposal.bytes)
        let won: V3electionpb_CampaignResponse
        do throws(CommandError) {
            won = try await WaitingCall(session: session, lease: lease).call(.campaign, request)
        } catch {
            try? await lease.revoke(session)
            throw error
        }
        try session.print(try await session.pair(won.leader.key, lostText: "the election was lost at once"))
        try await Interruption.wait(with: lease)
        // Revoking the lease deletes the leader's key.
        try await lease.revoke(session)
    }
}
