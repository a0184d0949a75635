import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct LeaseScheduleTests {
    private var leases = LeaseSchedule(tickInterval: .milliseconds(100), now: .second(1))

    @Test mutating func leasesThatExpireSoonShareATurn() {
        leases.wake(at: LeaseTime(milliseconds: 1049), now: .second(1))
        #expect(leases.nextWake == .second(1.05))
        leases.wake(at: LeaseTime(milliseconds: 1051), now: .second(1))
        #expect(leases.nextWake == .second(1.051))
        leases.wake(at: nil, now: .second(1))
        #expect(leases.nextWake == .distantFuture)
    }

    @Test mutating func aPauseOfTheProcessPostponesTheTurn() {
        #expect(leases.time(at: .second(11.35)).milliseconds == 1350)
        leases.wake(at: LeaseTime(milliseconds: 2000), now: .second(11.35))
        #expect(leases.nextWake == .second(12))
    }

    @Test mutating func withoutScriptsALeaseIsRevokedDirectly() throws {
        let machine = try Cluster.led(1).replica(1).machine
        let expiry = leases.planExpiry(of: [7], areContested: false, in: machine, now: .second(1))
        #expect(expiry.entries == [Command.leaseRevoke(id: 7, origin: .core)])
        #expect(expiry.scripted.isEmpty)
    }

    @Test mutating func onlyAContestedRevocationIsPlannedAgain() {
        leases.revocationFailed(of: 1, with: .conflict)
        leases.revocationFailed(of: 2, with: .leaseNotFound)
        leases.revocationFailed(of: 3, with: .pluginsChanged)
        #expect(leases.takeContested() == [1, 3])
        #expect(!leases.hasContested)
    }
}
