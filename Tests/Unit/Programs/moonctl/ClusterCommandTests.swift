// Commands about members, endpoints, alarms and snapshots send what their arguments say, and report each failure.

import MoonraftBase
import Testing

@testable import MoonraftCommandFixture

@Suite struct ClusterCommandTests {
    private let console: Console
    private var server: ScriptedServer { console.server }
    private let list = "MemberList linearizable: true"

    init() throws { console = try Console() }

    // MARK: Members

    @Test func aNewMemberVotesUnlessItIsALearner() throws {
        server.on(
            "MemberAdd",
            """
            header { cluster_id: 12 } member { ID: 11 }
            members { ID: 10 name: 'a' peerURLs: 'http://a:1' }
            members { ID: 11 peerURLs: ['http://b:1', 'http://b:2'] }
            """)
        let outcome = Outcome.printed(
            "Member                b added to cluster                c", "", #"ETCD_NAME="b""#,
            #"ETCD_INITIAL_CLUSTER="a=http://a:1,b=http://b:1,b=http://b:2""#,
            #"ETCD_INITIAL_ADVERTISE_PEER_URLS="http://b:1,http://b:2""#, #"ETCD_INITIAL_CLUSTER_STATE="existing""#)
        let (line, call) = (
            "member add b --peer-urls http://b:1,http://b:2", "MemberAdd peerURLs: 'http://b:1' peerURLs: 'http://b:2'"
        )
        try console.expect(line, sends: [call], outcome)
        try console.expect(line + " --learner", sends: [call + " isLearner: true"], outcome)
    }

    @Test(arguments: [
        ("remove 1f", "MemberRemove", "ID: 31", "removed from"),
        ("promote 1f", "MemberPromote", "ID: 31", "promoted in"),
        ("update 1f --peer-urls http://b:1", "MemberUpdate", "ID: 31 peerURLs: 'http://b:1'", "updated in"),
    ])
    func aChangeNamesItsMemberAndItsCluster(line: String, method: String, fields: String, what: String) throws {
        server.on(method, "header { cluster_id: 12 member_id: 13 }")
        try console.expect(
            "member " + line, sends: ["\(method) \(fields)"],
            .printed("Member               1f \(what) cluster                c"))
    }

    @Test func onlyTheLeaderIsAskedToHandOver() throws {
        let leader = try ScriptedServer()
        server.on("Status", "header { member_id: 1 } leader: 26")
        leader.on("Status", "header { member_id: 26 } leader: 26")
        try console.expect(
            "move-leader 1f", sends: ["Status"], .failed(128, "no leader endpoint given at [\(server.endpoint)]"))
        try console.expect(
            "move-leader 1f --endpoints \(server.endpoint),\(leader.endpoint)", sends: ["Status"],
            .printed("Leadership transferred from 1a to 1f"))
        #expect(leader.calls() == ["Status", "MoveLeader targetID: 31"])
    }

    private let old = "members { ID: 12 name: 'c' peerURLs: 'http://c:1' }"
    private let replacement = "member replace c d --peer-urls http://d:1"

    private func new(_ fields: String) -> String { "members { ID: 13 peerURLs: 'http://d:1' \(fields) }" }

    @Test func aReplacementChangesNothingWithoutConsent() throws {
        server.on("MemberList", "\(old)")
        let outcome = try console.run(replacement)
        #expect(outcome.code == 0 && outcome.out.hasSuffix("\nNothing was changed. Add --yes to do this.\n"))
        #expect(server.calls() == [list])
    }

    @Test func theOldMemberGoesOnlyWhenTheNewOneVotes() throws {
        let voter = new("name: 'd'")
        server.on("MemberList", "\(old)", "\(old) \(new("name: 'd' isLearner: true"))", "\(old) \(voter)", "\(voter)")
        server.on("MemberAdd", "member { ID: 13 }")
        try console.expect(
            replacement + " --yes --skip-ready-check",
            sends: [
                list, "MemberAdd peerURLs: 'http://d:1' isLearner: true", list, "MemberPromote ID: 13", list,
                "MemberRemove ID: 12", list,
            ],
            Outcome(
                out: "Added the learner d.\nPromoted d.\nRemoved c.\nDone.\nd, started, d, http://d:1, , false\n",
                err: "Warning: no member was asked whether it is ready.\n", code: 0))
    }

    @Test(arguments: [
        ("isLearner: true", 503, "[-]non_learner failed: x\n[-]plugins failed: no file\n", "plugins failed: no file"),
        ("isLearner: true", 200, "ok\n", "something else responds"),
        ("", 503, "[-]plugins failed: no file\n", "plugins failed: no file"),
    ])
    func aMemberThatIsNotReadyReplacesNobody(role: String, status: Int, page: String, reason: String) throws {
        server.on("MemberList", "\(old) \(new("name: 'd' clientURLs: 'http://\(server.endpoint)' \(role)"))")
        server.serve("/readyz?exclude=data_corruption", page, status: status)
        let outcome = try console.run(replacement + " --yes --wait 0s")
        #expect(outcome.code == 1 && outcome.err.contains(reason), "\(outcome.err)")
        #expect(server.calls().filter { $0.hasPrefix("Member") } == [list])
    }

    @Test func aReplacementThatWasInterruptedAfterTheRemovalContinuesUnlessAMemberIsDown() throws {
        server.on("MemberList", "members { ID: 10 name: 'a' clientURLs: 'http://\(server.endpoint)' }")
        server.serve("/readyz?exclude=data_corruption", "ok\n", status: 200)
        let continued = try console.run(replacement)
        #expect(continued.code == 0 && continued.out.hasPrefix("1. add") && !continued.out.contains("remove"))

        server.serve("/readyz?exclude=data_corruption", "[-]linearizable_read failed: x\n", status: 503)
        let refused = try console.run(replacement + " --yes")
        #expect(refused.code == 1 && refused.err.hasPrefix("Error: the cluster has no member \"c\"\n"))
    }

    @Test func aMisspelledOldMemberIsNotPassedOverInSilence() throws {
        server.on("MemberList", "\(old) \(new("name: 'd'"))")
        let outcome = try console.run("member replace cc d --peer-urls http://d:1 --yes --skip-ready-check")
        #expect(outcome.err.hasPrefix("Warning: the cluster has no member \"cc\", so this run removes none.\n"))
    }

    @Test func aLearnerWithAMistypedAddressIsNamedWhenItBlocksTheNextTry() throws {
        server.on("MemberList", "\(old) members { ID: 14 peerURLs: 'http://typo:1' isLearner: true }")
        server.on("MemberAdd", .rejection("etcdserver: too many learner members in cluster", .failedPrecondition))
        let outcome = try console.run(replacement + " --yes")
        #expect(outcome.code == 1 && outcome.err.hasSuffix("moonctl member remove e\n"), "\(outcome.err)")
    }

    @Test func aLearnerThatSomebodyElseHasRemovedIsNotAddedAgain() throws {
        server.on("MemberList", "\(old)")
        server.on("MemberAdd", "member { ID: 13 }")
        let outcome = try console.run(replacement + " --yes")
        #expect(outcome.code == 1 && outcome.out == "Added the learner d.\n" && outcome.err.contains("removed again"))
    }

    @Test func aReplacementThatGivesUpSaysWhatItWaitedFor() throws {
        let hint = "\nRun the same command again to continue from here."
        server.on(
            "MemberPromote", .rejection("etcdserver: can only promote a learner member which is in sync with leader"))
        for (fields, reason) in [("", "has not started"), ("name: 'd'", "is not in sync yet")] {
            server.on("MemberList", "\(old) \(new(fields + " isLearner: true"))")
            let outcome = try console.run(replacement + " --yes --wait 0s --skip-ready-check")
            #expect(outcome.code == 1 && outcome.err == "Error: the new member \(reason)\(hint)\n")
        }
        server.on("MemberPromote", .rejection("etcdserver: no"))
        #expect(try console.run(replacement + " --yes --wait 0s --skip-ready-check").err == "Error: etcdserver: no\n")
    }

    // MARK: Endpoints

    @Test func aRejectionForLackOfPermissionsIsHealthy() throws {
        server.on("Range", .rejection("etcdserver: permission denied", .permissionDenied))
        let outcome = try console.run("endpoint health")
        #expect(outcome.out.hasPrefix("\(server.endpoint) is healthy: successfully committed proposal: took = "))
        #expect(outcome.err.isEmpty && outcome.code == 0)
        #expect(server.calls() == ["Range key: 'health'", "Alarm"])
    }

    @Test func anAlarmOrAFailedCallIsUnhealthy() throws {
        func expect(_ reason: String) throws {
            let line = "\(server.endpoint) is unhealthy: failed to commit proposal: \(reason)\n"
            #expect(try console.run("endpoint health") == Outcome(err: line + "Error: unhealthy cluster\n", code: 1))
        }
        server.on("Alarm", "alarms { alarm: NOSPACE } alarms { alarm: CORRUPT } alarms { memberID: 1 }")
        try expect("Active Alarm(s): NOSPACE CORRUPT UNKNOWN ")
        #expect(try console.run("endpoint health -w json").out.contains(#""health":false"#))
        server.on("Alarm", .rejection("etcdserver: no"))
        try expect("Unable to fetch the alarm list")
        server.on("Range", .rejection("etcdserver: no"))
        try expect("etcdserver: no")
    }

    @Test func oneFailedMemberFailsTheCommandButHidesNoOther() throws {
        let other = try ScriptedServer()
        let (bad, good) = ("http://" + server.endpoint, "http://" + other.endpoint)
        server.on("MemberList", "members { clientURLs: '\(bad)' } members { clientURLs: '\(good)' }")
        for method in ["HashKV", "Defragment", "Status"] { server.on(method, .rejection("etcdserver: no")) }
        other.on("HashKV", "hash: 77")
        try console.expect(
            "endpoint hashkv --cluster --rev 4", sends: [list, "HashKV revision: 4"],
            Outcome(
                out: "\(good), 77\n",
                err: "Failed to get the hash of endpoint \(bad) (etcdserver: no)\nError: etcdserver: no\n", code: 1))
        try console.expect(
            "defrag --cluster", sends: [list, "Defragment"],
            Outcome(
                out: "Finished defragmenting etcd member[\(good)]\n",
                err: "Failed to defragment etcd member[\(bad)] (etcdserver: no)\n", code: 1))
        try console.expect(
            "endpoint status", sends: ["Status"],
            Outcome(err: "Failed to get the status of endpoint \(server.endpoint) (etcdserver: no)\n", code: 1))
    }

    @Test func eachAlarmIsDisarmedForItsOwnMember() throws {
        let first = "alarms { memberID: 1 alarm: NOSPACE }"
        let second = "alarms { memberID: 2 alarm: CORRUPT }"
        server.on("Alarm", "\(first) \(second)", "\(first)", "\(second)")
        try console.expect(
            "alarm disarm",
            sends: [
                "Alarm", "Alarm action: DEACTIVATE memberID: 1 alarm: NOSPACE",
                "Alarm action: DEACTIVATE memberID: 2 alarm: CORRUPT",
            ], .printed("memberID:1 alarm:NOSPACE ", "memberID:2 alarm:CORRUPT "))
    }

    // MARK: Snapshots

    private let page = String(repeating: "p", count: 512)
    private let digest = String(repeating: "d", count: 32)

    @Test func aSnapshotIsOnlyForItsOwnerWhateverWasThereBefore() throws {
        try console.write(page + page, to: "s.db.part")
        server.on("Snapshot", .init(["blob: '\(page)' version: '3.7.0'", "blob: '\(digest)' version: '3.7.0'"]))
        try console.expect(
            "snapshot save s.db", sends: ["Snapshot [moonraft-snapshot-format=moonraft]"],
            .printed("Snapshot saved at s.db", "Server version 3.7.0"))
        #expect(console.read("s.db") == page + digest)
        #expect(console.mode(of: "s.db") == 0o600 && console.mode(of: "s.db.part") == nil)
    }

    @Test func anIncompleteSnapshotLeavesTheOldOneAlone() throws {
        try console.write("old", to: "s.db")
        server.on(
            "Snapshot", "blob: '\(page)'",
            .init(["blob: '\(page)\(digest)'"], then: RPCStatus(.internal, "etcdserver: no")))
        for reason in ["sha256 checksum not found [bytes: 512]", "etcdserver: no"] {
            try console.expect(
                "snapshot save s.db --format etcd", sends: ["Snapshot [moonraft-snapshot-format=etcd]"],
                .failed(5, reason))
            #expect(console.read("s.db") == "old" && console.mode(of: "s.db.part") == nil)
        }
    }

    @Test func aWrongRestOfASnapshotIsAnError() throws {
        server.on("Snapshot", "blob: 'x' remaining_bytes: 18446744073709551615")
        #expect(try console.run("snapshot save s.db").code == 5)
    }
}
