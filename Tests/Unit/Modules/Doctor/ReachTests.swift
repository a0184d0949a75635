import Foundation
import MoonraftAdminWire
import Testing

@testable import MoonraftDoctor

@Suite struct ReachTests {
    private var trio = Trio()

    @Test mutating func aBrokenLinkIsOneFindingWithItsDirection() {
        trio.cut(3, to: 2)
        #expect(trio.texts == ["m3 cannot reach m2 (refused), although m2 reaches m3."])
        trio.cut(2, to: 3)
        #expect(trio.texts == ["m2 and m3 cannot reach each other, although both run (refused)."])
    }

    @Test func aReportThatTheCallerPassesOnNamesNoKey() {
        let report = Moonraftpb_DiagnosisReport.with {
            $0.findings = [.with { $0.key = Data("secret".utf8) }, .with { $0.detail = "secret" }]
            $0.observations.watchers = [.with { $0.key = Data("secret".utf8) }]
        }
        let response = Moonraftpb_DiagnoseResponse(own: report)
        #expect(response.ownReport.findings.count == 2 && !response.textFormatString().contains("secret"))
    }

    @Test mutating func aLinkGetsAMomentAfterALossAndAfterAStart() {
        trio.cut(2, to: 3, seconds: 4)
        #expect(trio.checks == [])
        trio.cut(2, to: 3, seconds: 5)
        #expect(trio.checks == ["link-broken"])
        trio[3].uptimeSeconds = 4
        #expect(trio.checks == [])
    }

    @Test mutating func aMemberWithoutAReportIsDownUnlessAnotherOneReachesIt() {
        trio.loseReport(of: 3)
        #expect(trio.checks == ["member-down"], "it has just frozen")
        trio.cut(2, to: 3)
        #expect(trio.texts == ["m2 cannot reach m3 (refused), although both run."])
        trio.cut(1, to: 3)
        #expect(trio.texts == ["The member does not respond (refused)."])
    }

    @Test mutating func aRunningMemberWithoutAReportIsSilentUnlessNobodyReachesIt() {
        trio.loseReport(of: 3)
        trio[3].responds = true
        #expect(trio.checks == ["member-silent"])
        trio.cut(1, to: 3)
        trio.cut(2, to: 3)
        #expect(trio.checks == ["link-broken"])
        #expect(trio.diagnosis.findings.flatMap(\.effects).isEmpty)
    }

    @Test mutating func aLinkIsUnstableUnlessRestartsExplainItsLosses() {
        trio[1, to: 2].lossSeconds = [301, 20, 10]
        #expect(trio.checks == [])
        trio[1, to: 2].lossSeconds = [299, 20, 10]
        #expect(trio.checks == ["link-broken"])
        trio[2].uptimeSeconds = 298
        #expect(trio.checks == [])
    }

    @Test mutating func aShutdownBecomesAFindingAfterAMinute() {
        trio.loseReport(of: 3)
        for source in [1, 2] { trio.cut(source, to: 3) }
        trio[2, to: 3].shutdownSeconds = 59
        #expect(trio.checks == [] && trio.diagnosis.notes[0].hasPrefix("m3 was shut down on purpose."))
        trio[2, to: 3].shutdownSeconds = 60
        #expect(
            trio.texts == ["The member does not respond (refused). It was shut down 60 s ago, and has not come back."])
    }

    @Test mutating func shutdownsDoNotExcuseALostQuorum() {
        trio[1].state.leader = 0
        for target in [2, 3] {
            trio.loseReport(of: target)
            trio.cut(1, to: target, seconds: 1)
            trio[1, to: target].shutdownSeconds = 1
        }
        #expect(trio.checks == ["no-quorum"])
    }

    @Test mutating func aClientURLFailsOnlyIfAnotherOneWorksAndItsMemberHasStarted() {
        for member in 1...3 { trio[member].clientProblem = "refused" }
        #expect(
            trio.checks == [] && trio.diagnosis.notes.contains("No advertised client URL works from here (refused)."))
        trio[1].clientProblem = ""
        trio[2].uptimeSeconds = 14
        #expect(trio.checks == ["client-url-fails"] && trio.diagnosis.findings[0].members == ["m3"])
    }

    @Test mutating func theMemberThatAllBrokenLinksShareIsTheSuspect() {
        trio.cut(1, to: 3)
        #expect(trio.diagnosis.findings[0].advice.contains("certificate of both."))
        trio.cut(2, to: 3)
        #expect(trio.checks == ["link-broken"] && trio.diagnosis.findings[0].advice.contains("certificate of m3."))
        trio.cut(1, to: 2)
        #expect(trio.diagnosis.findings[0].advice.contains("certificate of both."))
    }

    @Test mutating func aMemberInACrashLoopNeedsNoFurtherStart() {
        trio.loseReport(of: 3)
        for source in [1, 2] { trio.cut(source, to: 3) }
        #expect(trio.diagnosis.findings[0].advice.contains("start it again"))
        trio[1, to: 3].lossSeconds = [50, 40, 30]
        #expect(trio.diagnosis.findings[0].advice.hasPrefix("Read the end of its log."))
    }
}
