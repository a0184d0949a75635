// Property: no value below `plugins.secret-prefixes` gets out of a plugin into a file: not in records of any level, not
// through hooks that can write files, and not as a part of a text.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks

@Suite struct SecretPrefixTests {
    private static let secret = "{\"user\":\"root\",\"password\":\"correct horse\"}"

    private func fixture() throws -> (PluginFixture, MemorySink.Lines) {
        let fixture = try PluginFixture()
        let lines = MemorySink.Lines()
        fixture.environment.openSink = { options throws(SinkError) in try MemorySink(options: options, target: lines) }
        fixture.environment.secrets = SecretPrefixes(["/secrets/"])
        return (fixture, lines)
    }

    private func keyValue(_ key: String, _ value: String) -> PluginKeyValue {
        PluginKeyValue(
            key: Array(key.utf8), value: Array(value.utf8), createRevision: 2, modRevision: 2, version: 1)
    }

    @Test func recordsOfEveryLevelLeaveThemOut() throws {
        let (fixture, lines) = try fixture()
        try fixture.package(
            "p", manifest: "hooks = [\"init\", \"audit\"]\ncapabilities = [\"file.append\"]",
            lua: """
                local out, full
                return {
                  init = function() out = sink.open{ path = "a" } full = out:records{ level = "full" } end,
                  audit = function(rec)
                    for _, op in rec:ops() do out:write(op.key .. " " .. (op.value or "none") .. " " .. op.value_size) end
                    return full:write(rec) and out:write(rec:json{ level = "full" })
                  end }
                """)
        let events = try EventHooks(try fixture.load("[[plugin]]\nname = \"p\""))
        var compare = PluginOp(kind: .compare, key: Array("/secrets/a".utf8), value: Array(Self.secret.utf8))
        compare.target = .value
        var wide = PluginOp(
            kind: .compare, key: Array("/".utf8), rangeEnd: Array("0".utf8), value: Array(Self.secret.utf8))
        wide.target = .value
        let ops = [compare, wide] + put("/secrets/a", Self.secret).ops + put("/open", "visible").ops
        let record = AuditRecord(
            stage: .completed, id: "r", microseconds: 0, clusterID: 1, memberID: 1,
            request: PluginRequest(rpc: .txn, ops: ops), identity: alice)
        #expect(events.audit([record]) == [.written])
        let text = lines.lines.joined(separator: "\n")
        #expect(lines.lines.count == 6 && !text.contains("horse") && !text.contains("password"))
        #expect(text.contains("/secrets/a none \(Self.secret.utf8.count)") && text.contains("/open visible 7"))
        // A plain hash of a short value can be guessed.
        #expect(text.split(separator: "value_hash").count == 3)
    }

    @Test func hooksThatCanWriteFilesDoNotGetThem() throws {
        let (fixture, lines) = try fixture()
        try fixture.package(
            "p", manifest: "hooks = [\"init\", \"on_event\"]\ncapabilities = [\"file.append\", \"kv.read\"]",
            lua: """
                local out
                return {
                  init = function() out = sink.open{ path = "a" } end,
                  on_event = function(batch)
                    for _, event in ipairs(batch) do
                      local now = kv.get(event.key)
                      local all = kv.range{ prefix = event.key }
                      out:write(event.key .. " " .. tostring(event.value) .. " " .. tostring(now.value) .. " "
                        .. tostring(all[1].value))
                    end
                  end }
                """)
        let store = FakeStore()
        let events = try EventHooks(try fixture.load("[[plugin]]\nname = \"p\""), storeView: store)
        let batch = ["/secrets/a", "/open"].map { key in
            store.put(Array(key.utf8), Array("value".utf8))
            var event = HookEvent(type: "put", id: "2.0", revision: 2, sub: 0, time: 1, source: "c/d")
            event.keyValue = keyValue(key, "value")
            return event
        }
        // The hooks do not keep the store alive.
        withExtendedLifetime(store) { #expect(events.deliver(batch, to: 0).isTaken) }
        #expect(lines.lines == ["/secrets/a nil nil nil", "/open value value value"])
    }

    @Test func textsLoseEveryChunk() throws {
        let (fixture, _) = try fixture()
        try fixture.package(
            "p", manifest: "hooks = [\"admit_validate\"]\ncapabilities = [\"kv.read\"]",
            lua: """
                return { admit_validate = function(req)
                  local doc, old = json.decode(req.value), kv.get("/secrets/old")
                  log.warn("weak: " .. doc.password, { was = old.value })
                  req:annotate("password", doc.password)
                  return false, "the text " .. doc.password .. " was " .. old.value .. " before"
                end }
                """)
        let store = FakeStore()
        store.put(Array("/secrets/old".utf8), Array("hunter2".utf8))
        let chain = HookChain(try fixture.load("[[plugin]]\nname = \"p\""), storeView: store)
        chain.beginRequest(hasReadIndex: true)
        let decision = withExtendedLifetime(store) { chain.validate(put("/secrets/a", Self.secret), alice) }
        #expect(decision == .deny(code: .invalidArgument, text: "plugin p: the text <value> was <value> before"))
        let records = chain.records
        let texts =
            fixture.log.all.map { "\($0)" } + records.map { "\($0.detail?.text ?? "") \($0.detail?.annotations ?? [])" }
        #expect(texts.count > 2 && !texts.joined().contains("horse") && !texts.joined().contains("hunter2"))
    }

    @Test func theStateHasNoChunk() throws {
        let (fixture, _) = try fixture()
        try fixture.package(
            "p", manifest: "hooks = [\"admit_validate\"]\ncapabilities = [\"state\"]",
            lua: """
                return { admit_validate = function(req)
                  state.set("last", "it is " .. json.decode(req.value).password)
                  return false, (state.get("last"):gsub("[<>]", "|"))
                end }
                """)
        let chain = HookChain(try fixture.load("[[plugin]]\nname = \"p\""))
        chain.beginRequest(hasReadIndex: true)
        let decision = chain.validate(put("/secrets/a", Self.secret), alice)
        #expect(decision == .deny(code: .invalidArgument, text: "plugin p: it is |value|"))
    }

    @Test(arguments: [
        ("abc", "abc", "abc"), ("abcd", "xabcdx", "x<value>x"), ("0123456789", "45678 and 789", "<value> and 789"),
        ("aaaaaa", "aaaaaaaa", "<value>"), ("longer than the text", "than", "<value>"), ("none", "other", "other"),
    ])
    func chunks(_ value: String, _ text: String, _ expected: String) {
        var found = SecretText(Array(text.utf8))
        found.findChunks(of: Array(value.utf8))
        #expect((found.replaced == nil) == (text == expected))
        #expect(String(decoding: found.replaced ?? Array(text.utf8), as: UTF8.self) == expected)
    }

    @Test func aShortValueDoesNotHidePartsOfALongerOne() {
        var found = SecretText(Array("it is rootXYZpassUVW".utf8))
        for value in ["root", "pass", "rootXYZpassUVW"] { found.find(Array(value.utf8)) }
        #expect(found.replaced == Array("it is <value>".utf8))
    }
}
