// Plugin tests, modes, shadows, trials and the checks of a package know scripts that write.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct ScriptToolTests {
    private static let manifest = """
        hooks = ["admit_mutate"]
        capabilities = ["kv.read"]
        writes = ["/copy/", "/count"]
        [procedures.add]
        [timers.clean]
        every = "1h"

        """
    private static let lua = """
        local M = { procedures = {}, timers = {} }
        function M.admit_mutate(req)
          for _, op in req:ops() do
            if op.kind == "put" and op:within("/from/") then op:put("/copy" .. op.key, op.value, { ttl = 60 }) end
          end
        end
        function M.procedures.add(args)
          local old = kv.get("/count")
          if args.by == 0 then return nil, "by must not be 0" end
          kv.put("/count", (old and tonumber(old.value) or 0) + args.by)
          return { sum = tonumber(kv.get("/count").value) }
        end
        function M.timers.clean(run)
          local found, more = kv.range{ prefix = "/copy/", limit = 1 }
          if found[1] then kv.delete(found[1].key) end
          if more then return "more" end
        end
        return M
        """

    private let fixture: PluginFixture
    private let store = FakeStore()
    private let add = ScriptCall(procedure: "p/add", arguments: Array(#"{"by": 2}"#.utf8))

    init() throws {
        fixture = try PluginFixture()
        try fixture.package("p", manifest: Self.manifest, lua: Self.lua)
    }

    private func chain(_ binding: String) throws -> HookChain {
        HookChain(try fixture.load("[[plugin]]\nname = \"p\"\n" + binding), storeView: store)
    }

    @Test func aPluginTestWritesCallsAndRunsTimers() throws {
        try fixture.write(
            "plugins/p/tests/p_test.lua",
            """
            test("all of it", function(t)
              local p = t.plugin{}
              t.equal(p:call("add", { by = 2 }).result, { sum = 2 })
              t.denied(p:call("add", { by = 0 }), "invalid_argument", "must not be 0")
              t.equal(p:kv_get("/count"), "2")
              local d = p:write{ rpc = "txn", ops = {
                { kind = "put", path = "success.0", key = "/from/a", value = "1" },
                { kind = "put", path = "success.1", key = "/from/b", value = "2" },
                { kind = "put", path = "failure.0", key = "/from/c", value = "3" } } }
              t.equal({ #d.added, d.added[1].author, d.added[1].ttl }, { 3, "p", 60 })
              t.equal({ p:kv_get("/copy/from/b"), p:kv_get("/copy/from/c") }, { "2" })
              t.equal(p:timer("clean").steps, 2)
              p:write{ rpc = "put", key = "/from/d", value = "4" }
              p:advance(59)
              t.equal({ p:kv_get("/copy/from/d"), p:kv_get("/copy/from/b") }, { "4" })
              p:advance(1)
              t.falsy(p:kv_get("/copy/from/d"))
            end)
            """)
        let report = try PluginTestRunner.run(path: fixture.root + "/plugins/p")
        #expect(report.succeeded, "\(report.text)")
    }

    @Test func aKeyAndTheKeysThatAreAddedToItGetOneLease() throws {
        var request = put("/from/a")
        var pool = LeasePool()
        var lastID = Int64(0)
        request.ops[0].ttl = 60
        request = PolicyRun(request, alice, through: try chain("")).request
        _ = pool.lease(for: 60, keys: LeasePool.maxKeys - 1, now: 0) { 7 }
        _ = request.writeSet(reads: nil, preconditions: nil) {
            pool.lease(for: $0, keys: $1, now: 0) {
                lastID += 1
                return lastID
            }
        }
        #expect(request.ops.map(\.lease) == [1, 1])
    }

    @Test func thePackageHasNoLintError() throws {
        let package = try PluginPackage(directory: fixture.root + "/plugins/p")
        #expect(PluginLint.errors(package, try PluginManifest(package)).map(\.message) == [])
    }

    @Test func modeWarnAddsNothingAndSaysSo() throws {
        let chain = try chain("mode = \"warn\"\n")
        let run = PolicyRun(put("/from/a"), alice, through: chain)
        #expect(run.decision == .allow(warnings: ["p: would add 1 write"]))
        #expect(run.request == put("/from/a") && chain.state.reads == nil)
        guard case .deny(let status) = PolicyRun(add.request, alice, through: chain, script: add).decision else {
            Issue.record("a call has succeeded without its writes")
            return
        }
        #expect(status.message == "plugin p: add would make 1 write, but the plugin is in mode warn")
    }

    @Test(arguments: [("", 0), ("sum = tonumber", 1), ("+ args.by", 1), ("ttl = 60", 1)])
    func aShadowDiffersByItsWritesAndItsResult(changed: String, differences: UInt64) throws {
        let edits = ["sum = tonumber": "total = tonumber", "+ args.by": "- args.by", "ttl = 60": "ttl = 6"]
        try fixture.package(
            "q", manifest: Self.manifest, lua: edits[changed].map { Self.lua.replacing(changed, with: $0) } ?? Self.lua)
        let chain = try chain("[[plugin]]\nname = \"q\"\nshadow_of = \"p\"\n")
        let write = PolicyRun(put("/from/a"), alice, through: chain)
        #expect(write.decision.isAllowed && write.request.added.map(\.ttl) == [60])
        let call = PolicyRun(add.request, alice, through: chain, script: add)
        #expect(call.result == Array(#"{"sum":2}"#.utf8))
        #expect(call.request.ops.map(\.value) == [Array("2".utf8)] && chain.state.reads?.plugins == ["p"])
        #expect(chain.set.plugins[1].shared.hookStatistics.reduce(0) { $0 + $1.differences } == differences)
    }

    @Test func aTrialListsWhatScriptsWouldWrite() throws {
        store.put(Array("/copy/old".utf8), [])
        let trial = try PolicyTrial(
            path: fixture.root + "/plugins/p", bindings: [], directory: "", asksAuthz: true, store: store)
        let requests = [put("/from/a"), add.request].map { RecordedRequest($0, place: "") } + trial.firstSteps
        #expect(
            requests.map { trial.ask($0)?.text }
                == [#"adds put "/copy/from/a""#, #"adds put "/count""#, #"adds delete_range "/copy/old""#])
    }

    @Test(arguments: [
        (
            "[procedures.other]\n",
            "the manifest has [procedures.other], but init.lua returns no function procedures.other"
        ),
        ("[timers.other]\ncron = \"0 25 * * *\"\n", "\"25\" is no hour from 0 to 23"),
        ("[timers.other]\nevery = \"1ms\"\n", "must be at least 100ms"),
        ("[timers.other]\n", "set either every or cron"),
    ])
    func aManifestThatDoesNotFitIsAnError(more: String, message: String) throws {
        try fixture.package("p", manifest: Self.manifest + more, lua: Self.lua)
        #expect(fixture.loadError("[[plugin]]\nname = \"p\"\n").contains(message))
    }

    @Test func noPluginMovesAnAddedWriteOutOfTheDeclaredPrefixes() throws {
        try fixture.package(
            "mover", manifest: "hooks = [\"admit_mutate\"]\npriority = 2000\n",
            lua: "return { admit_mutate = function(req) req:op(2):set_key('/elsewhere') end }")
        let chain = try chain("[[plugin]]\nname = \"mover\"\n")
        guard case .deny(let status) = PolicyRun(put("/from/a"), alice, through: chain).decision
        else {
            Issue.record("the write was moved")
            return
        }
        #expect(status.message.hasSuffix("it moves a write of p outside its prefixes"))
    }
}
