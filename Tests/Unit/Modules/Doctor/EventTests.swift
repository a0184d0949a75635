import MoonraftAdminWire
import MoonraftBase
import MoonraftMetrics
import MoonraftReplica
import Testing

@testable import MoonraftDoctor

@Suite struct EventTests {
    private let own = MemberName(id: 1, name: "m1")
    private let other = MemberName(id: 2, name: "m2")
    private var patient = Patient()
    private var log: AnnotationLog { patient.record.annotations }

    init() {
        patient.sample.facts.compactsAutomatically = true
        restart()
    }

    private mutating func restart(crash: String? = nil) {
        let (earlier, facts) = (log.all, patient.sample.facts)
        patient = Patient()
        patient.sample.facts = facts
        patient.run(seconds: 2)
        log.start(as: own.id, after: earlier, crash: crash, at: patient.seconds)
    }

    private func note(_ event: NodeLogEvent, times: Int = 1) {
        for _ in 0..<times { log.note(event, at: patient.seconds) }
    }

    @Test mutating func crashesAreCountedOverRestartsForAQuarterOfAnHour() {
        restart()
        #expect(patient.failing == [])
        for _ in 1...5 { restart(crash: "it was killed") }
        patient.run(seconds: 60)
        #expect(
            patient.record.findings.map(\.text) == [
                "The member has crashed 5 times in the last 15 minutes. The last time, it was killed."
            ])
        patient.run(seconds: 838)
        #expect(patient.record.findings.map(\.isOver) == [true])
        patient.run(seconds: 2)
        #expect(patient.failing == [])
    }

    @Test func theNextProcessTellsWhyTheLastOneHasEnded() {
        var saved = Moonraftpb_SavedEvents()
        #expect(saved.crash(seenBy: saved) == "it was killed, or ended without a message")
        // The victim may have been any process of the machine.
        #expect(
            saved.crash(seenBy: .with { $0.oomKills = 1 })
                == "it was killed, or ended without a message; the kernel has since killed some process for lack of "
                + "memory, and its log says which")
        #expect(saved.crash(seenBy: .with { $0.bootID = "new" }) == "its machine was restarted or replaced")
        saved.failure = "a sync failed"
        #expect(saved.crash(seenBy: .with { $0.bootID = "new" }) == "a sync failed")
        #expect(Moonraftpb_SavedEvents.with { $0.isShutDown = true }.crash(seenBy: .with { $0.bootID = "new" }) == nil)
    }

    @Test func aSavedEventWithAnImpossibleTimeIsDropped() {
        var damaged = log.all[0]
        damaged.time = .min
        log.start(as: own.id, after: [damaged], crash: nil, at: patient.seconds)
        #expect(log.all.map(\.time) == [patient.seconds, patient.seconds])
    }

    @Test func plannedHandoversAreNoFault() {
        for reason in [HandOverReason.stopping, .requested, .lowerPriority] {
            note(.leaderLost(own, term: 1, .handedOver(to: other, reason)), times: 5)
        }
        note(.leaderLost(other, term: 2, .silent(.milliseconds(1))), times: 5)
        #expect(patient.failing == [] && patient.record.notes == [])
    }

    @Test func oneLostLeadershipIsANoteAndTwoAreAFinding() {
        note(.leaderLost(own, term: 1, .noMajority(electionTimeout: .seconds(1))))
        #expect(patient.failing == [] && patient.record.notes[0].hasSuffix("it lost contact with the majority."))
        note(.leaderLost(own, term: 3, .handedOver(to: other, .logStalled)))
        #expect(patient.failing == ["leader-changes"] && patient.record.notes == [])
    }

    @Test func learningOfALeaderIsNoElection() {
        for term: UInt64 in [4, 4, 5] { note(.leaderElected(other, term: term, previous: nil, withoutLeader: .zero)) }
        #expect(log.all.map(\.text) == ["The member started.", "m2 became the leader of term 5."])
    }

    @Test func pausesCountOnlyAfterTheStart() {
        note(.stoodStill(.seconds(3)), times: 2)
        #expect(patient.failing == [])
        note(.leaderElected(other, term: 1, previous: nil, withoutLeader: .zero))
        note(.stoodStill(.seconds(3)), times: 2)
        #expect(patient.failing == ["member-paused"])
    }

    @Test mutating func aMomentWithoutALeaderIsNoFinding() {
        patient.gauges["etcd_server_has_leader"] = 0
        patient.run(seconds: 2)
        #expect(patient.failing == [])
        patient.run(seconds: 4)
        #expect(patient.failing == ["no-leader"])
    }

    @Test(.needs(check: "backups-fail")) mutating func missingCompactionAndBackupsAreNotes() {
        patient.sample.facts.compactsAutomatically = false
        patient.run(seconds: 2)
        #expect(
            Moonraftpb_DiagnoseResponse(reports: ["m1", "m2"].map(patient.report), table: testedTable).notes.count == 2)
        patient.gauges["etcd_debugging_mvcc_compact_revision"] = 7
        patient.gauges["moonraft_backup_interval_seconds"] = 3600
        patient.run(seconds: 2)
        #expect(Moonraftpb_DiagnoseResponse(reports: ["m1", "m2"].map(patient.report), table: testedTable).notes == [])
    }
}
