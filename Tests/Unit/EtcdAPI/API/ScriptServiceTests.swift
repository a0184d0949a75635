// A member runs procedures, timers and jobs and dry runs, and takes the ends of keys through its scripts.

import Foundation
import MoonraftAdminWire
import MoonraftRPC
import MoonraftStateMachine
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct ScriptServiceTests {
    private static let script = """
        local M = { procedures = {}, timers = {}, jobs = {} }
        function M.admit_mutate(req)
          for _, op in req:ops() do
            for pair in op:deleted("in/") do
              assert(pair.value ~= "poison")
              kv.put("out/" .. pair.key, req.rpc)
            end
            if op.kind == "put" and op.value == "bad" then return false, "a bad value" end
          end
        end
        function M.procedures.add(args)
          if not args.by then return nil, "by is missing" end
          local sum = tonumber((kv.get("out/sum") or { value = 0 }).value) + args.by
          kv.put("out/sum", sum)
          return sum
        end
        function M.timers.tick(run) kv.put("out/tick", run.version) end
        function M.jobs.count(run)
          job.report("step", tostring(run.step))
          if run.step < run.args.steps then return "more" end
          kv.put("out/missed", run.missed.lease)
        end
        return M
        """

    private func withScripts(every: String = "24h", _ body: (ServedNode) throws -> Void) throws {
        let manifest = """
            writes = ["out/"]
            procedures.add = {}
            timers.tick.every = "\(every)"
            jobs.count.repairs = "each"
            """
        try withNode(plugin: (["admit_mutate"], Self.script), manifest: manifest, slowTime: .seconds(60)) { served in
            try body(served)
        }
    }

    private func value(_ key: String, _ served: ServedNode) -> String? {
        (try? served.read(key)).map { String(decoding: $0.value, as: UTF8.self) }
    }

    private func put(_ key: String, _ value: String, lease: Int64 = 0) -> Etcdserverpb_PutRequest {
        .with {
            $0.key = Data(key.utf8)
            $0.value = Data(value.utf8)
            $0.lease = lease
        }
    }

    private func attach(_ key: String, _ value: String, to id: Int64, ttl: Int64, _ served: ServedNode) {
        let grant = Etcdserverpb_LeaseGrantRequest.with {
            $0.id = id
            $0.ttl = ttl
        }
        #expect(served.call(.leaseGrant, grant.encoded) == .ok)
        #expect(served.call(.put, put(key, value, lease: id).encoded) == .ok)
    }

    @Test func aProcedureWritesOrRejects() throws {
        try withScripts { served in
            #expect(served.write("moonraft:call/test/add", #"{"by": 2}"#) == .ok)
            #expect(served.write("moonraft:call/test/add", "{}").message == "plugin test: by is missing")
            #expect(served.write("moonraft:call/test/none", "{}").code == .notFound)
            #expect(value("out/sum", served) == "2")
        }
    }

    @Test func aDryRunOfAProcedureReturnsItsResultAndWritesNothing() throws {
        try withScripts { served in
            var request = Moonraftpb_DryRunRequest()
            request.request.requestPut = put("moonraft:call/test/add", #"{"by": 5}"#)
            let response = try Moonraftpb_DryRunResponse(serializedBytes: try served.response(.dryRun, request.encoded))
            #expect(response.result == "5" && value("out/sum", served) == nil)
        }
    }

    @Test func aTimerKnowsTheVersionThatBeganItsRun() throws {
        try withScripts(every: "100ms") { served in #expect(eventually { value("out/tick", served) == "1.0.0" }) }
    }

    @Test func scriptsSeeHowEachKeyEnds() throws {
        try withScripts { served in
            attach("in/expired", "v", to: 1, ttl: 1, served)
            attach("in/revoked", "v", to: 2, ttl: 600, served)
            #expect(served.call(.put, put("in/deleted", "v", lease: 2).encoded) == .ok)
            #expect(served.delete("in/d", to: "in/e") == .ok)
            #expect(served.call(.leaseRevoke, Etcdserverpb_LeaseRevokeRequest.with { $0.id = 2 }.encoded) == .ok)
            #expect(eventually { value("in/expired", served) == nil })
            let ends = ["expired", "revoked", "deleted"].map { value("out/in/" + $0, served) }
            #expect(ends == ["lease_expire", "lease_revoke", "delete_range"])
        }
    }

    @Test func aFailingScriptMissesAnExpiryUntilAJobRepairsThat() throws {
        try withScripts { served in
            var timers: TimerTable { served.node.status.replicated.timers.withLock { $0 } }
            attach("in/a", "poison", to: 1, ttl: 1, served)
            #expect(eventually { timers.missed["test"]?.count == 1 } && value("in/a", served) == nil)

            var run = Moonraftpb_PluginRunJobRequest()
            run.name = "test/count"
            run.arguments = #"{"steps": 3}"#
            #expect(served.call(.pluginRunJob, run.encoded) == .ok)
            #expect(eventually { timers.missed.isEmpty } && value("out/missed", served) == "1")
            #expect(timers["test/count"]?.job?.findings.map(\.text) == ["1", "2", "3"])
            run.name = "test/none"
            #expect(served.call(.pluginRunJob, run.encoded).message.hasSuffix("there are test/count"))
        }
    }
}
