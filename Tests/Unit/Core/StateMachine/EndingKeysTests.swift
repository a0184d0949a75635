// Property: a lease ends with exactly the keys that scripts have seen, or the state records that they have missed them.

import MoonraftKVCodec
import MoonraftMVCC
import Testing

@testable import MoonraftStateMachine

@Suite struct EndingKeysTests {
    private let machine = Machine()
    private let followed = [KeySubscription(plugin: "p", intervals: [KeyInterval(prefix: bytes("u/"))])]

    init() {
        machine.state.promote(now: machine.now, extendMilliseconds: 0)
        machine.grant(7, ttl: 2)
    }

    private func plan(at milliseconds: Int64) -> ExpiryPlan? {
        machine.clock = milliseconds
        _ = machine.state.expiredLeases(now: machine.now, max: 10)
        return machine.state.planExpiry(of: 7, followed, isContested: false, now: machine.now)
    }

    private func entry(_ plan: ExpiryPlan?) throws -> [UInt8] {
        var proposed: [UInt8]?
        if case .propose(let entry) = plan { proposed = entry }
        return try #require(proposed)
    }

    enum Race: CaseIterable { case none, otherKey, attached, rewritten, detached, exchanged }

    @Test(arguments: Race.allCases) func aRevocationConflictsWithAnyChangeOfItsKeys(race: Race) {
        machine.put("u/a", "1", lease: 7)
        let seen = TrackedRead([0], [0], .leased(7, keys: 1, since: machine.store.currentRevision))
        if race == .otherKey { machine.put("u/b", "1") }
        if race == .attached || race == .exchanged { machine.put("u/b", "1", lease: 7) }
        if race == .rewritten { machine.put("u/a", "2", lease: 7) }
        if race == .detached || race == .exchanged { machine.put("u/a", "1") }
        let result = machine.apply(Command.leaseRevoke(id: 7)) { $0.reads = [seen] }
        #expect(result.error == (race == .none || race == .otherKey ? nil : .conflict))
    }

    @Test func aLeaseWithoutSubscribersExpiresWithoutScripts() throws {
        machine.put("other", "1", lease: 7)
        #expect(plan(at: 1000) == nil)
        #expect(machine.apply(try entry(plan(at: 3000))).error == nil)
        #expect(try machine.pairs() == "[]" && machine.state.timers.missed.isEmpty)
    }

    @Test func aSubscribedKeyThatComesAfterThePlanStopsTheExpiry() throws {
        let revocation = try entry(plan(at: 3000))
        machine.put("u/late", "1", lease: 7)
        #expect(machine.apply(revocation).error == .conflict && machine.keys(ofLease: 7) == ["u/late"])
    }

    @Test func scriptsGetFiveSecondsAndTheirMissIsRecorded() throws {
        machine.put("u/a", "1", lease: 7)
        let deadline = 2000 + machine.state.configuration.leaseGraceMilliseconds + 5000
        #expect(plan(at: 3000) == .runScripts(["p"], milliseconds: deadline - 3000))
        let revision = machine.apply(try entry(plan(at: deadline))).revision
        let missed = try machine.restarted().state.timers.missed["p"]
        #expect(missed?.count == 1 && missed?.recent == [MissedEnds.End(revision: revision, lease: 7, keys: 1)])
    }

    @Test func aRepairCoversOnlyTheMissesBeforeItsRun() {
        var table = TimerTable()
        for revision in [5, 9] as [Int64] { table.note(.init(revision: revision, lease: 1, keys: 1), missedBy: "p") }
        for (sequence, revision, left) in [(UInt64(1), Int64(8), [Int64(9)] as [Int64]?), (2, 9, nil)] {
            var state = TimerState()
            state.sequence = sequence
            state.job = JobState()
            state.job?.revision = revision
            table.take(TimerStep(timer: "p/job", state: state, kind: .repair))
            #expect(table.missed["p"]?.recent.map(\.revision) == left)
        }
    }

    @Test func onlyTheLatestMissesAreListed() {
        var missed = MissedEnds()
        for revision in 1...10_050 as ClosedRange<Int64> { missed.add(.init(revision: revision, lease: 1, keys: 1)) }
        #expect(missed.count == 10_050 && missed.recent.first?.revision == 51 && missed.recent.count == 10_000)
    }
}
