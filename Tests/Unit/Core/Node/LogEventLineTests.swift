// The level, message and fields of each line in docs/generated/log-messages.md, and which lines share a limit.
import MoonraftBase
import Testing

@testable import MoonraftNode
@testable import MoonraftNodeFixture
@testable import MoonraftReplica
@testable import MoonraftStateMachine

@Suite struct LogEventLineTests {
    private let ann = MemberName(id: 0xA1, name: "n1")
    private let nameless = MemberName(id: 0xB2, name: "")
    private let second: UInt64 = 1_000_000_000

    /// The line as text, without the prose of the fields named in `omitting`.
    private func text(_ line: LogEventLine, omitting: Set<String> = ["advice"]) -> String {
        let fields = line.fields.map { field in
            if omitting.contains(field.name) { return field.name }
            switch field.value {
            case .text(let text): return "\(field.name)=\(text)"
            case .number(let number): return "\(field.name)#\(number)"
            }
        }
        return (["\(line.level): \(line.message):"] + fields).joined(separator: " ")
    }

    private func expect(_ event: NodeLogEvent, _ line: String, sourceLocation: SourceLocation = #_sourceLocation) {
        let omitted: Set<String> = line.contains("reason=") ? ["advice"] : ["advice", "reason"]
        #expect(text(LogEventLine(event), omitting: omitted) == line, sourceLocation: sourceLocation)
    }

    @Test func linesAboutLeaders() {
        expect(
            .leaderElected(ann, term: 3, previous: nameless, withoutLeader: .zero),
            "info: leader elected: leader-id=a1 leader-name=n1 term#3 previous-leader-id=b2")
        expect(
            .leaderElected(nameless, term: 4, previous: nil, withoutLeader: .milliseconds(212)),
            "info: leader elected: leader-id=b2 term#4 without-leader=212ms")
        expect(.stoodStill(.nanoseconds(2 * second)), "warning: the node was paused: took=2s reason")
    }

    @Test func eachWayToLoseALeaderHasItsLevelAndReason() {
        let cases: [(LeaderLoss, NoteLevel, String)] = [
            (.silent(.milliseconds(1310)), .warning, "no heartbeat for 1.31s"),
            (.silent(nil), .warning, "connection to the leader was lost"),
            (.laterTerm(from: ann), .info, "n1 reported a later term"),
            (.laterTerm(from: nameless), .info, "b2 reported a later term"),
            (.noMajority(electionTimeout: .nanoseconds(second)), .error, "lost contact to the majority for 1s"),
            (.diskStalled(.nanoseconds(3 * second)), .error, "did not finish a write for 3s"),
            (.handedOver(to: ann, .stopping), .info, "handed over to n1, because this member stops"),
            (.removed, .warning, "removed from the cluster"),
        ]
        for (loss, level, reason) in cases {
            let line = text(LogEventLine(.leaderLost(nameless, term: 2, loss)))
            #expect(line.hasPrefix("\(level): leader lost: leader-id=b2 term#2 reason=") && line.contains(reason))
        }
    }

    @Test func linesAboutAlarms() {
        let full = NodeLogEvent.alarmRaised(
            .noSpace, ann, by: .automatic, use: StorageUse(bytes: 3 << 30, quota: 2 << 30))
        expect(
            full,
            "error: alarm raised: alarm=NOSPACE member-id=a1 member-name=n1 db-size-in-use=3.0GiB quota=2.0GiB "
                + "by=the cluster itself advice")
        let corrupt = NodeLogEvent.alarmRaised(.corrupt, nameless, by: .plugin, use: nil)
        expect(corrupt, "error: alarm raised: alarm=CORRUPT member-id=b2 by=a plugin advice")
        #expect(text(LogEventLine(full), omitting: []).contains("raise storage.quota"))
        #expect(text(LogEventLine(corrupt), omitting: []).contains("may be the one that is right"))
        expect(
            .alarmCleared(.corrupt, nameless, by: .remoteClient),
            "info: alarm cleared: alarm=CORRUPT member-id=b2 by=a client of another member")
    }

    @Test func linesAboutMembers() {
        let member = Member(id: 0xC3, name: "", peerURLs: ["p", "q"], clientURLs: ["c"])
        var other = member
        other.isLearner = true
        let by = Requester.client("x")
        expect(.memberAdded(member, by: by), "info: member added: member-id=c3 peer-urls=p,q role=voter by=client x")
        expect(.memberAdded(other, by: by), "info: member added: member-id=c3 peer-urls=p,q role=learner by=client x")
        expect(.memberPromoted(member, by: by), "info: member promoted: member-id=c3 by=client x")
        expect(.memberRemoved(member, by: by), "warning: member removed: member-id=c3 by=client x")
        other.peerURLs = ["r"]
        expect(
            .memberUpdated(other, was: member, by: by),
            "info: member updated: member-id=c3 previous-peer-urls=p,q new-peer-urls=r by=client x")
        expect(
            .memberUpdated(Member(id: 0xC3, name: "n", peerURLs: ["p", "q"], clientURLs: ["d"]), was: member, by: by),
            "info: member updated: member-id=c3 member-name=n previous-name= new-name=n previous-client-urls=c "
                + "new-client-urls=d by=client x")
    }

    @Test func linesAboutPeersAndSnapshots() {
        expect(.peerLost(nameless, reason: "reset"), "warning: peer lost: remote-peer-id=b2 reason=reset")
        expect(
            .peerMissing(nameless, reason: "refused", since: .nanoseconds(5 * second)),
            "warning: peer not reached yet: remote-peer-id=b2 tried-for=5s reason=refused")
        expect(
            .peerBack(ann, after: .milliseconds(41_200)),
            "info: peer back: remote-peer-id=a1 remote-peer-name=n1 away-for=41.2s")
        expect(
            .snapshotSent(to: nameless, index: 7, bytes: 2048, entriesBehind: 9, took: .nanoseconds(second)),
            "info: snapshot sent: remote-peer-id=b2 snapshot-index#7 size=2.0KiB took=1s entries-behind#9 reason")
        expect(
            .snapshotReceived(from: nameless, index: 7, bytes: 2048, took: .nanoseconds(second)),
            "info: snapshot received: remote-peer-id=b2 snapshot-index#7 size=2.0KiB took=1s reason")
    }

    @Test func linesAboutUsersAndRoles() {
        let cases: [(AuthChange, String)] = [
            (AuthChange(kind: .authEnable), "authentication is on:"),
            (AuthChange(kind: .authDisable), "authentication is off: reason"),
            (AuthChange(kind: .userAdd, name: "u"), "user added: user=u"),
            (AuthChange(kind: .userDelete, name: "u"), "user removed: user=u"),
            (AuthChange(kind: .userChangePassword, name: "u"), "password changed: user=u"),
            (AuthChange(kind: .userGrantRole, name: "u", role: "r"), "role given to a user: user=u role=r"),
            (AuthChange(kind: .userRevokeRole, name: "u", role: "r"), "role taken from a user: user=u role=r"),
            (AuthChange(kind: .roleAdd, name: "r"), "role added: role=r"),
            (AuthChange(kind: .roleDelete, name: "r"), "role removed: role=r"),
            (AuthChange(kind: .roleGrantPermission, name: "r"), "permissions of a role changed: role=r"),
            (AuthChange(kind: .roleRevokePermission, name: "r"), "permissions of a role changed: role=r"),
        ]
        for (change, line) in cases { expect(.usersChanged(change, by: .client("x")), "info: \(line) by=client x") }
        expect(
            .requestRejected(
                RejectedRequest(method: "M", user: "u", key: [0x61], rangeEnd: [0], rule: "read", client: "x")),
            "info: request rejected: user=u method=M key=a range-end=\\x00 rule=read remote=x")
        expect(
            .requestRejected(RejectedRequest(method: "M", user: "", key: [], rangeEnd: [], rule: "root", client: "x")),
            "info: request rejected: method=M rule=root remote=x")
    }

    @Test func linesAboutPlugins() {
        expect(.pluginsProposed(set: 4, by: .client("x")), "info: checking a plugin set: set#4 by=client x")
        var activation = PluginActivation(id: 9, set: 4)
        activation.revision = 77
        expect(.pluginsDecided(activation, nameless), "info: plugin set active: set#4 after-revision#77")
        activation.reason = "no"
        expect(.pluginsDecided(activation, nameless), "warning: plugin set rejected: set#4 member-id=b2 reason=no")
    }

    @Test func linesAboutDataAndBackups() {
        for (requests, field) in [(1, ""), (2, "requests#2 ")] {
            expect(
                .compacted(revision: 9, records: 5, requests: requests, took: .nanoseconds(second), by: .plugin),
                "info: compacted: compact-revision#9 removed-records#5 \(field)took=1s by=a plugin")
        }
        expect(
            .defragmented(from: 3 << 20, to: 1 << 20, took: .nanoseconds(second)),
            "info: defragmented: size-before=3.0MiB size=1.0MiB took=1s")
        var custom = CustomLogEvent(.info, "saved")
        custom.add("file", .text("f"))
        custom.add("revision", .count(9))
        custom.add("size", .size(512))
        custom.add("took", .time(.seconds(1)))
        expect(.custom(custom), "info: saved: file=f revision#9 size=512B took=1s")
        expect(.unfinishedWriteCut(at: "w"), "warning: cut an unfinished write from the end of the log: at=w reason")
        expect(.note(.error, "words"), "error: words:")
    }

    @Test func linesAboutSlowWork() {
        let times = "took=2s expected-duration=1s"
        expect(
            .slowSync(took: .nanoseconds(2 * second), limit: .nanoseconds(second)),
            "warning: slow disk: operation=wal_sync \(times) advice")
        expect(
            .slowCommit(took: .nanoseconds(2 * second), limit: .nanoseconds(second)),
            "warning: slow disk: operation=backend_commit \(times) advice"
        )
        expect(
            .slowApply(entries: 3, through: 9, took: .nanoseconds(2 * second), limit: .nanoseconds(second)),
            "warning: slow apply: entries#3 applied-index#9 \(times)")
        expect(
            .slowRecovery(took: .nanoseconds(6 * second), entries: 3, revision: 9),
            "warning: slow recovery: took=6s replayed-entries#3 revision#9")
    }

    @Test func aSlowRequestShowsWhatIsKnownAboutIt() {
        var request = SlowRequest()
        request.method = "M"
        request.client = "x"
        request.status = "OK"
        request.took = .nanoseconds(9)
        expect(.slowRequest(request), "warning: slow request: method=M remote=x status=OK took=9ns")
        request.key = [0x61]
        request.rangeEnd = [0x62]
        request.operations = 1
        request.keys = 0
        request.requestBytes = 1
        request.responseBytes = 2
        request.steps.queue = .nanoseconds(3)
        request.steps.log = .nanoseconds(4)
        request.steps.confirm = .nanoseconds(5)
        request.steps.read = .nanoseconds(6)
        request.steps.lackedLeader = true
        expect(
            .slowRequest(request),
            "warning: slow request: method=M key=a range-end=b operations#1 keys#0 request-size=1B response-size=2B "
                + "remote=x status=OK took=9ns took-queue=3ns took-log=4ns took-confirm=5ns took-read=6ns reason")
    }

    @Test func valuesChangeTheirFormExactlyAtTheirLimits() {
        let times: [UInt64] = [999, 1000, 1_050, 9_990, 10_100, 99_900, 100_900, 1_000_000, second]
        #expect(
            times.map { LogEventLine.time(.nanoseconds($0)) } == [
                "999ns", "1µs", "1.05µs", "9.99µs", "10.1µs", "99.9µs", "100µs", "1ms", "1s",
            ])
        let sizes: [Int64] = [1023, 1024, 1_048_575, 1_048_576, 1_073_741_824]
        #expect(sizes.map(LogEventLine.size) == ["1023B", "1.0KiB", "1023.9KiB", "1.0MiB", "1.0GiB"])
        #expect(LogEventLine.escaped([0x0F, 0x10, 0x1F, 0x20, 0x7E, 0x7F]) == "\\x0f\\x10\\x1f ~\\x7f")
        #expect(LogEventLine.escaped(Array(repeating: 0x61, count: 128)) == String(repeating: "a", count: 128))
    }

    // MARK: Limits

    @Test func goodAndBadNewsShareALimitAndNothingElseDoes() {
        func member(_ id: UInt64) -> Member { Member(id: MemberID(id), name: "", peerURLs: [], clientURLs: []) }
        func rejection(_ user: String, _ method: String) -> NodeLogEvent {
            .requestRejected(RejectedRequest(method: method, user: user, key: [], rangeEnd: [], rule: "", client: ""))
        }
        let groups: [[NodeLogEvent]] = [
            [
                .leaderElected(ann, term: 1, previous: nil, withoutLeader: .zero),
                .leaderLost(nameless, term: 2, .removed),
            ],
            [.alarmRaised(.noSpace, ann, by: .plugin, use: nil), .alarmCleared(.noSpace, ann, by: .plugin)],
            [.alarmCleared(.corrupt, ann, by: .plugin)], [.alarmCleared(.corrupt, nameless, by: .plugin)],
            [.memberAdded(member(1), by: .plugin), .memberRemoved(member(1), by: .plugin)],
            [.memberAdded(member(2), by: .plugin)], [.peerBack(nameless, after: .nanoseconds(1))],
            [
                .peerLost(ann, reason: ""), .peerMissing(ann, reason: "", since: .nanoseconds(1)),
                .peerBack(ann, after: .nanoseconds(1)),
            ],
            [.snapshotSent(to: ann, index: 1, bytes: 1, entriesBehind: 1, took: .nanoseconds(1))],
            [.snapshotSent(to: nameless, index: 1, bytes: 1, entriesBehind: 1, took: .nanoseconds(1))],
            [
                .custom(CustomLogEvent(.info, "saved", topic: "a")),
                .custom(CustomLogEvent(.error, "failed", topic: "a")),
            ],
            [.custom(CustomLogEvent(.info, "saved"))], [.stoodStill(.nanoseconds(1))],
            [.slowSync(took: .nanoseconds(1), limit: .nanoseconds(1))],
            [.slowCommit(took: .nanoseconds(1), limit: .nanoseconds(1))], [.slowRequest(SlowRequest())],
            [.slowApply(entries: 1, through: 1, took: .nanoseconds(1), limit: .nanoseconds(1))],
            [rejection("u", "a"), rejection("u", "b")],
            [rejection("v", "a")], [.note(.info, "a")], [.note(.info, "b")], [.pluginsProposed(set: 1, by: .plugin)],
            [.usersChanged(AuthChange(kind: .authEnable), by: .plugin)],
            [.defragmented(from: 2, to: 1, took: .nanoseconds(1))],
        ]
        for group in groups { #expect(Set(group.map(\.topic)).count == 1, "\(group)") }
        #expect(Set(groups.joined().map(\.topic)).count == groups.count)
    }

    @Test func tenLinesAMinuteAreFollowedByTheNewestWithItsAge() {
        var limit = LogEventBudget()
        var decisions: [String] = []
        for number in 1...13 as ClosedRange<UInt64> {
            decisions.append(
                "\(limit.decide(.stoodStill(.nanoseconds(number)), now: Instant(nanoseconds: number * second)))")
        }
        #expect(decisions.prefix(10).allSatisfy { $0 == "report" })
        #expect(decisions.dropFirst(10) == [true, false, false].map { "leaveOut(isFirst: \($0))" }[...])
        _ = limit.decide(.note(.info, "a"), now: Instant(nanoseconds: 5 * second), hasCapacity: false)
        #expect(limit.nextEnd?.nanoseconds == 61 * second)
        #expect(limit.endPeriods(now: Instant(nanoseconds: 61 * second - 1)).isEmpty)

        let lines = limit.endPeriods(now: Instant(nanoseconds: 65 * second)).map {
            text(LogEventLine($0.event).speaking(forOthers: $0.others, age: $0.age), omitting: ["reason"])
        }
        #expect(
            lines == [
                "info: a: left-out#0 age=60s", "warning: the node was paused: took=13ns reason left-out#2 age=52s",
            ])
        #expect(limit.nextEnd?.nanoseconds == nil)
    }

    @Test func beyondAThousandTopicsNewOnesShareALimitUntilOldOnesEnd() {
        var limit = LogEventBudget()
        func reported(_ ids: ClosedRange<MemberID>, at now: Instant) -> Int {
            ids.count { id in
                if case .report = limit.decide(
                    .peerBack(MemberName(id: id, name: ""), after: .nanoseconds(1)), now: now)
                {
                    true
                } else {
                    false
                }
            }
        }
        #expect(reported(1...1030, at: .distantPast) == 1010)
        #expect(reported(2001...2030, at: Instant(nanoseconds: 60 * second)) == 30)
    }

    @Test func linesCarryTheMemberOnceItHasStarted() {
        let lines = Noted<String>()
        let log = EventLogger { line, member in lines.add("\(line.message) \(member)") }
        let ordinary: [NodeLogEvent] = [
            .leaderLost(ann, term: 1, .removed), .stoodStill(.nanoseconds(1)), .peerLost(ann, reason: ""),
            .peerBack(ann, after: .nanoseconds(1)),
        ]
        for event in ordinary { log.report(event) }
        log.started(as: 7)
        log.report(.peerBack(ann, after: .nanoseconds(1)))
        log.finish(atMost: 60_000)
        #expect(lines.all == ["peer back 7"])
    }
}
