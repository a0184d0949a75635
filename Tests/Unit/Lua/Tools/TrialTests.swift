// Property: a trial says what a policy would do to each request, from what is known about it, and nothing about requests
// of which too little is known. Method: requests and audit files written here.

import MoonraftTOML
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct TrialTests {
    private let fixture: PluginFixture
    private let store = FakeStore()

    init() throws {
        fixture = try PluginFixture()
        try fixture.package(
            "limits",
            manifest: "hooks = [\"init\", \"authz\", \"admit_mutate\", \"admit_validate\"]\n[config.most]\n"
                + "type = \"integer\"\ndefault = 3\n",
            lua: """
                local most
                return {
                  init = function(conf) most = conf.most end,
                  authz = function(req, id) if id.user == "eve" then return false, "not eve" end end,
                  admit_mutate = function(req)
                    if req.kind == "put" and req.key == "/c" then req:op(1):set_key("/d") end
                  end,
                  admit_validate = function(req)
                    for _, op in req:ops() do
                      if op.kind == "put" and op.value_size > most then return false, "too large" end
                      if op.kind == "put" and op.key == "/json" and op.value ~= "{}" then return false, "no JSON" end
                    end
                    if req.key == "/boom" then error("boom") end
                    if req.key == "/old" then req:warn("this key goes away") end
                  end,
                }
                """)
    }

    private func trial(_ bindings: String = "", asksAuthz: Bool = false) throws -> PolicyTrial {
        let document = try TOMLDocument.parse(text: bindings, file: "node.toml")
        return try PolicyTrial(
            path: fixture.root + "/plugins/limits", bindings: (document["plugin"]?.array ?? []).compactMap(\.table),
            directory: fixture.root, asksAuthz: asksAuthz, store: store)
    }

    @Test func findingsNameWhatWouldHappen() throws {
        let trial = try trial()
        func ask(_ request: PluginRequest) -> String? {
            trial.ask(RecordedRequest(request, place: "here")).map { "\($0.verdict): \($0.text)" }
        }
        #expect(ask(put("/a")) == nil)
        #expect(ask(put("/a", "long")) == "refused: too large")
        #expect(ask(put("/boom"))?.hasPrefix("failed: lua: ") == true)
        #expect(ask(put("/c")) == "changed: key \"/c\" becomes \"/d\"")
        #expect(ask(put("/old")) == "warned: this key goes away")
        #expect(trial.totals.requests == 5 && trial.totals.findings == 4)
        #expect(
            trial.totals.text.hasPrefix("5 requests: 1 would be refused, 1 would fail"), "\(trial.totals.text)")
    }

    /// The node may bind another version, in a mode without effect and with failures that count as consent.
    @Test func theNodesBindingIsUsed() throws {
        let trial = try trial(
            """
            [[plugin]]
            name = "limits"
            path = "/nowhere"
            digest = "sha256:\(String(repeating: "0", count: 64))"
            mode = "audit"
            allow_relax = true
            [plugin.match]
            prefixes = ["/a"]
            [plugin.config]
            most = 1
            [plugin.failure]
            admit_validate = "open"
            """)
        #expect(trial.ask(RecordedRequest(put("/a", "vv"), place: ""))?.verdict == .refused)
        #expect(trial.ask(RecordedRequest(put("/b", "vv"), place: "")) == nil)
    }

    /// A precondition is checked against the store, and a lease of the past is unknown.
    @Test func preconditionsCount() throws {
        try fixture.package(
            "limits", manifest: "hooks = [\"admit_validate\"]\ncapabilities = [\"kv.read\"]\n",
            lua: """
                return { admit_validate = function(req)
                  req:require{ prefix = "/t/", max_keys = 1, text = "one key is enough" }
                  if req:op(1).lease ~= 0 then return lease.get(req:op(1).lease) ~= nil end
                end }
                """)
        let past = EvaluatingStore.empty()
        let trial = try PolicyTrial(
            path: fixture.root + "/plugins/limits", bindings: [], directory: "", asksAuthz: false, store: past)
        #expect(trial.ask(RecordedRequest(put("/t/a"), place: "")) == nil)
        var both = put("/t/a")
        both.rpc = .txn
        both.ops.append(PluginOp(kind: .put, key: Array("/t/b".utf8)))
        for i in both.ops.indices { both.ops[i].path = "success.\(i)" }
        #expect(trial.ask(RecordedRequest(both, place: ""))?.text == "one key is enough")
        var leased = put("/t/a")
        leased.ops[0].lease = 7
        #expect(trial.ask(RecordedRequest(leased, place: "")) == nil && trial.totals.unknown == 1)
    }

    private func replay(_ files: [String: String], asksAuthz: Bool = true) throws -> (lines: [String], TrialTotals) {
        let trial = try trial(asksAuthz: asksAuthz)
        for (name, text) in files { try fixture.write(name, text) }
        var records = try RecordedRequests(files.keys.sorted().map { "\(fixture.root)/\($0)" })
        var lines: [String] = []
        while let record = try records.next() {
            if let finding = trial.ask(record) {
                lines.append(
                    String(TrialText.line(finding, about: record).dropFirst(fixture.root.count + 1).dropLast()))
            }
        }
        return (lines, trial.totals)
    }

    private func record(_ second: Int, _ ops: String, _ more: String = "", stage: String = "completed") -> String {
        "{\"id\":\"a-\(second)\",\"stage\":\"\(stage)\",\"time\":\"2026-01-01T00:00:0\(second)Z\",\"rpc\":\"put\""
            + "\(ops.isEmpty ? "" : ",\"ops\":[{\"kind\":\"put\",\(ops)}]")\(more)}\n"
    }

    private func rejection(by id: String) -> String {
        ",\"allowed\":false,\"plugins\":[{\"id\":\"\(id)\",\"verdict\":\"deny\"}]"
    }

    @Test func rejectionsOfOthersAreNotReleased() throws {
        let op = "\"key\":\"/a\",\"value\":\"v\""
        let records = [
            record(1, op, rejection(by: "rate-limit")), record(2, op, ",\"allowed\":false"),
            record(3, op, rejection(by: "limits")),
        ]
        let (_, totals) = try replay(["a": records.joined()])
        #expect(totals.requests == 3 && totals.released == 1)
    }

    @Test func aVerdictThatDependsOnALeaseIsNotGuessed() throws {
        try fixture.package(
            "limits", manifest: "hooks = [\"admit_validate\"]\n",
            lua: """
                return { admit_validate = function(req)
                  req:require{ prefix = "/locks/", max_ttl = 60, text = "a short lease" }
                end }
                """)
        let trial = try PolicyTrial(
            path: fixture.root + "/plugins/limits", bindings: [], directory: "", asksAuthz: false, store: .empty())
        func ask(_ key: String, lease: Int64 = 0, keepsLease: Bool = false) -> String? {
            var request = put(key)
            request.ops[0].lease = lease
            request.ops[0].ignoreLease = keepsLease
            return trial.ask(RecordedRequest(request, place: ""))?.text
        }
        #expect(ask("/locks/a") == "a short lease")
        #expect(ask("/other", lease: 7) == nil && trial.totals.unknown == 0)
        #expect(ask("/locks/a", lease: 7) == nil && trial.totals.unknown == 1)
        #expect(ask("/locks/a", keepsLease: true) == nil && trial.totals.unknown == 2)
        #expect(trial.usesStore)
    }

    /// Two members have a trail each, and each request has two records.
    @Test func recordsComeInTheOrderOfTime() throws {
        let (lines, totals) = try replay([
            "a": record(1, "\"key\":\"/a\",\"value\":\"long\"", stage: "decided")
                + record(1, "\"key\":\"/a\",\"value\":\"long\"", ",\"allowed\":false")
                + record(4, "\"key\":\"/a\",\"value\":\"v\"", ",\"user\":\"eve\""),
            "b": record(2, "\"key_b64\":\"/w==\",\"value_b64\":\"/////w==\"")
                + record(3, "\"key\":\"/a\",\"value\":\"v\"")
                + "{\"unfinished",
        ])
        #expect(
            lines == [
                "a:2: put \"/a\": refused by limits: too large (was refused)",
                "b:1: put \"\u{FFFD}\": refused by limits: too large",
                "a:3: put \"/a\" by eve: refused by limits: not eve",
            ])
        #expect(totals.requests == 4 && totals.released == 0)
    }

    /// A record without values still has their sizes.
    @Test func unknownValuesAreNotGuessed() throws {
        let (lines, totals) = try replay([
            "a": record(1, "\"key\":\"/a\",\"value_size\":9") + record(2, "\"key\":\"/json\",\"value_size\":2")
                + record(3, "\"key_hash\":\"00\",\"value_size\":2") + record(4, "") + "{\"checkpoint\":1}\n"
                + record(5, "\"key\":\"/a\",\"value_size\":1", rejection(by: "limits"))
        ])
        #expect(lines == ["a:1: put \"/a\": refused by limits: too large"])
        #expect(totals.requests == 5 && totals.unknown == 3 && totals.released == 1)
    }

    @Test func aDamagedFileIsNamed() throws {
        #expect(throws: PluginError.self) { try replay(["a": "{\"id\":\n"]) }
        #expect(throws: PluginError.self) { try replay(["a": record(1, "") + "no JSON\n" + record(2, "")]) }
    }

    /// The audit of the level "full" has everything that a hook sees.
    @Test func aRecordReturnsToTheSameRequest() throws {
        var request = PluginRequest(
            rpc: .txn,
            ops: [
                PluginOp(kind: .compare, key: [1, 0xFF], value: [2]), PluginOp(kind: .put, key: [3], value: [0xFE]),
                PluginOp(kind: .range, key: [4], rangeEnd: [5]), PluginOp(kind: .deleteRange, key: [6], rangeEnd: [0]),
            ])
        request.ops[0].target = .value
        request.ops[0].result = .notEqual
        request.ops[1].lease = 7
        request.ops[1].ignoreLease = true
        request.ops[2].limit = 8
        request.ops[2].revision = 9
        request.ops[2].keysOnly = true
        request.ops[3].previousKV = true
        for i in request.ops.indices { request.ops[i].path = "success.\(i)" }
        var options = AuditJSONOptions()
        options.level = .full
        let entry = AuditRecord(
            stage: .completed, id: "x", microseconds: 1_000_000, clusterID: 1, memberID: 2, request: request,
            identity: alice)
        let writer = AuditRecordJSON(options: options)
        try fixture.write("full", String(decoding: writer.encode(entry), as: UTF8.self) + "\n")
        var records = try RecordedRequests([fixture.root + "/full"])
        let found = try #require(try records.next())
        #expect(found.request == request)
        #expect(found.time == 1 && found.identity.user == "alice" && found.identity.roles == ["writer"])
        #expect(!found.hidesKeys && !found.hidesValues)
    }
}
