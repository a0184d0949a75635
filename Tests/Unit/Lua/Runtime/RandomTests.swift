// Property: random numbers differ between VMs, unless a test fixes the seed. Method: two VMs of one binding.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct RandomTests {
    /// What an expression gives in two calls on each of two VMs.
    private func draws(_ expression: String, seed: UInt64? = nil) throws -> [String] {
        let fixture = try PluginFixture()
        fixture.environment.seed = seed
        let first = try fixture.loop(hook: "authn", body: "return { user = tostring(\(expression)), cache = 0 }")
        let second = HookChain(first.set)
        return [first, first, second, second].map {
            switch $0.authenticate(AuthnRequest(.token([1]))) {
            case .identity(let identity): identity.user
            case let other: "\(other)"
            }
        }
    }

    @Test(arguments: ["math.random(0)", "hex.encode(random.bytes(40))"])
    func randomNumbersRepeatOnlyWithASeed(expression: String) throws {
        #expect(Set(try draws(expression)).count == 4)
        let seeded = try draws(expression, seed: 1)
        #expect(seeded[0] != seeded[1] && seeded[..<2] == seeded[2...])
    }

    @Test(arguments: [nil, 1] as [UInt64?]) func theCountOfRandomBytesIsLimited(seed: UInt64?) throws {
        for count in [1, 33, 1024] { #expect(try draws("#random.bytes(\(count))", seed: seed)[0] == "\(count)") }
        for count in [0, 1025] { #expect(try draws("random.bytes(\(count))", seed: seed)[0].contains("1 to 1024")) }
    }
}
