// Property: an identity is what the hook returned, within its limits, and is reused exactly as long as
// docs/plugins/hooks.md allows. Method: a hook that counts its calls, and a clock that the test moves.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct IdentityTests {
    private let fixture: PluginFixture
    private let token = AuthnRequest(.token([1]))

    init() throws { fixture = try PluginFixture() }

    private func identity(_ outcome: AuthnOutcome) -> PluginIdentity? {
        if case .identity(let identity) = outcome { return identity }
        return nil
    }

    @Test(arguments: [
        ("", 60.0), ("cache = 10", 10), ("cache = 9999", 3600), ("expires = time.now() + 5", 5),
        ("cache = 10, expires = time.now() + 99", 10),
    ])
    func anIdentityIsReusedUntilItsTimeEnds(_ fields: String, _ seconds: Double) throws {
        let loop = try fixture.loop(
            hook: "authn", body: "calls = calls + 1 return { user = 'u' .. calls, \(fields) }", head: "local calls = 0")
        let end = fixture.clock.now + seconds
        for wait in [0, seconds - 0.5] {
            fixture.clock.advance(wait)
            #expect(identity(loop.authenticate(token))?.user == "u1" && loop.identityHolds == end)
        }
        fixture.clock.advance(0.5)
        #expect(identity(loop.authenticate(token))?.user == "u2")
    }

    @Test func anIdentityThatIsNotKeptDoesNotHoldLikeTheOneBefore() throws {
        let loop = try fixture.loop(
            hook: "authn", body: "if a.token:length() == 2 then a:metadata('x') end return { user = 'u' }")
        let holds = [[1], [1, 1], [2]].map { (token: [UInt8]) in
            _ = loop.authenticate(AuthnRequest(.token(token)))
            return loop.identityHolds > 0
        }
        #expect(holds == [true, false, true])
    }

    @Test func anIdentityHasEveryField() throws {
        let loop = try fixture.loop(
            hook: "authn", body: "return { user = a.kind .. a.user, roles = { 'a', 'b' }, expires = 1800000000 }")
        var request = AuthnRequest(.password(user: "-ann", password: [1]))
        request.peer = "h:1"
        let found = try #require(identity(HookChain(loop.set, role: .worker).authenticate(request)))
        #expect(found.user == "password-ann" && found.roles == ["a", "b"] && found.expires == 1_800_000_000)
        #expect(found.peer == "h:1" && found.source == .plugin)
    }

    @Test(arguments: [
        ("user = ('u'):rep(256), roles = roles(256, 256), cache = 0", true), ("user = ('u'):rep(257)", false),
        ("user = ''", false), ("user = 'u', roles = roles(4096, 1)", true),
        ("user = 'u', roles = roles(4097, 1)", false),
        ("user = 'u', roles = roles(257, 256)", false), ("user = 'u', claims = { a = ('c'):rep(262000) }", true),
        ("user = 'u', claims = { a = ('c'):rep(262144) }", false), ("user = 'u', claims = { 'a' }", false),
        ("user = 'u', claims = { a = { a.token } }", false), ("user = 'u', claims = { a = { [a.token] = 1 } }", false),
        ("user = 'u', roles = roles(1, 257)", false),
        ("user = 'u', cache = -1", false), ("user = 'u', expires = math.huge", false),
    ])
    func namesAndRolesHaveLimits(_ fields: String, _ isGood: Bool) throws {
        let loop = try fixture.loop(
            hook: "authn", body: "return { \(fields) }",
            head: "local function roles(n, size) local t = {} for i = 1, n do t[i] = ('r'):rep(size) end return t end")
        #expect((identity(loop.authenticate(token)) != nil) == isGood)
        #expect(loop.records.map(\.verdict) == [isGood ? .allow : .error])
    }

    @Test(arguments: ["return { user = 'u' }", "return false", "error('x')"], ["warn", "audit"])
    func onlyAnEnforcedPluginDecidesAboutACredential(_ body: String, _ mode: String) throws {
        let loop = try fixture.loop(hook: "authn", body: body, binding: "mode = \"\(mode)\"")
        for _ in 0..<2 {
            guard case .pass = loop.authenticate(token) else { return _ = Issue.record("the plugin decided") }
        }
        #expect(loop.records.count == 2)
    }

    @Test func aRejectedCredentialIsLoggedWithoutItsSecret() throws {
        let loop = try fixture.loop(hook: "authn", body: "if a.kind == 'password' then return false end")
        var request = AuthnRequest(.password(user: "ann", password: [0x78]))
        request.peer = "h:1"
        _ = HookChain(loop.set, role: .worker).authenticate(request)
        request.credential = .token([0x78])
        _ = loop.authenticate(request)
        #expect(
            fixture.logged("credential rejected") == [
                "warn hook=authn kind=password user=ann peer=h:1 reason=refused",
                "warn hook=authn kind=token peer=h:1 reason=no plugin knows it",
            ])
    }

    @Test func aFullCacheForgetsEndedIdentitiesFirst() {
        var cache = TokenCache()
        func known(at now: Double) -> [UInt8] { (1...4).filter { cache.find([$0], now: now) != nil } }
        cache.keep([1], alice, until: 5, now: 0, maximum: 2)
        cache.keep([2], alice, until: 50, now: 0, maximum: 2)
        cache.keep([3], alice, until: 50, now: 5, maximum: 2)
        #expect(known(at: 5) == [2, 3])
        cache.keep([4], alice, until: 50, now: 5, maximum: 2)
        #expect(known(at: 5) == [4])
    }

    @Test func theCacheIsAlsoBoundedInBytes() throws {
        let claims = try Claims(.table([("a", .string([UInt8](repeating: 0, count: 250 << 10)))]))
        var cache = TokenCache()
        for token in 0...UInt8.max {
            cache.keep([token], PluginIdentity(claims: claims), until: 50, now: 0, maximum: 4096)
        }
        let kept = (0...UInt8.max).count { cache.find([$0], now: 0) != nil }
        #expect(kept > 0 && kept * claims.encoded.count <= TokenCache.maxBytes)
    }

    @Test(arguments: [("", false), ("bearer = true", true), ("session = 's'", true)])
    func aLoginCannotLoseItsClaims(_ fields: String, _ isAccepted: Bool) throws {
        let loop = try fixture.loop(hook: "authn", body: "return { user = 'u', claims = { a = 1 }, \(fields) }")
        let outcome = HookChain(loop.set, role: .worker).authenticate(AuthnRequest(.password(user: "u", password: [1])))
        #expect((identity(outcome) != nil) == isAccepted)
    }

    @Test func aChangeOfTheClaimsEndsWithTheCall() throws {
        let loop = try fixture.loop(
            hook: "authz", body: "a:warn(tostring(b.claims.team)) b.claims.team = 'changed' a:warn(b.claims.team)")
        let ann = PluginIdentity(user: "ann", claims: try Claims(.table([("team", .text("shop"))])))
        let expected = ["shop", "shop", "nil"].map { Decision.allow(warnings: ["p: " + $0, "p: changed"]) }
        #expect([ann, ann, alice].map { loop.authorize(put("/a"), $0) } == expected)
    }

    @Test func aDecisionAboutClaimsIsNotReusedForOtherClaims() throws {
        try fixture.package(
            "p", manifest: #"hooks = ["init", "authz"]"#,
            lua: "return { init = function() hook.pure('authz') end, authz = function(_, id) return id.claims.mfa end }"
        )
        let loop = HookChain(try fixture.load("[[plugin]]\nname = \"p\""))
        let callers = try [true, true, false].map {
            PluginIdentity(user: "ann", claims: try Claims(.table([("mfa", .boolean($0))])))
        }
        #expect(callers.map { loop.authorize(put("/a"), $0).isAllowed } == [true, true, false])
    }

    @Test func onlyAHookThatReadsUnknownClaimsCannotBeReplayed() throws {
        let loop = try fixture.loop(hook: "authz", body: "return a.key == '/a' or b.claims.mfa == true")
        let hasRead = ["/a", "/b"].map { key in
            _ = loop.authorize(put(key), PluginIdentity(user: "ann", claims: nil))
            return loop.scope.hasReadHiddenValue
        }
        #expect(hasRead == [false, true])
    }

    @Test func aHookNeverSeesTheCallerBefore() throws {
        let loop = try fixture.loop(
            hook: "authz", body: "a:warn(table.concat({ b.user or '-', b.source, table.unpack(b.roles) }, ' '))")
        let callers = [alice, PluginIdentity(user: "bob", roles: ["x"], source: .core), PluginIdentity(), alice]
        let expected = ["alice plugin writer", "bob core x", "- none", "alice plugin writer"]
        #expect(callers.map { loop.authorize(put("/a"), $0) } == expected.map { .allow(warnings: ["p: " + $0]) })
    }
}
