// A member's part in the plugins that the whole cluster shares: it checks a set, votes, and switches.

import Foundation
import Logging
import MoonraftPluginRuntime
import MoonraftPluginTools
import MoonraftRPC
import MoonraftStateMachine
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftPluginHost

@Suite struct SharedPluginTests {
    private let idle = (hooks: ["health"], lua: "return { health = function() end }")

    /// Pushes a set with one plugin, and asks for its activation.
    private func push(_ served: ServedNode, lua: String, test: String? = nil, digest wrong: String? = nil) throws {
        let manifest = "name = \"shared\"\nversion = \"1.0.0\"\napi = \"1\"\nhooks = [\"admit_validate\"]\n"
        var texts = [("init.lua", lua), ("plugin.toml", manifest)]
        if let test { texts.append(("tests/a_test.lua", test)) }
        let digest = try wrong ?? PluginPackage(name: "shared", files: texts.map { ($0.0, Array($0.1.utf8)) }).digest
        var files = Moonraftpb_PluginFiles()
        files.files = texts.map { path, text in
            .with {
                $0.path = path
                $0.data = Data(text.utf8)
            }
        }
        var chunk = Moonraftpb_PluginPutPieceRequest()
        chunk.digest = digest
        chunk.count = 1
        chunk.data = Data(files.encoded)
        var new = Moonraftpb_PluginPutSetRequest()
        new.set.bindings = "[[plugin]]\nname = \"shared\"\n"
        new.anyBase = true
        new.set.packages = [
            .with {
                $0.name = "shared"
                $0.version = "1.0.0"
                $0.digest = digest
            }
        ]
        new.set.author = "somebody else"
        new.set.message = "why"
        #expect(served.call(.pluginPutPiece, chunk.encoded) == .ok && served.call(.pluginPutSet, new.encoded) == .ok)
        let stored = served.node.status.replicated.plugins.withLock { $0.sortedSets.last }
        #expect(stored?.author == "" && stored?.message == "why", "a client cannot name the author")
        #expect(served.call(.pluginActivate) == .ok)
    }

    /// Runs `body` with a function that tells the member of the replicated state until no activation is in progress.
    private func following(
        _ served: ServedNode, _ body: (_ settle: () throws -> Moonraftpb_PluginListResponse) throws -> Void
    ) throws {
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let shared = SharedPlugins(
            try served.engine(), served.node, logger: logger,
            runTests: { try PluginTestRunner.firstFailure(of: $0, beside: $1, in: $2) }
        ) { _ in }
        shared.start()
        defer { shared.stop() }
        try body {
            var changes: UInt64?
            for _ in 0..<6 {
                let isSettled = eventually {
                    guard let list: Moonraftpb_PluginListResponse = try? served.ask(.pluginList) else { return false }
                    let cluster = served.node.status.replicated.plugins.withLock { $0 }
                    if cluster.changes != changes { shared.follow(cluster) }
                    changes = cluster.changes
                    return !list.hasPending
                }
                if isSettled { break }
            }
            #expect(shared.waitUntilLoaded(seconds: 30))
            return try served.ask(.pluginList)
        }
    }

    private func rejecting(_ text: String) -> String {
        "return { admit_validate = function() return false, '\(text)' end }"
    }

    @Test func aSetEvaluatesRequestsFromItsActivationUntilTheNextOne() throws {
        try withNode(plugin: idle) { served in
            try following(served) { settle in
                for text in ["first", "second"] {
                    try push(served, lua: rejecting(text))
                    _ = try settle()
                    #expect(served.write("k").message == "plugin shared: \(text)")
                }
                let previous = Moonraftpb_PluginActivateRequest.with { $0.target = .previous }
                #expect(served.call(.pluginActivate, previous.encoded) == .ok)
                let list = try settle()
                #expect(list.active == 1 && list.activation == 3)
                let ended = list.ended.map { "\($0.id) \($0.set) \($0.rollback) \($0.revision) \($0.reason)" }
                #expect(ended == ["1 1 false 1 ", "2 2 false 1 ", "3 1 true 1 "])
                #expect(list.ended.allSatisfy { $0.agreed == [served.node.memberID.rawValue] })
                #expect(served.write("k").message == "plugin shared: first")
                expect(try served.metrics(), toHave: ["moonraft_plugin_set": 1, "moonraft_plugin_set_loaded": 1])
                var none = Moonraftpb_PluginActivateRequest()
                none.target = .none
                #expect(served.call(.pluginActivate, none.encoded) == .ok)
                #expect(try settle().active == 0)
                #expect(served.write("k") == .ok)
            }
        }
    }

    @Test func anActivationPublishesAPluginEvent() throws {
        let lua = """
            local out
            return {
              init = function() out = sink.open{ path = "events", sync = "never" } end,
              on_event = function(batch)
                for _, e in ipairs(batch) do if e.type == "plugin" then out:write(e.fields.kind) end end
              end,
            }
            """
        try withNode(plugin: (["init", "on_event"], lua)) { served in
            try following(served) { settle in
                try push(served, lua: rejecting("no"))
                _ = try settle()
                #expect(served.lines("events", count: 1) == ["loaded"])
                try push(served, lua: "error('not today')")
                _ = try settle()
                #expect(served.lines("events", count: 2) == ["loaded", "failed"])
            }
        }
    }

    @Test func aMemberRejectsASetThatIsDamagedDoesNotStartOrFailsItsTests() throws {
        try withNode(plugin: idle) { served in
            try following(served) { settle in
                func expectRejection(_ part: String) throws {
                    let list = try settle()
                    let ended = try #require(list.ended.last)
                    #expect(
                        ended.reason.contains(part) && ended.member == served.node.memberID.rawValue, "\(ended.reason)")
                    #expect(list.active == 0 && served.write("k") == .ok)
                }
                try push(served, lua: rejecting("no"), digest: "sha256:" + String(repeating: "a", count: 64))
                try expectRejection("has the digest")
                try push(served, lua: "error('not today')")
                try expectRejection("not today")
                try push(served, lua: rejecting("no"), test: "test('the proof', function(t) t.fail('wrong') end)")
                try expectRejection("the proof")
            }
        }
    }

    /// Here the member learns of the set only from the result of its write.
    @Test(arguments: [true, false])
    func aWriteThatOtherPluginsHaveEvaluatedIsEvaluatedAgain(isLock: Bool) throws {
        try withNode(plugin: idle) { served in
            #expect(served.grantLease(1) == .ok)
            try push(served, lua: rejecting("too late"))
            #expect(served.node.propose(Command.pluginVote(1, by: served.node.memberID, rejection: ""), waiter: nil))
            #expect(eventually { served.node.status.replicated.plugins.withLock { $0.activation } == 1 })
            let call = try served.open(
                isLock ? .lock : .put, isLock ? Encoded.campaign("q", lease: 1) : Encoded.put("k"))
            #expect(served.isWaiting(call))
            try following(served) { _ throws in
                #expect(try call.end().status.message == "plugin shared: too late")
                #expect(served.node.store.currentRevision == 1)
            }
        }
    }
}
