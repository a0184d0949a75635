import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftRPC
import Testing

@testable import MoonraftDoctor

@Suite struct OutcomeTests {
    private static let rejected = Outcome.Cause.failed(.invalidArgument, .policy, plugin: "gatekeeper")
    private var patient = Patient()

    /// The user shop sends 100 puts a second, of which so many have this outcome.
    private mutating func run(
        seconds: Int, _ rate: Double = 0, _ cause: Outcome.Cause = rejected, taking time: Double = 0,
        in step: String = "replication"
    ) {
        var outcome = Outcome(cause, client: "user:shop", method: "Put", count: 2 * rate)
        outcome.address = "192.0.2.1"
        outcome.message = cause == .slow ? "" : "/secret is unknown"
        outcome.seconds = 2 * rate * time
        outcome.steps[step] = outcome.seconds
        patient.serve(["shop": 100])
        patient.sample.outcomes = rate > 0 ? [outcome] : []
        patient.run(seconds: seconds) { $0.puts += 200 }
    }

    @Test mutating func aPolicyThatRejectsEveryWriteIsNamedWithItsUserAndTheChangeBeforeIt() {
        run(seconds: 120, 1)
        patient.record.annotations.notePluginReload(at: patient.seconds)
        run(seconds: 6, 100)
        let text = """
            The plugin gatekeeper rejects 100 % of the calls of the user shop at 192.0.2.1 (Put). It began 6 s ago; a member \
            counted 600 in 6 s. Just before: The member reloaded its plugins (6 s ago).
            """
        #expect(patient.record.findings.map(\.text) == [text])
        run(seconds: 62)
        #expect(patient.failing.isEmpty)
    }

    @Test(arguments: [(5.0, false), (40, false), (90, true)])
    mutating func aSteadyShareOfRejectionsIsNormalUnlessItIsMostOfTheCalls(percent: Double, isFound: Bool) {
        for _ in 0..<10 {
            run(seconds: 10, percent)
            #expect(patient.failing == (isFound ? ["requests-fail"] : []))
        }
    }

    @Test(arguments: [(10.0, false), (30, true)])
    mutating func aRiseStaysAFindingAlthoughItOutlastsTheGoodTime(percent: Double, isFound: Bool) {
        run(seconds: 10)
        run(seconds: 200, percent)
        #expect(patient.failing == (isFound ? ["requests-fail"] : []))
    }

    @Test mutating func theReadsOfAClientDoNotHideThatAllWritesFail() {
        patient.serve(["shop": 200])
        patient.sample.outcomes = [Outcome(Self.rejected, client: "user:shop", method: "Put", count: 4)]
        patient.run(seconds: 20) { $0.puts += 4 }
        #expect(patient.record.findings.first?.text.contains("100 % of the Put calls (from the user shop") == true)
    }

    @Test mutating func aGuestWhoIsRejectedNowAndThenIsNormal() {
        patient.sample.outcomes = [Outcome(Self.rejected, client: "user:guest", method: "Put", count: 1)]
        patient.run(seconds: 200) { $0.puts += 100 }
        #expect(patient.failing.isEmpty)
    }

    @Test mutating func theFailuresOfARollingRestartAreNormalButLastingOnesAreNot() {
        let interrupted = Outcome.Cause.failed(.unavailable, .interrupted, plugin: nil)
        for _ in 0..<3 {
            run(seconds: 10)
            run(seconds: 4, 30, interrupted)
            #expect(patient.failing.isEmpty)
        }
        run(seconds: 6, 30, interrupted)
        #expect(patient.failing == ["requests-fail"])
    }

    @Test mutating func aFaultOfAClientIsFoundAtAnyShareOnceItRepeats() {
        let tooLarge = Outcome.Cause.failed(.resourceExhausted, .messageTooLarge, plugin: nil)
        run(seconds: 14, 1, tooLarge)
        #expect(patient.failing.isEmpty)
        run(seconds: 2, 1, tooLarge)
        #expect(patient.failing == ["requests-fail"])
    }

    @Test(arguments: [true, false]) mutating func aLatencyOf200MillisecondsIsSlowOnlyAfterQuickCalls(wasQuick: Bool) {
        if wasQuick { run(seconds: 20) }
        run(seconds: 20, 100, .slow, taking: 0.2)
        #expect(patient.failing == (wasQuick ? ["requests-slow"] : []))
    }

    @Test(arguments: [(60, 0.1), (10, 0.2)]) mutating func aBusyMachineIsNoFinding(seconds: Int, latency: Double) {
        run(seconds: 20)
        run(seconds: seconds, 100, .slow, taking: latency)
        #expect(patient.failing.isEmpty)
    }

    @Test mutating func aFewExpensiveRangesAreFoundAmongManyQuickCalls() {
        run(seconds: 20, 1, .slow, taking: 0.2, in: Outcome.readStep)
        #expect(patient.failing.isEmpty)
        run(seconds: 20, 4, .slow, taking: 0.2, in: Outcome.readStep)
        #expect(patient.record.findings.first?.advice.hasPrefix("These ranges are expensive") == true)
    }

    @Test mutating func membersShareOneFindingAndABundleLacksTheWordsOfThePlugin() {
        run(seconds: 10, 100)
        let first = patient.report(as: "a")
        run(seconds: 2, 100)
        var response = Moonraftpb_DiagnoseResponse(reports: [first, patient.report(as: "b")])
        #expect(response.findings.filter { $0.detail == "/secret is unknown" }.map(\.members) == [["a", "b"]])
        response.removeKeys()
        #expect(!response.textFormatString().contains("secret"))
    }

    @Test(arguments: [0.0, 1]) mutating func failuresAreOverAFewSecondsAfterTheyReturnToTheirUsualShare(usual: Double) {
        run(seconds: 10, 100)
        run(seconds: 4, usual)
        #expect(patient.record.findings.map(\.isOver) == [false])
        run(seconds: 4, usual)
        #expect(patient.record.findings.map(\.isOver) == [true])
    }

    @Test(arguments: [
        (SilentTrouble.conflict, 60.0, 10, true), (.conflict, 30, 10, false), (.conflict, 60, 8, false),
        (.polling, 100, 10, true), (.polling, 90, 10, false), (.relisting, 0.5, 10, true), (.lostLease, 0.5, 2, true),
        (.lateRenewal, 0.5, 2, false), (.lateRenewal, 0.5, 4, true),
    ])
    mutating func silentTroubleIsAFindingOnlyAboveItsBound(
        trouble: SilentTrouble, rate: Double, seconds: Int, isFound: Bool
    ) {
        run(seconds: 10)
        run(seconds: seconds, rate, .silent(trouble))
        #expect(patient.failing == (isFound ? ["silent-trouble"] : []))
    }

    @Test mutating func watchersThatReturnAfterEachRestartAreNoLoop() {
        for _ in 0..<5 {
            run(seconds: 8)
            run(seconds: 2, 100, .silent(.rewatching))
        }
        #expect(patient.failing.isEmpty)
    }

    @Test mutating func theVictimOfAFullDatabaseIsNotBlamed() {
        run(seconds: 10, 100, .failed(.resourceExhausted, .noSpace, plugin: nil))
        #expect(patient.record.findings.first?.advice.hasPrefix("Make room") == true)
    }

    @Test mutating func aPluginThatFailsIsOneFindingWithTheLastChangeOfPlugins() {
        run(seconds: 10)
        patient.record.annotations.notePluginReload(at: patient.seconds)
        patient.run(seconds: 2) { $0.pluginErrors["owners"] = 1 }
        let first = patient.report(as: "a")
        patient.run(seconds: 2) { $0.pluginErrors["owners"] = 3 }
        let findings = Moonraftpb_DiagnoseResponse(reports: [first, patient.report(as: "b")]).findings
        let text = """
            The plugin owners has failed 3 times in the last minute. The last change: The member reloaded its plugins \
            (4 s ago).
            """
        #expect(findings.map(\.text) == [text])
    }
}
