// Property: no hook decides on a store that may lack writes, and no visible effect happens twice because a hook had
// to wait. Method: hooks that read, hooks that do not, and hooks that have effects before they read, first without
// and then with a read index.

import MoonraftRPC
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct ReadIndexTests {
    private static let reading = "hooks = [\"admit_validate\"]\ncapabilities = [\"kv.read\", \"store\"]"

    private let fixture: PluginFixture
    private let store = FakeStore()

    init() throws { fixture = try PluginFixture() }

    private func load(_ lua: String, manifest: String = reading) throws -> HookChain {
        try fixture.package("p", manifest: manifest, lua: lua)
        return HookChain(try fixture.load("[[plugin]]\nname = \"p\""), storeView: store)
    }

    @Test func aHookWaitsOnlyWhenItReads() throws {
        let loop = try load(
            """
            return { admit_validate = function(req)
              if req.key == '/free' then return true end
              if pcall(kv.get, '/freeze') and kv.get('/freeze') then return false, 'frozen' end
            end }
            """)
        loop.beginRequest(hasReadIndex: false)
        #expect(loop.validate(put("/free"), alice) == .allow)
        loop.beginRequest(hasReadIndex: false)
        #expect(loop.validate(put("/a"), alice) == .wait(for: .readIndex))
        #expect(loop.records.isEmpty)
        store.put(Array("/freeze".utf8), [])
        loop.beginRequest()
        #expect(loop.validate(put("/a"), alice) == .deny(code: .invalidArgument, text: "plugin p: frozen"))
    }

    @Test func whatOthersSeeHappensOnce() throws {
        let loop = try load(
            """
            return { admit_validate = function(req)
              local n = store.incr('n')
              if kv.get('/none') == nil then return false, tostring(n) end
            end }
            """)
        for n in 1...3 {
            loop.beginRequest(hasReadIndex: false)
            #expect(loop.validate(put("/a"), alice) == .wait(for: .readIndex))
            loop.beginRequest()
            #expect(loop.validate(put("/a"), alice) == .deny(code: .invalidArgument, text: "plugin p: \(n)"))
        }
    }

    @Test func aLimitCountsOnceAndOnlyItsReadWaits() throws {
        let loop = try load(
            """
            return { admit_validate = function(req)
              local is_within = limit.take('n', 2)
              if req.key == '/reads' then kv.get('/none') end
              return is_within
            end }
            """)
        loop.beginRequest(hasReadIndex: false)
        #expect(loop.validate(put("/reads"), alice) == .wait(for: .readIndex))
        let state = loop.state
        loop.suspend()
        loop.turn(to: state)
        #expect(loop.validate(put("/reads"), alice) == .allow)
        for expected in [Decision.allow, .deny(code: .invalidArgument, text: "plugin p: denied")] {
            loop.beginRequest(hasReadIndex: false)
            #expect(loop.validate(put("/a"), alice) == expected)
        }
    }

    @Test func aChainGoesOnWhereItStopped() throws {
        for (name, capabilities, body) in [
            ("first", "", "req:warn('first'); op:set_value(op.value .. '1')"),
            ("second", "\"kv.read\"", "op:set_value(op.value .. (kv.get('/suffix') or {value = '-'}).value)"),
            ("third", "", "op:set_value(op.value .. '3')"),
        ] {
            try fixture.package(
                name, manifest: "hooks = [\"admit_mutate\"]\ncapabilities = [\(capabilities)]",
                lua: "return { admit_mutate = function(req) local op = req:op(1) \(body) end }")
        }
        let set = try fixture.load(
            ["first", "second", "third"].enumerated().map { "[[plugin]]\nname = \"\($1)\"\norder = \($0)" }
                .joined(separator: "\n"))
        let loop = HookChain(set, storeView: store)
        var request = put("/a", "0")
        loop.beginRequest(hasReadIndex: false)
        let (stopped, isChanged) = loop.mutate(&request, alice)
        #expect(stopped == .wait(for: .readIndex) && isChanged)
        #expect(request.ops[0].value == Array("01".utf8))
        let state = loop.state
        loop.suspend()
        // Another request comes in between.
        var other = put("/b", "x")
        loop.beginRequest()
        #expect(loop.mutate(&other, alice).decision == .allow(warnings: ["first: first"]))
        store.put(Array("/suffix".utf8), Array("2".utf8))
        loop.turn(to: state)
        #expect(loop.mutate(&request, alice).decision == .allow(warnings: ["first: first"]))
        #expect(request.ops[0].value == Array("0123".utf8))
        #expect(loop.records.map(\.plugin.id) == ["first", "second", "third"])
    }

    @Test func anIdentityFromTheStoreIsNotKept() throws {
        let loop = try load(
            """
            return { authn = function(cred)
              local user = kv.get('/user')
              return user and { user = user.value } or nil
            end }
            """, manifest: "hooks = [\"authn\"]\ncapabilities = [\"kv.read\"]")
        func ask(hasReadIndex: Bool) -> String {
            loop.beginRequest(hasReadIndex: hasReadIndex)
            switch loop.authenticate(AuthnRequest(.token([1]))) {
            case .identity(let identity): return identity.user
            case .needsReadIndex: return "waits"
            default: return "refused"
            }
        }
        store.put(Array("/user".utf8), Array("ann".utf8))
        #expect(ask(hasReadIndex: false) == "waits" && ask(hasReadIndex: true) == "ann")
        store.delete(Array("/user".utf8))
        #expect(ask(hasReadIndex: false) == "waits" && ask(hasReadIndex: true) == "refused")
    }
}
