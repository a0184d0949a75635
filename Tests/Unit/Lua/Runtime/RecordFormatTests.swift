// Property: an audit record has each value under its own name, and says no more than its level allows. Method: records
// whose numbers all differ, written by plugins and compared with text written by hand.

import MoonraftCryptography
import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct RecordFormatTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    private func hash(_ text: String) -> String { Hex.encode(HashFunction.sha256.hash(Array(text.utf8)).bytes) }

    private func lines(_ options: String, _ records: [AuditRecord], binding: String = "") throws -> [String] {
        let (hooks, sinks) = try fixture.events(
            "sink.open{ path = 'a' }:records{ \(options) }", ["audit": "hook.records"],
            manifest: #"config.key = { type = "string", secret = true, default = "hush" }"#, binding: binding)
        #expect(hooks.audit(records).allSatisfy { $0 == .written })
        return sinks.lines.lines
    }

    /// The operations of each line.
    private func ops(_ options: String, _ records: [AuditRecord], binding: String = "") throws -> [String] {
        try lines(options, records, binding: binding).map { line in
            guard let start = line.firstRange(of: "\"ops\":["), let end = line.ranges(of: "]").last,
                start.upperBound <= end.lowerBound
            else { return "no ops" }
            return String(line[start.upperBound..<end.lowerBound])
        }
    }

    private func finished() -> AuditRecord {
        var request = PluginRequest(rpc: .leaseGrant)
        request.name = "n"
        request.lease = 2
        request.ttl = 3
        request.revision = 4
        let caller = PluginIdentity(user: "u", roles: ["a", "b"], peer: "h:1", source: .core)
        return .of(request, by: caller) { record in
            record.stage = .completed
            record.isAllowed = false
            record.code = 7
            record.message = "no"
            record.branch = .failure
            record.deleted = 10
            record.resultRevision = 11
            record.term = 12
            record.index = 13
            record.hooksMicroseconds = 14
            record.raftMicroseconds = 15
            record.totalMicroseconds = 16
            let label = PluginLabel(id: "q", version: "2")
            record.decisions = [
                DecisionRecord(plugin: label, hook: .authz, verdict: .allow, microseconds: 5, detail: nil),
                DecisionRecord(
                    plugin: label, hook: .admitMutate, verdict: .wouldDeny, microseconds: 6,
                    detail: .init(text: "why", annotations: [("x", "1"), ("y", "2")])),
            ]
        }
    }

    @Test func aLineHasEveryFieldAndNoEmptyOnes() throws {
        fixture.environment.idPrefix = "m1/"
        let bare = AuditRecord.of(PluginRequest(rpc: .status), by: PluginIdentity()) { $0.memberID = 3 }
        let extra = #""extra":{"a":true,"b":1,"c":0.5,"d":"x"}}"#
        let whole = [
            #"{"id":"m1/r1","stage":"completed","time":"2023-11-14T22:13:20.250000Z","rpc":"lease_grant","#,
            #""allowed":false,"code":7,"branch":"failure","deleted":10,"revision":11,"term":12,"index":13,"#,
            #""message":"no","cluster":"c1","member":"d2","peer":"h:1","user":"u","roles":["a","b"],"source":"core","#,
            #""name":"n","lease":"0000000000000002","ttl":3,"at_revision":4,"plugins":[{"id":"q","version":"2","#,
            #""hook":"authz","verdict":"allow","us":5},{"id":"q","version":"2","hook":"admit_mutate","#,
            #""verdict":"would_deny","text":"why","annotations":{"q/x":"1","q/y":"2"},"us":6}],"#,
            #""us":{"hooks":14,"raft":15,"total":16},"#, extra,
        ]
        let short = [
            #"{"id":"m1/r1","stage":"decided","time":"2023-11-14T22:13:20.250000Z","rpc":"status","allowed":true,"#,
            #""code":0,"cluster":"c1","member":"3","#, extra,
        ]
        let found = try lines("extra = { d = 'x', c = 0.5, b = 1, a = true }", [finished(), bare])
        #expect(found == [whole.joined(), short.joined()])
    }

    @Test func aPolicyIsAskedAgainAboutBothBranchesAndTheSameLeases() throws {
        var request = PluginRequest(
            rpc: .txn, ops: [PluginOp(kind: .compare, key: [0x61])] + put("/a").ops + get("/a").ops)
        request.ops[0].path = "compare.0"
        request.ops[0].target = .lease
        request.ops[0].number = .max
        request.ops[1].path = "success.0"
        request.ops[1].lease = -7
        request.ops[2].path = "failure.0"
        let entry = AuditRecord.of(request) { $0.request.ops[1].isSkipped = true }
        let line = try #require(try lines("level = 'full'", [entry]).first)
        #expect(line.contains(#""skipped":[{"kind":"put""#) && line.contains(#""lease":"-000000000000007""#))
        #expect(RecordedRequest(audit: try JSONValue.parse(Array(line.utf8)), place: "")?.request == request)
    }

    @Test func aHookSeesEveryField() throws {
        fixture.environment.idPrefix = "m1/"
        let hook = """
            function(r)
              local d = r:decisions()[2]
              out:write(table.concat({ r.id, r.stage, ('%.2f'):format(r.time), tostring(r.allowed), r.code, r.message,
                r.result_revision, r.term, r.index, r.hooks_us, r.raft_us, r.total_us, r.user, r.source, r.name,
                r.lease, r.ttl, r.revision, d.id, d.version, d.hook, d.verdict, d.text, d.us,
                r.branch, r.deleted }, ' '))
            end
            """
        let (hooks, sinks) = try fixture.events("out = sink.open{ path = 'a' }", ["audit": hook])
        #expect(hooks.audit([finished()]) == [.written])
        #expect(
            sinks.lines.lines == [
                "m1/r1 completed 1700000000.25 false 7 no 11 12 13 14 15 16 u core n 2 3 4 "
                    + "q 2 admit_mutate would_deny why 6 failure 10"
            ])
    }

    @Test func aDryRunGetsTheLevelOfItsWriteAndOfNoOther() throws {
        let counts = try ["put", "delete_range"].map { rpc in
            try ops("rules = { { level = 'none', rpcs = { '\(rpc)' } } }", [.of(put("/a").asDryRun)]).count
        }
        #expect(counts == [0, 1])
    }

    @Test func eachLevelAddsItsPart() throws {
        var request = put("/a")
        request.ops = request.ops.map { op in
            var op = op
            op.lease = 7
            op.previousKV = true
            return op
        }
        let start = #"{"kind":"put","key":"/a","value_size":1"#
        let lease = #""lease":"0000000000000007""#
        let expected: [String: [String]] = [
            "none": [], "metadata": ["no ops"], "keys": [#"\#(start),\#(lease)}"#],
            "keys+hash": [#"\#(start),"value_hash":"\#(hash("v"))",\#(lease)}"#],
            "full": [#"\#(start),"value_hash":"\#(hash("v"))","value":"v",\#(lease),"prev_kv":true}"#],
        ]
        for (level, found) in expected { #expect(try ops("level = '\(level)'", [.of(request)]) == found, "\(level)") }
    }

    private static var flags: [(WritableKeyPath<PluginOp, Bool>, String, PluginOp.Kind)] {
        [
            (\.previousKV, "prev_kv", .put), (\.ignoreValue, "ignore_value", .put),
            (\.ignoreLease, "ignore_lease", .put), (\.keysOnly, "keys_only", .range),
            (\.countOnly, "count_only", .range), (\.serializable, "serializable", .range),
        ]
    }

    @Test func eachFlagHasItsOwnNameInLinesAndHooks() throws {
        let requests = Self.flags.map { flag, _, kind in
            var op = PluginOp(kind: kind, key: [0x61])
            op[keyPath: flag] = true
            return PluginRequest(rpc: .txn, ops: [op])
        }
        let names = Self.flags.map(\.1)
        let lines = try ops("level = 'full'", requests.map { .of($0) })
        #expect(lines.map { line in names.filter { line.contains("\"\($0)\":true") } } == names.map { [$0] })
        let list = names.map { "'\($0)'" }.joined(separator: ", ")
        let loop = try fixture.loop(
            hook: "admit_validate", body: "for _, n in ipairs{ \(list) } do if a:op(1)[n] then a:warn(n) end end")
        #expect(requests.map { loop.validate($0, alice) } == names.map { .allow(warnings: ["p: \($0)"]) })
    }

    @Test func rangesAndComparesAreWrittenWhole() throws {
        var range = PluginOp(kind: .range, key: [0xFF], rangeEnd: [0xFF, 1])
        range.path = "success.0"
        range.limit = 2
        range.revision = 3
        var records: [AuditRecord] = [.of(PluginRequest(rpc: .txn, ops: [range]))]
        var expected = [
            #"{"kind":"range","path":"success.0","key_b64":"/w==","range_end_b64":"/wE=","limit":2,"revision":3}"#
        ]
        let compares: [(PluginOp.Target, PluginOp.Result, String, String)] = [
            (.version, .equal, "version", "="), (.create, .greater, "create", ">"), (.mod, .less, "mod", "<"),
            (.lease, .notEqual, "lease", "!="),
        ]
        for (target, result, name, sign) in compares {
            var op = PluginOp(kind: .compare, key: [0x61])
            op.target = target
            op.result = result
            op.number = 5
            records.append(.of(PluginRequest(rpc: .txn, ops: [op])))
            let number = target == .lease ? #""lease":"0000000000000005""# : #""number":5"#
            expected.append(#"{"kind":"compare","key":"a","target":"\#(name)","result":"\#(sign)",\#(number)}"#)
        }
        #expect(try ops("level = 'full'", records) == expected)
    }

    @Test func aRangeThatBeginsOrEndsAtAHiddenKeyDoesNotShowIt() throws {
        func code(_ text: String) -> String {
            Hex.encode(HMACKey(.sha256, Array("hush".utf8)).code(Array(text.utf8)).bytes)
        }
        let found = try ops(
            "level = 'keys', key_hash = { '/h/' }, hash_key = conf.key",
            [.of(get("/h/a", end: "/z")), .of(get("/a", end: "/h/b")), .of(get("/a", end: "/z"))])
        #expect(
            found == [
                #"{"kind":"range","key_hash":"\#(code("/h/a"))","range_end_hash":"\#(code("/z"))"}"#,
                #"{"kind":"range","key":"/a","range_end_hash":"\#(code("/h/b"))"}"#,
                #"{"kind":"range","key":"/a","range_end":"/z"}"#,
            ])
    }

    @Test func valuesOutsideTheBindingStayOut() throws {
        let both = PluginRequest(rpc: .txn, ops: put("/in/a").ops + put("/out").ops)
        let found = try ops("level = 'full'", [.of(both), .of(put("/out"))], binding: #"match.prefixes = ["/in/"]"#)
        #expect(
            found == [
                #"{"kind":"put","key":"/in/a","value_size":1,"value_hash":"\#(hash("v"))","value":"v"},"#
                    + #"{"kind":"put","key":"/out","value_size":1}"#
            ])
    }

    @Test func theFirstRuleThatMatchesSetsTheLevel() throws {
        let options = """
            level = 'metadata', rules = {
              { level = 'keys', denied = true }, { level = 'none', rpcs = { 'range' }, denied = false },
              { level = 'keys', users = { 'bob' }, roles = { 'x', 'ops' } }, { level = 'none', users = { '' } },
              { level = 'keys', users = { '*' }, prefixes = { '/named/' } } }
            """
        let cases: [(AuditRecord, String?)] = [
            (.of(get("/a")) { $0.isAllowed = false }, "keys"), (.of(get("/a")), nil), (.of(put("/a")), "metadata"),
            (.of(put("/a"), by: PluginIdentity(user: "bob")), "keys"), (.of(put("/named/a")), "keys"),
            (.of(put("/a"), by: PluginIdentity(user: "eve", roles: ["y", "ops"])), "keys"),
            (.of(put("/named/a"), by: PluginIdentity()), nil), (.of(PluginRequest(rpc: .status)), "metadata"),
        ]
        for (number, (record, level)) in cases.enumerated() {
            let found = try ops(options, [record]).first.map { $0 == "no ops" ? "metadata" : "keys" }
            #expect(found == level, "case \(number)")
        }
        let named = "rules = { { level = 'none', users = { '*' } } }"
        #expect(try ops(named, [.of(put("/a")), .of(put("/a"), by: PluginIdentity())]).count == 1)
    }

    @Test func eachOperationHasItsOwnLevel() throws {
        let options = """
            level = 'full', rules = { { level = 'none', prefixes = { '/n/' } },
              { level = 'metadata', prefixes = { '/m/' } }, { level = 'keys', prefixes = { '/k/' } } }
            """
        var compare = PluginOp(kind: .compare, key: Array("/n/".utf8), rangeEnd: Array("/z".utf8), value: [0x76])
        compare.target = .value
        let mixed = ["/n/a", "/m/a", "/k/a"].flatMap { put($0).ops }
        let found = try ops(
            options, [.of(PluginRequest(rpc: .txn, ops: mixed)), .of(PluginRequest(rpc: .txn, ops: [compare]))])
        #expect(
            found == [
                #"{"kind":"put"},{"kind":"put","key":"/k/a","value_size":1}"#,
                #"{"kind":"compare","key":"/n/","range_end":"/z","value_size":1}"#,
            ])
    }

    /// Event loops and the plugin thread write the same lines.
    @Test func aLineIsTheSameWhateverCameBefore() throws {
        let one = PluginLabel(id: "q", version: "1")
        let other = PluginLabel(id: "r", version: "1")
        func decision(
            _ plugin: PluginLabel, _ hook: PluginHook = .authz, _ verdict: DecisionRecord.Verdict = .allow,
            _ time: UInt32 = 0, text: String? = nil
        ) -> DecisionRecord {
            DecisionRecord(
                plugin: plugin, hook: hook, verdict: verdict, microseconds: time,
                detail: text.map { .init(text: $0, annotations: []) })
        }
        let usual = decision(one)
        let changes: [(inout AuditRecord) -> Void] = [
            { _ in }, { $0.code = 14 }, { $0.isAllowed = false }, { $0.decisions.append(usual) },
        ]
        let unusual = [
            decision(other), decision(one, .authn), decision(one, .authz, .changed), decision(one, .authz, .allow, 1),
            decision(one, text: "x"),
        ]
        let (hooks, sinks) = try fixture.events(
            "sink.open{ path = 'a' }:records{ level = 'keys' }", ["audit": "hook.records"],
            manifest: "failure.audit = \"open\"")
        let encoder = AuditEncoder(hooks.set)
        var records: [AuditRecord] = []
        func take(_ entry: AuditRecord) {
            records.append(entry)
            encoder.writeRecord(entry)
        }
        for change in changes {
            var entry = AuditRecord.of(put("/a")) { $0.decisions = [usual] }
            take(entry)
            entry.stage = .completed
            change(&entry)
            take(entry)
        }
        for decision in unusual.flatMap({ [$0, usual] }) { take(.of(put("/a")) { $0.decisions = [decision] }) }
        let written = try #require(encoder.finish())
        #expect(written.count == records.count)
        hooks.write(written)
        _ = hooks.flushAudit()
        #expect(sinks.lines.lines == (try records.flatMap { try lines("level = 'keys'", [$0]) }))
    }

    @Test func metricsCountWhatTheirRulesName() throws {
        let (hooks, _) = try fixture.events(
            """
            metric.bytes_total:from_records{ value = 'written_bytes', labels = { 'prefix' }, prefixes = { '/a/' } }
            metric.ops_total:from_records{ value = 'operations', labels = { 'result', 'stage', 'kind' } }
            """, ["audit": "hook.records"],
            manifest: """
                metrics.bytes_total = { type = "counter", labels = ["p"] }
                metrics.ops_total = { type = "counter", labels = ["r", "s", "k"] }
                """)
        _ = hooks.audit([
            .of(put("/a/1", "123")), .of(put("/b")) { $0.stage = .completed }, .of(get("/a/1")),
            .of(put("/a/1")) { $0.request.ops[0].isSkipped = true },
            .of(put("/a/1")) { $0.code = 8 },
            .of(put("/a/1")) {
                $0.code = 7
                $0.isAllowed = false
            },
        ])
        let found = hooks.set.metricFamilies().flatMap(\.samples).map { sample in
            sample.labels.dropFirst().map(\.value).joined(separator: " ") + " \(sample.value)"
        }
        #expect(
            found == [
                "/a/ 7.0", "other 3.0", "ok decided put 1.0", "ok completed put 1.0", "ok decided range 1.0",
                "failed decided put 1.0", "denied decided put 1.0",
            ])
    }
}
