// Property: keys come only from their issuer, and no client can make a member flood it. Method: the values that decide, with
// fixed times. Tests/EndToEnd/auth/test_sign_on.py has a provider.

import MoonraftCryptography
import MoonraftModuleKit
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftSignOn

@Suite struct SignOnTests {
    private func refreshes(until end: Int, isDemanded: Bool = false, succeeds: Bool = true) -> [Int] {
        var schedule = RefreshSchedule(interval: 300)
        return (0...end).filter { second in
            if isDemanded { schedule.demand(for: second, now: Double(second)) }
            guard schedule.begin(now: Double(second)) else { return false }
            schedule.end(hasSucceeded: succeeds, now: Double(second))
            return true
        }
    }

    @Test func keysAreRefreshedOnScheduleAndSoonAfterAFailure() {
        #expect(refreshes(until: 600) == [0, 300, 600])
        #expect(refreshes(until: 10, succeeds: false) == [0, 5, 10])
    }

    @Test func unknownKeysCauseABurstOfRefreshesAndThenFew() {
        #expect(refreshes(until: 20, isDemanded: true) == [0, 1, 2, 3, 6, 11, 16])
    }

    @Test func aRefreshThatFailsOrHangsIsReported() {
        var schedule = RefreshSchedule(interval: 300)
        _ = schedule.begin(now: 100)
        #expect(!schedule.isFailing(now: 160) && schedule.isFailing(now: 161))
        schedule.end(hasSucceeded: true, now: 161)
        #expect(!schedule.isFailing(now: 400))
        schedule.end(hasSucceeded: false, now: 500)
        #expect(schedule.isFailing(now: 500))
    }

    @Test func keysThatCannotBeRefreshedExpireAfterSevenDays() throws {
        let fixture = try PluginFixture(extensions: PluginExtensions(of: [SignOnModule.self]))
        try fixture.write("keys.json", #"{"keys":[{"kty":"oct","k":"AAAAAAAAAAAAAAAAAAAAAAAAAAAA"}]}"#)
        try fixture.package(
            "p", manifest: "hooks = [\"init\"]\ncapabilities = [\"jwt\"]\nconfig.keys.type = \"file\"",
            lua: "return { init = function(c) jwt.keys(c.keys, { algorithms = { 'HS256' } }) end }")
        let set = try fixture.load("[[plugin]]\nname = \"p\"\nconfig.keys = \"keys.json\"")
        let keys = try #require(set.plugins.first?.credentials.keySets.first)
        try fixture.write("keys.json", "broken")
        fixture.clock.advance(7 * 86_400 - 1)
        set.refreshKeySets()
        #expect(keys.current != nil && set.environment.keySetChanges.count == 0)
        fixture.clock.advance(1)
        set.refreshKeySets()
        #expect(keys.current == nil && set.environment.keySetChanges.count == 1)
    }

    @Test func aDiscoveryDocumentMustNameItsIssuer() throws {
        let document = Array(#"{"issuer":"https://id/","jwks_uri":"https://keys"}"#.utf8)
        let issuer = try OpenIDIssuer(url: "https://id/")
        #expect(issuer.discoveryURL == "https://id/.well-known/openid-configuration")
        #expect(try issuer.keysURL(in: document) == "https://keys")
        #expect(throws: JWTError.self) { try OpenIDIssuer(url: "https://other").keysURL(in: document) }
        #expect(throws: JWTError.self) { try issuer.protectedURL("http://127.0.0.1/keys") }
    }
}
