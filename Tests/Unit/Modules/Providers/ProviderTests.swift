import MoonraftBase
import MoonraftHTTPClient
import MoonraftModuleKit
import Synchronization
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftProviders

/// A provider without a cache, whose calls the test finishes.
private final class ManualProvider: Provider {
    let calls = Mutex<[(request: ProviderRequest, call: ProviderCall, isAnonymous: Bool)]>([])

    /// Whether a call finishes before its hook can wait for it.
    let isInstant = Atomic(false)

    func cachedResult(of request: ProviderRequest, isAnonymous: Bool) -> ProviderResult? { nil }

    func call(_ request: ProviderRequest, isAnonymous: Bool) -> ProviderCall {
        let call = ProviderCall(deadline: .now + .seconds(600))
        calls.withLock { $0.append((request, call, isAnonymous)) }
        if isInstant.load(ordering: .relaxed) { respond(200, "{}") }
        return call
    }

    var requests: [ProviderRequest] { calls.withLock { $0.map(\.request) } }

    func respond(_ status: Int, _ body: String) {
        guard let (request, call, _) = calls.withLock({ $0.last }) else { return }
        call.finish(
            Result { () throws(ProviderFailure) in
                try ProviderResponse(status: status, body: Array(body.utf8), to: request)
            })
    }
}

/// `provider.get` and `provider.post`, and the declarations behind them.
struct ProviderTests {
    private let fixture: PluginFixture
    private let provider = ManualProvider()
    private let ann = PluginIdentity(user: "ann", source: .core)

    init() throws { fixture = try PluginFixture(extensions: PluginExtensions(of: [ProvidersModule.self])) }

    private func chain(_ body: String, hook: String = "admit_validate", manifest: String = "") throws -> HookChain {
        fixture.environment.stubProvider = { [provider] _ in provider }
        return try fixture.loop(
            hook: hook, body: body, manifest: "providers = [\"x\"]\n" + manifest, capabilities: "\"store\"")
    }

    /// Evaluates a put as an admission does. Returns the message of its rejection, or `allowed`.
    private func decide(_ chain: HookChain, status: Int = 200, body: String = "{}", as identity: PluginIdentity? = nil)
        -> String
    {
        let calls = ProviderCalls()
        var earlier = SideEffects()
        while true {
            chain.beginRequest(providerCalls: calls)
            chain.state.sideEffects = earlier
            switch chain.validate(PluginRequest(rpc: .put, ops: [PluginOp(kind: .put, key: [1])]), identity ?? ann) {
            case .allow: return "allowed"
            case .deny: return chain.records.last?.detail?.text ?? ""
            case .wait:
                guard calls.takeAwaited() != nil else { return "waits for nothing" }
                earlier = chain.state.sideEffects
                provider.respond(status, body)
            }
        }
    }

    @Test(arguments: [
        (200, "{\"a\":[1,true]}", "{\"a\":[1,true]} 200"), (204, "", "null 204"), (404, "<html>", "null 404"),
        (403, "{}", "null 403"), (200, "<html>", "not JSON"), (200, "", "not JSON"), (302, "{}", "redirect"),
        (401, "{}", "credentials"), (429, "{}", "rate of calls"), (500, "{}", "server error"),
    ])
    func onlyADocumentOrARejectionReachesTheScript(status: Int, body: String, expected: String) throws {
        let chain = try chain("local d, s = provider.get('x') return false, json.encode(d or json.null) .. ' ' .. s")
        #expect(decide(chain, status: status, body: body).contains(expected))
    }

    @Test func aBodyOfNullDoesNotPassForADocument() throws {
        let chain = try chain("if not provider.get('x') then return false, 'unknown' end")
        #expect([decide(chain, body: "null"), decide(chain, body: "[null]")] == ["unknown", "allowed"])
    }

    @Test func theRejectionOfAScriptsOwnCredentialIsAResponse() throws {
        let chain = try chain("return false, tostring(select(2, provider.get('x', '', { bearer = 't' })))")
        #expect(decide(chain, status: 401) == "401")
    }

    @Test(arguments: [
        ("'/a b/ü#%2e/'", "http://h/v1/a%20b/%C3%BC%23%252e/?k=1"), ("{ 'a/b', '\\255' }", "http://h/v1/a%2Fb/%FF?k=1"),
        ("nil, { query = { z = 1, ['a&'] = 'b=c' } }", "http://h/v1/?k=1&a%26=b%3Dc&z=1"),
        ("'/...'", "http://h/v1/...?k=1"),
    ])
    func whatAClientHasSentCannotChangeTheMeaningOfTheURL(arguments: String, address: String) throws {
        #expect(decide(try chain("provider.get('x', \(arguments))")) == "allowed")
        #expect(ProviderConnection.address(of: provider.requests[0], below: try HTTPURL("http://h/v1/?k=1")) == address)
    }

    @Test(arguments: [
        ("get('x', '/a/../b')", "segments"), ("get('x', { '..' })", "segments"), ("get('x', { 'a/../b' })", "segments"),
        ("get('x', { '' })", "an empty segment"), ("get('x', 'a')", "begin with a slash"),
        ("get('x', '/a?b')", "option query"),
        ("get('y')", "does not list"), ("post('x', '', {})", "json.encode"),
        ("get('x', '', { bearer = 'a\\nb' })", "ASCII"),
        ("get('x', '', { headers = { Host = 'h' } })", "cannot be set"),
        ("get('x', '', { url = 'h' })", "unknown option"),
    ])
    func aWrongCallIsAnErrorAndIsNotMade(call: String, message: String) throws {
        #expect(decide(try chain("provider.\(call)")).contains(message))
        #expect(provider.requests.isEmpty)
    }

    @Test func aScriptReplacesOnlyTheCredentialOfTheBinding() throws {
        _ = decide(
            try chain(
                "provider.post('x', '', nil, { bearer = 'mine', headers = { Tenant = 'b' }, form = { t = 'a b' } })"))
        var options = ProviderOptions(name: "x", url: "")
        options.headers = [.init(name: "authorization", value: "theirs"), .init(name: "tenant", value: "a")]
        let headers = try ProviderConnection.headers(of: provider.requests[0], options, ProviderFiles(options)).map {
            "\($0.name): \($0.value)"
        }
        #expect(
            headers.prefix(3) == [
                "authorization: Bearer mine", "tenant: a", "content-type: application/x-www-form-urlencoded",
            ])
        #expect(provider.requests[0].body == Array("t=a%20b".utf8))
    }

    @Test func aHookThatRunsAgainRepeatsNeitherItsCallsNorItsSideEffects() throws {
        let chain = try chain(
            """
            store.incr('n') pcall(provider.get, 'x', '/a') store.incr('n') provider.get('x', '/b')
            return false, tostring(store.get('n'))
            """)
        #expect(decide(chain) == "2")
        #expect(provider.requests.map(\.path) == ["/a", "/b"])
    }

    @Test func aCallThatFinishesBeforeItsHookWaitsIsNotRepeatedEither() throws {
        provider.isInstant.store(true, ordering: .relaxed)
        #expect(decide(try chain("for i = 0, 9 do provider.get('x', '/' .. i % 5) end")) == "allowed")
        #expect(provider.requests.count == 5)
    }

    @Test func aRequestMakesOneCallForEachOperationOfTheLargestTransactionAndNoMore() throws {
        #expect(decide(try chain("for i = 1, 128 do provider.get('x', '/' .. i) end")) == "allowed")
        #expect(decide(try chain("for i = 1, 129 do provider.get('x', '/' .. i) end")).contains("at most 128 calls"))
    }

    @Test func theCallerLearnsWhichLimitOfCallsWasReached() throws {
        let chain = try chain("provider.get('x', { random.bytes(8) })")
        _ = decide(chain)
        #expect(chain.scope.notes.refusal?.contains("differs each time") == true)
    }

    @Test func aCallThatDiffersInEachRunIsGivenUpSoon() throws {
        #expect(decide(try chain("provider.get('x', { random.bytes(8) })")).contains("differs each time"))
        #expect(provider.requests.count == ProviderCalls.maxUnreadCalls)
    }

    @Test func aProviderThatIsDownDoesNotSwitchAnOpenHookOff() throws {
        let chain = try chain(
            "if b.user ~= 'ann' then return false, 'not ann' end provider.get('x')",
            manifest: "failure.admit_validate = \"open\"")
        for _ in 0..<2 * CircuitBreaker.failures { #expect(decide(chain, status: 503) == "allowed") }
        #expect(decide(chain, as: PluginIdentity(user: "bob", source: .core)) == "not ann")
    }

    @Test func whereNothingCanWaitNoCallBegins() throws {
        let put = PluginRequest(rpc: .put, ops: [PluginOp(kind: .put, key: [1])])
        #expect(PolicyRun(put, ann, through: try chain("provider.get('x')")).decision == .wait(for: .provider))
        #expect(provider.requests.isEmpty)
    }

    @Test func callersWithoutALoginAndAllOfAuthnAreAnonymous() throws {
        let validating = try chain("provider.get('x')")
        _ = [decide(validating), decide(validating, as: PluginIdentity())]
        let authenticating = try chain(
            "provider.get('x', '', { bearer = a.token }) return { user = 'u' }", hook: "authn")
        var request = AuthnRequest(.token(Array("secret".utf8)))
        request.providerCalls = ProviderCalls()
        guard case .needsProvider = authenticating.authenticate(request) else { throw HostError("it has not waited") }
        #expect(provider.calls.withLock { $0.map(\.isAnonymous) } == [false, true, true])

        provider.respond(200, "{}")
        guard case .identity = authenticating.authenticate(request) else { throw HostError("it has no identity") }
        #expect(authenticating.identityHolds == 0, "the identity outlives a response that is not cached")
    }

    // MARK: Declarations

    private func binding(_ providers: String) throws -> String {
        try fixture.package(
            "p", manifest: "hooks = [\"authz\"]\nproviders = [\"x\"]", lua: "return { authz = function() end }")
        return "[[plugin]]\nname = \"p\"\n" + providers
    }

    @Test(arguments: [
        ("", "plugin.providers.x: p asks this provider"), ("providers.x = {}", "url is missing"),
        ("providers.y.url = 'http://h'", "does not list it"),
        ("providers.x.url = 'ftp://h'", "url must begin with http"),
        ("providers.x = { url = 'http://h', timeout = '1h' }", "at most 30 seconds"),
        ("providers.x = { url = 'http://h', ttl = '1s' }", "unknown key plugin.providers.x.ttl"),
        ("providers.x = { url = 'http://h', token = 't', headers.Authorization = 'u' }", "set twice"),
    ])
    func aWrongDeclarationDoesNotLoad(providers: String, message: String) throws {
        #expect(fixture.loadError(try binding(providers)).contains(message))
    }

    @Test func aReloadKeepsAProviderUnlessItsCredentialHasChanged() throws {
        let text = try binding("providers.x = { url = 'http://h', token.file = 'token' }")
        var sets: [PluginSet] = []
        for token in ["one", "one", "two"] {
            try fixture.write("token", token)
            sets.append(try fixture.load(text, previous: sets.last))
        }
        let providers = sets.map { $0.plugins[0].providers[0].provider }
        #expect(providers[0] === providers[1] && providers[1] !== providers[2])
        #expect(sets[1].fingerprints != sets[2].fingerprints)
    }
}
