import MoonraftAdminWire
import Testing

@testable import MoonraftDoctorCommands

// `top` turns a diagnosis into statistics, also when some members are missing.
struct TopTests {
    private func overview(_ members: String...) throws -> (ClusterOverview, lines: [String]) {
        let diagnosis = try Moonraftpb_DiagnoseResponse(
            textFormatString: members.map { "members { \($0) }" }.joined(separator: " "))
        let lines = TopReport(diagnosis).lines(.plain).map { $0.split(separator: " ").joined(separator: " ") }
        return (ClusterOverview(diagnosis), lines)
    }

    private func member(_ id: Int, leader: Int = 1, term: Int = 3, state: String = "", _ more: String = "") -> String {
        """
        ID: \(id) name: "m\(id)" responds: true \(more)
        state { header { member_id: \(id) raft_term: \(term) } leader: \(leader) milliseconds: 2000 \(state) }
        """
    }

    @Test func everyMemberHasARow() throws {
        let (overview, lines) = try overview(
            member(1, state: "peers { ID: 2 lag: 40 lag_seconds: 7.5 }"),
            member(
                2, state: "db_size_in_use: 1000 db_size_quota: 2000 connections: 4 watchers: 5",
                "figures { cpu_cores: 0.25 }"),
            #"ID: 3 name: "m3" problem: "Connection refused""#, #"ID: 4 name: "m4" responds: true problem: "it stops""#)
        #expect(overview.members.map(\.role) == [.leader, .follower, .down, .up])
        #expect(lines[1] == "3 of 4 members respond leader m1, term 3")
        #expect(lines.contains { $0.hasPrefix("m2 follower") && $0.contains("50 % 40 (7.5 s) 4 5 0 25 %") })
        #expect(lines.contains("m3 down: Connection refused"))
    }

    @Test func theLeaderOfAnOldTermDoesNotLead() throws {
        let (overview, _) = try overview(member(1), member(2, leader: 2, term: 4))
        #expect(overview.members.map(\.role) == [.follower, .leader])
    }

    @Test func callsAreAddedUpAndTheHeaviestComeFirst() throws {
        let (overview, lines) = try overview(
            member(
                1, state: #"calls { method: "Put" count: 100 failed: 10 mean_microseconds: 1000 p99_milliseconds: 2 }"#),
            member(2, state: #"calls { method: "Put" count: 100 mean_microseconds: 3000 p99_milliseconds: 8 }"#),
            member(3, state: #"calls { method: "Range" count: 900 mean_microseconds: 10 p99_milliseconds: 1 }"#))
        #expect(overview.calls.map(\.name) == ["Put", "Range"])
        #expect(lines.contains("Put 100 2 ms 8 ms 5 20 %"))
    }

    @Test func failuresHaveTheirCauseAndAResourceIsShownWhereItIsScarcest() throws {
        let (_, lines) = try overview(
            member(1, #"resources { name: "files" used: 90 limit: 100 largest_user: "user:a" }"#),
            member(2, #"resources { name: "files" used: 200 limit: 1000 }"#),
            member(3, #"outcomes { client: "user:b" cause: "plugin quota" per_second: 12 }"#))
        #expect(lines.contains("files m1 90 100 user:a") && lines.contains("plugin quota user:b m3 12"))
    }

    @Test func theBackupsAreThoseOfAllMembersTogether() throws {
        func backups(_ members: [String: Int]...) throws -> ClusterOverview.Backups? {
            let states = members.map { $0.map { "figures { key: 'backup_\($0)' value: \($1) }" }.joined() }
            return try overview(member(1, state: states[0]), member(2, state: states[1])).0.backups
        }
        #expect(try backups([:], [:]) == nil)
        #expect(try backups([:], ["failing": 1]) == .init(isLate: true, failing: ["m2"]))
        #expect(
            try backups(
                ["failing": 0, "late": 1, "age_seconds": 90, "window_start_age_seconds": 500, "proof_age_seconds": 7],
                ["failing": 0, "late": 0, "age_seconds": 0, "window_start_age_seconds": 400])
                == .init(ageSeconds: 0, windowStartAgeSeconds: 400, proofAgeSeconds: 7, isLate: false, failing: []))
    }

    @Test func codesOfColoursTakeNoRoom() {
        #expect(Screen.cut("\u{1B}[31mabc\u{1B}[0mdef", to: 4) == "\u{1B}[31mabc\u{1B}[0md")
        #expect(Screen.cut("abc", to: 9) == "abc")
    }
}
