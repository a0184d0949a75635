import FoundationEssentials
import Wire

/// `elect`: takes part in an election until a signal arrives, or shows who wins.
enum ElectCommand {
    static let command = Command(
        name: "elect", usage: "elect <election-name> [proposal]",
        summary: "Observes and participates in leader election",
        flags: [.bool("listen", short: "l", "observation mode")],
        run: run)

    /// etcdctl's sessions last so long without a sign of life.
    private static let ttl: Int64 = 60

    @Sendable private static func run(_ invocation: Invocation) async throws(CommandError) {
        let words = invocation.arguments
        guard let name = words.first, words.count <= 2 else {
            throw .badArguments("elect takes one election name argument and an optional proposal argument")
        }
        let isListening = invocation.bool("listen")
        if !isListening, words.count != 2 { throw .badArguments("no proposal argument but -l not set") }
        let session = try Session(invocation, printing: Etcdserverpb_RangeResponse.self)
        if isListening { return try await session.observe(Data(name)) }
        Interruption.catchSignals()
        let lease = try await SessionLease(seconds: ttl, session)
        var request = V3electionpb_CampaignRequest()
        request.name = Data(name)
        request.lease = lease.id
        request.value = Data(words[1])
        let won: V3electionpb_CampaignResponse
        do throws(CommandError) {
            won = try await WaitingCall(session: session, lease: lease).answer(.campaign, request)
        } catch {
            try? await lease.revoke(session)
            throw error
        }
        try session.print(try await session.pair(won.leader.key, lostText: "the election was lost at once"))
        try await Interruption.wait(with: lease)
        // The lease takes the leader's key along.
        try await lease.revoke(session)
    }
}
