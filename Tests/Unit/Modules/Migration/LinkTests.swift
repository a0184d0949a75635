import MoonraftMigrationMessages
import Testing

@testable import MoonraftMigration

struct LinkTests {
    private let stored = Moonraftpb_LinkState.with {
        $0.run = 1
        $0.direction = .toEtcd
        $0.moonraftRevision = 20
        $0.etcdRevision = 17
        $0.lagSeconds = 0.5
        $0.time = 100
    }

    private func isStored(at now: Int64, takesOver: Bool = false, _ change: (inout Moonraftpb_LinkState) -> Void)
        -> Bool
    {
        var request = Moonraftpb_LinkRequest()
        request.state = stored
        request.takesOver = takesOver
        change(&request.state)
        return stored.successor(request, now: now)?.time == now
    }

    @Test func newsIsStoredAtOnceAndFiguresEveryFewSeconds() {
        #expect(!isStored(at: 104) { $0.etcdRevision += 1 })
        #expect(isStored(at: 105) { $0.etcdRevision += 1 })
        #expect(isStored(at: 100) { $0.problem = "etcd is down" })
        #expect(isStored(at: 99) { _ in }, "a clock that was set back must not silence the link")
    }

    @Test func anotherRunMustTakeOver() {
        #expect(!isStored(at: 200) { $0.run = 2 })
        #expect(isStored(at: 100, takesOver: true) { $0.run = 2 })
    }

    @Test func aLateHeartbeatDoesNotReviveALinkThatHasEnded() {
        var ended = stored
        ended.direction = .none
        #expect(ended.successor(.with { $0.state = stored }, now: 200) == nil)
    }

    @Test func theLagGrowsOnlyWhenTheLinkIsDead() {
        #expect(stored.lag(revision: 50, now: 115) == (3, 0.5))
        #expect(stored.lag(revision: 50, now: 160) == (33, 60.5))
        #expect(Moonraftpb_LinkState().lag(revision: 50, now: 160) == (0, 0))
    }
}
