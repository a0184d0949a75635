// What the decisions of plugins do to requests: scope, warnings, leases, locks, and members that lack the plugins.

import Foundation
import MoonraftBase
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct PluginDecisionTests {
    private let mover = (
        hooks: ["admit_mutate"],
        lua: """
        return { admit_mutate = function(req)
          for _, op in req:ops() do
            if op.kind ~= "compare" and op.key ~= "to" then op:set_key("to") end
          end
        end }
        """
    )

    private func warnings(_ served: ServedNode, _ key: String) throws -> [String] {
        let end = try served.open(.put, Encoded.put(key)).end()
        #expect(end.status == .ok)
        return end.trailers.filter { $0.name == "moonraft-plugin-warning" }.map(\.value)
    }

    @Test func aBindingEvaluatesEveryKindOfRequestThatTouchesItsPrefix() throws {
        try withNode(plugin: (["authz"], "return { authz = function() return false end }")) { served in
            try served.rebind("[plugin.match]\nprefixes = [\"m/\"]")
            for method in [MoonraftAPI.Method.range, .rangeStream, .deleteRange] {
                #expect(try served.outcome(method, Encoded.range("a", to: "m/")) == .ok, "\(method)")
                #expect(try served.outcome(method, Encoded.range("a", to: "n")) == .permissionDenied, "\(method)")
            }
            for (end, isRejected) in [("m/", false), ("n", true)] {
                let watch = try served.open(.watch, Encoded.watch("a", to: end))
                #expect(try watch.take(Etcdserverpb_WatchResponse.self).canceled == isRejected)
            }
            #expect(served.write("a") == .ok && served.write("m/a") == .permissionDenied)
            #expect(served.call(.txn, Encoded.txn(putting: ["a", "m/a"])) == .permissionDenied)
            #expect(served.call(.lock, Encoded.campaign("m", lease: 0)) == .permissionDenied)
            #expect(try served.outcome(.observe, Encoded.name("m")) == .permissionDenied)
            #expect(served.call(.status) == .ok)
        }
    }

    @Test func aRequestWithALeaseIsEvaluatedByTheKeysOfThatLease() throws {
        let gate = """
            return { authz = function(req)
              if req.value == "owner" then return end
              for _, op in req:ops() do if op:touches("m/") then return false end end
            end }
            """
        try withNode(plugin: (["authz"], gate)) { served in
            try served.rebind("[plugin.match]\nprefixes = [\"m/\"]")
            for (lease, key, status) in [(Int64(1), "free", RPCStatus.ok), (2, "m/a", .permissionDenied)] {
                #expect(served.grantLease(lease) == .ok)
                #expect(served.call(.put, Encoded.put(key, "owner", lease: lease)) == .ok)
                #expect(served.call(.put, Encoded.put("other", lease: lease)) == status)
                let renewal = try served.open(.leaseKeepAlive, Encoded.id(lease))
                renewal.closeSend()
                #expect(try renewal.end().status == status)
                #expect(served.call(.leaseTimeToLive, Encoded.id(lease)) == status)
                #expect(served.call(.leaseRevoke, Encoded.id(lease)) == status)
            }
            #expect(served.call(.leaseRevoke, Encoded.id(3)).code == .notFound)
        }
    }

    @Test func aHookLearnsAllAboutALeaseAndEarlierHooksCountOnce() throws {
        let lua = """
            return {
              authz = function(req) req:warn("early") end,
              admit_mutate = function(req) req:op(1):set_key(req.key .. "!") end,
              admit_validate = function(req)
                local found = lease.get(tonumber(req.value))
                if not found then return req:warn("none") end
                local isRunning = found.remaining > 500 and found.remaining <= 600
                req:warn(table.concat({ found.ttl, tostring(isRunning), found.key_count, found.keys[1] or "-" }, " "))
              end,
            }
            """
        try withNode(plugin: (["authz", "admit_mutate", "admit_validate"], lua)) { served throws in
            #expect(served.grantLease(7) == .ok && served.call(.put, Encoded.put("held", "7", lease: 7)) == .ok)
            for (lease, expected) in [("7", "test: 600 true 1 held!"), ("8", "test: none")] {
                let end = try served.open(.put, Encoded.put("k", lease)).end()
                let warnings = end.trailers.filter { $0.name == "moonraft-plugin-warning" }.map(\.value)
                #expect(end.status == .ok && warnings == ["test: early", expected])
                #expect(try served.read("k!")?.value.asText == lease)
            }
        }
    }

    @Test func inModeWarnARejectionOnlyShowsInTheResponse() throws {
        let lua = """
            return { admit_validate = function(req)
              if req.key == "bad" then return false, "not this" end
              if req.key == "guarded" then req:require{ key = "pass", exists = true, text = "no pass" } end
            end }
            """
        try withNode(plugin: (["admit_validate"], lua)) { served in
            // Without an audit there is no record that an id could name.
            #expect(served.write("guarded") == RPCStatus(.failedPrecondition, "plugin test: no pass"))
            try served.rebind("mode = \"warn\"")
            #expect(try warnings(served, "good").isEmpty)
            #expect(try warnings(served, "bad") == ["test: not this"])
            #expect(try warnings(served, "guarded") == ["test: no pass"])
            let status: Etcdserverpb_StatusResponse = try served.ask(.status)
            #expect(status.errors.isEmpty && status.header.revision == 4)
            let response = try served.http("POST", "/v3/kv/put", body: #"{"key":"YmFk"}"#)
            #expect(
                response.status == 200 && response.headers["grpc-trailer-moonraft-plugin-warning"] == "test: not this")
        }
    }

    @Test func conditionsHoldForLocksToo() throws {
        let lua = """
            return { admit_validate = function(req)
              req:require{ prefix = "q/", max_keys = 0, text = "closed", code = "resource_exhausted" }
            end }
            """
        try withNode(plugin: (["admit_validate"], lua)) { served in
            let status = served.call(.lock, Encoded.campaign("q", lease: 0))
            #expect(status == RPCStatus(.resourceExhausted, "plugin test: closed"))
            #expect(served.call(.lock, Encoded.campaign("r", lease: 0)) == .ok)
        }
    }

    @Test func aChangedRequestIsTheOneThatIsServedAndCheckedAgain() throws {
        try withNode(plugin: mover) { served in
            try served.rebind("[plugin.match]\nrpcs = [\"put\", \"txn\", \"range\", \"delete_range\"]")
            #expect(served.write("from") == .ok)
            #expect(try served.read("from")?.key.asText == "to")
            let streamed: Etcdserverpb_RangeStreamResponse = try served.open(.rangeStream, Encoded.range("a")).take()
            let txn: Etcdserverpb_TxnResponse = try served.ask(.txn, Encoded.txn(reading: "a"))
            #expect(streamed.rangeResponse.count == 1 && txn.responses.map(\.responseRange.count) == [1])
            let deleted: Etcdserverpb_DeleteRangeResponse = try served.ask(.deleteRange, Encoded.range("a"))
            #expect(deleted.deleted == 1)
            let twice = served.call(.txn, Encoded.txn(putting: ["a", "b"]))
            #expect(twice == RPCStatus(.invalidArgument, "etcdserver: duplicate key given in txn request"))
            let lock = served.call(.lock, Encoded.campaign("q", lease: 0))
            #expect(lock == RPCStatus(.failedPrecondition, "moonraft: a plugin changed a key of a lock or an election"))
        }
    }

    @Test func aUserNeedsPermissionToTheKeyThatAPluginChose() throws {
        try withUsers(plugin: mover) { served, root, guest in
            try served.rebind("[plugin.match]\nrpcs = [\"put\", \"txn\", \"range\", \"delete_range\"]")
            #expect(served.write("open", as: root) == .ok)
            for method in [MoonraftAPI.Method.put, .range, .rangeStream, .deleteRange, .unlock] {
                #expect(try served.outcome(method, Encoded.name("open"), as: guest) == .permissionDenied, "\(method)")
            }
            #expect(served.call(.txn, Encoded.txn(reading: "open"), metadata: guest) == .permissionDenied)
        }
    }

    @Test func anObserverNeedsTheConsentToAWatch() throws {
        try withNode(plugin: (["authz"], "return { authz = function(req) return req.rpc ~= 'watch' end }")) {
            served throws in
            #expect(served.write("q/1") == .ok && served.call(.leader, Encoded.name("q")) == .ok)
            #expect(try served.outcome(.observe, Encoded.name("q")) == .permissionDenied)
        }
    }

    @Test func aMemberThatCannotLoadThePluginsOfTheClusterRejectsWhatTheyWouldEvaluate() throws {
        try withNode(plugin: (["authz"], "return { authz = function() end }")) { served in
            try served.rebind("[plugin.match]\nprefixes = [\"elsewhere/\"]")
            let engine = try served.engine()
            #expect(try served.http("GET", "/readyz/plugins").status == 200)
            expect(try served.metrics(), toHave: ["moonraft_plugin_set_loaded": 1])
            engine.loadFailure.store(.administratorsUnknown, ordering: .relaxed)
            engine.required.store(1, ordering: .releasing)
            let calls: [(MoonraftAPI.Method, [UInt8])] = [
                (.put, Encoded.put("k")), (.range, Encoded.range("k")), (.rangeStream, Encoded.range("k")),
                (.leaseKeepAlive, Encoded.id(1)), (.snapshot, []), (.lock, Encoded.campaign("q", lease: 1)),
                (.unlock, Encoded.name("q/1")), (.status, []),
            ]
            for (method, message) in calls {
                #expect(try served.outcome(method, message) == .pluginsMissing, "\(method)")
            }
            #expect(try served.open(.watch, Encoded.watch("k")).take(Etcdserverpb_WatchResponse.self).canceled)
            // The operator must be able to replace them, unless they may be the ones that identify administrators.
            #expect(served.call(.pluginList) == .pluginsMissing)
            engine.loadFailure.store(.administratorsKnown, ordering: .relaxed)
            #expect(served.call(.pluginList) == .ok)
            #expect(try served.http("GET", "/readyz/plugins").status == 503)
            expect(try served.metrics(), toHave: ["moonraft_plugin_set_loaded": 0])
        }
    }

    @Test func requestsWaitWhileThePluginsOfTheClusterAreLoaded() throws {
        try withNode(plugin: (["authz"], "return { authz = function() end }")) { served in
            let engine = try served.engine()
            engine.required.store(1, ordering: .releasing)
            let put = Encoded.put("k")
            let range = Encoded.range("k")
            let calls = [try served.open(.put, put), try served.open(.rangeStream, range)]
            #expect(calls.allSatisfy(served.isWaiting))
            engine.required.store(0, ordering: .releasing)
            for call in calls { #expect(try call.end().status == .ok) }
        }
    }

    @Test func theListOfPluginsCountsCallsRejectionsAndErrors() throws {
        let lua = """
            return { authz = function(req)
              if req.key == "broken" then error("broken") end
              return req.key ~= "bad"
            end }
            """
        try withNode(plugin: (["authz"], lua)) { served in
            for key in ["good", "good", "bad", "bad", "bad", "broken"] { _ = served.write(key) }
            // A hook that fails rejects its request, too.
            let list = try served.engine().listJSON
            #expect(list.hasPrefix(#"[{"id":"test","name":"test","version":"1.0.0","digest":"sha256:"#))
            #expect(list.contains(#""mode":"enforce","hooks":["authz"],"calls":6,"denies":4,"errors":1,"#))
            let labels = #"plugin="test",hook="authz""#
            expect(
                try served.metrics(),
                toHave: [
                    "moonraft_plugin_calls_total{\(labels)}": 6, "moonraft_plugin_duration_seconds_count{\(labels)}": 6,
                ])
        }
    }
}
