import MoonraftSettings
import Testing

@testable import MoonraftDoctor

@Suite struct SettingsHashTests {
    private func hash(withToken token: String) -> UInt32 {
        var configuration = NodeConfiguration()
        configuration.auth.token = token
        return SettingsSummary.hash(ofSettings: configuration.comparedTexts)
    }

    @Test func membersDifferIfTheirTokensHaveAnotherMethodOrLifetime() {
        let usual = hash(withToken: "jwt,sign-method=RS256,ttl=5m,priv-key=/a.key")
        #expect(usual != hash(withToken: "jwt,sign-method=PS256,ttl=5m,priv-key=/a.key"))
        #expect(usual != hash(withToken: "jwt,sign-method=RS256,ttl=1h,priv-key=/a.key"))
        #expect(usual == hash(withToken: "jwt,priv-key=/b.key,pub-key=/b.pub,ttl=5m,sign-method=RS256"))
    }

    @Test(arguments: ["", ",ttl=300s"]) func theSameLifetimeInOtherWordsIsNoDifference(option: String) {
        #expect(hash(withToken: "jwt,sign-method=RS256,ttl=5m") == hash(withToken: "jwt,sign-method=RS256" + option))
    }
}
