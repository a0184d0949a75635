// The leader ends an activation of plugins when all members have responded, are away, or have had their time.
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct ActivationTimerTests {
    /// Three members that check set 1, of which `agreeing` have responded. They have five seconds.
    private func activating(agreeing: [MemberID]) throws -> Cluster {
        let cluster = try Cluster.led { $0.replica.activationTimeout = .seconds(5) }
        try cluster.introduceAll()
        try cluster.pass(ticks: 1)
        cluster.logEvents = [:]
        let digest = "sha256:" + String(repeating: "a", count: 64)
        let package = PluginPackageRecord(name: "limit", version: "1", digest: digest)
        let commands = [
            Command.pluginChunk([1, 2], 0, of: 1, digest: digest),
            Command.pluginSet(PluginSetRecord(bindings: "x", packages: [package], created: 5), base: nil),
            Command.pluginActivate(.set(1)),
        ]
        for command in commands { #expect(try cluster.propose(command, by: 1, requester: "c").wasApplied) }
        for id in agreeing { #expect(try cluster.propose(Command.pluginVote(1, by: id), by: id).wasApplied) }
        return cluster
    }

    /// The leader begins to count at the first of these ticks.
    private func ticksToTheEnd(_ cluster: Cluster) throws -> Int? {
        try cluster.ticks { try cluster.replica(1).machine.plugins.pending == nil }
    }

    @Test func aSetOnWhichAllAgreeIsInForceAtTheNextTick() throws {
        let cluster = try activating(agreeing: [1, 2, 3])
        #expect(try ticksToTheEnd(cluster) == 1)
        let plugins = try cluster.replica(1).machine.plugins
        let outcome = try #require(plugins.outcomes.last)
        #expect(plugins.active == 1 && outcome.reason.isEmpty)
        let decided = NodeLogEvent.pluginsDecided(outcome, MemberName(id: 0, name: ""))
        #expect(cluster.logEvents[1] == [.pluginsProposed(set: 1, by: .client("c")), decided])
        #expect(cluster.logEvents[2] == [.pluginsProposed(set: 1, by: .remoteClient), decided])
    }

    @Test func aMemberThatIsDownHoldsItUpForTwoElectionTimeouts() throws {
        let cluster = try activating(agreeing: [1, 2])
        cluster.crash(3)
        try cluster.give(.unreachable(3), to: 1)
        #expect(try ticksToTheEnd(cluster) == 21)
        #expect(try cluster.replica(2).machine.plugins.active == 1)
    }

    @Test func aMemberIsAwayAfterTwoElectionTimeoutsOfSilence() throws {
        let cluster = try activating(agreeing: [1, 2])
        try cluster.pass(ticks: 10)
        cluster.crash(3)
        #expect(try ticksToTheEnd(cluster) == 20)
        #expect(try cluster.replica(2).machine.plugins.active == 1)
    }

    @Test(arguments: [1, 3] as [MemberID]) func aRunningMemberThatNeverRespondsMakesItFail(silent: MemberID) throws {
        let cluster = try activating(agreeing: [1, 2, 3].filter { $0 != silent })
        #expect(try ticksToTheEnd(cluster) == 51)
        let plugins = try cluster.replica(2).machine.plugins
        let outcome = try #require(plugins.outcomes.last)
        #expect(plugins.active == 0 && outcome.member == silent && outcome.reason == "no response within 5 seconds")
        #expect(cluster.logEvents[2]?.last == .pluginsDecided(outcome, MemberName(id: silent, name: "m\(silent)")))
    }

    @Test func theMemberThatIsBlamedIsNotTheOneThatIsAway() throws {
        let cluster = try activating(agreeing: [1])
        cluster.crash(2)
        #expect(try ticksToTheEnd(cluster) == 51)
        #expect(try cluster.replica(1).machine.plugins.outcomes.last?.member == 3)
    }

    @Test func theNextActivationHasItsOwnTime() throws {
        let cluster = try activating(agreeing: [1])
        try cluster.pass(ticks: 30)
        try cluster.propose(Command.pluginVote(1, by: 2, rejection: "no"), by: 2)
        try cluster.propose(Command.pluginActivate(.set(1)), by: 1)
        #expect(try ticksToTheEnd(cluster) == 51)
    }

    @Test func anEndThatIsNotAppliedIsProposedOncePerElectionTimeout() throws {
        let cluster = try activating(agreeing: [1, 2, 3])
        cluster.loseAppends()
        let replica = try cluster.replica(1)
        let last = replica.lastIndex
        #expect(try cluster.ticks { replica.lastIndex == last + 2 } == 11)
    }

}
