// Streams end when the plugins would no longer admit them, and not before.

import MoonraftBase
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct AccessReviewTests {
    private typealias Response = Etcdserverpb_WatchResponse

    /// Keys of the store switch its rules on.
    private let plugin = (
        hooks: ["authn", "authz"],
        lua: """
        return {
          authn = function(cred)
            if not kv.get("expired") and cred.token:equals("good") then return { user = "guest" } end
          end,
          authz = function(req)
            if req.rpc ~= "watch" then return end
            if kv.get("broken") then error("broken") end
            if req.key == "counted" and store.incr("watches") > 1 then return false end
            return not kv.get("deny " .. req.key)
          end,
        }
        """
    )
    private let token = [("token", "good")]
    private let resumable = RPCStatus(.unavailable, "etcdserver: invalid auth token")

    private func watch(_ key: String, _ served: ServedNode, as token: CallHeaders) throws -> InProcessCall {
        let stream = try InProcessCall(served, .watch, Encoded.watch(key), as: token)
        #expect(try !stream.take(Response.self).canceled)
        return stream
    }

    private func review(_ served: ServedNode) throws {
        try served.onLoop { services in
            services.path.context.loop.batch { services.path.accessReview?.reviewStreams(dueAt: .distantFuture) }
        }
    }

    @Test func aWatchDoesNotOutliveItsRuleButTheOthersOfItsStreamContinue() throws {
        try withNode(plugin: plugin) { served in
            let stream = try watch("a", served, as: token)
            try stream.request(Encoded.watch("b"))
            #expect(try stream.take(Response.self).created)
            #expect(served.write("deny a") == .ok)
            try review(served)
            let ended: Response = try stream.take()
            #expect(ended.watchID == 0 && ended.cancelReason == RPCStatus.permissionDenied.description)
            #expect(served.write("a") == .ok && served.write("b") == .ok)
            #expect(try stream.take(Response.self).watchID == 1)
        }
    }

    @Test(arguments: ["expired", "broken"])
    func aStreamThatNeedsANewAdmissionEndsSoThatItsClientResumes(cause: String) throws {
        try withNode(plugin: plugin) { served in
            let stream = try watch("a", served, as: token)
            #expect(served.write("e/1") == .ok)
            let election = V3electionpb_LeaderRequest.with { $0.name = .init("e".utf8) }
            let observer = try InProcessCall(served, .observe, election.encoded, as: token)
            _ = try observer.take(V3electionpb_LeaderResponse.self)
            #expect(served.write(cause) == .ok)
            try review(served)
            #expect(stream.end() == resumable && observer.end() == .invalidToken)
        }
    }

    @Test func aMemberThatCannotLoadTheActiveSetEndsItsWatches() throws {
        try withNode(plugin: plugin) { served in
            let stream = try watch("a", served, as: token)
            let engine = try served.engine()
            engine.required.store(1, ordering: .releasing)
            // A set that is still loading ends nothing.
            try review(served)
            expect(try served.metrics(), toHave: ["etcd_debugging_mvcc_watcher_total": 1])
            engine.loadFailure.store(.administratorsKnown, ordering: .relaxed)
            try review(served)
            #expect(stream.end() == .pluginsMissing)
        }
    }

    @Test func aLimitOnNewWatchesEndsNoRunningOne() throws {
        try withNode(plugin: plugin) { served in
            let stream = try watch("counted", served, as: token)
            try review(served)
            #expect(served.write("counted") == .ok)
            #expect(try stream.take(Response.self).events.count == 1)
        }
    }

    @Test func aLimitOnNewWatchesHidesNoDenial() throws {
        try withNode(plugin: plugin) { served in
            let stream = try watch("counted", served, as: token)
            #expect(served.write("deny counted") == .ok)
            try review(served)
            #expect(try stream.take(Response.self).cancelReason == RPCStatus.permissionDenied.description)
        }
    }

    @Test func theEndOfAPluginsTokenLeavesTheTokensOfTheClusterAlone() throws {
        try withNode(plugin: plugin) { served in
            served.switchAuthenticationOn()
            let root = try served.logIn("root")
            let ofCluster = try watch("open", served, as: try served.logIn("guest"))
            let ofPlugin = try watch("open", served, as: token)
            #expect(served.write("expired", as: root) == .ok)
            try review(served)
            #expect(ofPlugin.end() == resumable)
            #expect(served.write("open", as: root) == .ok)
            #expect(try ofCluster.take(Response.self).events.count == 1)
        }
    }
}
