// Property: two versions of one package run side by side under one name, and the shadow remembers where they differ.
// Method: a package that is edited in its directory, and packages in memory as the cluster has them.

import Foundation
import MoonraftRPC
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct ShadowVersionTests {
    private let fixture: PluginFixture
    private static let plain = "[[plugin]]\nname = \"limit\"\n"
    private static let shadow = "[[plugin]]\nname = \"limit\"\nid = \"next\"\nshadow_of = \"limit\"\n"

    init() throws {
        fixture = try PluginFixture()
        fixture.environment.keepsState = true
    }

    /// Writes the version that rejects longer keys than `longest`, and quotes the value.
    @discardableResult
    private func edit(longest: Int) throws -> PluginPackage {
        try fixture.package(
            "limit", manifest: "hooks = [\"admit_validate\"]\n",
            lua: "return { admit_validate = function(req) return #req.key <= \(longest), 'no ' .. req.value end }",
            files: ["empty": ""])
        return try PluginPackage(directory: fixture.root + "/plugins/limit")
    }

    private func bindings(keeping package: PluginPackage) -> String {
        Self.plain + "digest = \"\(package.digest)\"\n" + Self.shadow
    }

    /// The old version allows nine bytes, and its shadow three.
    private func edited() throws -> (set: PluginSet, bindings: String) {
        let text = bindings(keeping: try edit(longest: 9))
        let running = try fixture.load(Self.plain)
        try edit(longest: 3)
        return (try fixture.load(text, previous: running), text)
    }

    // MARK: In a member's file

    @Test func theRunningVersionDecidesWhileItsShadowRunsTheEditedDirectory() throws {
        let (reloaded, text) = try edited()
        let restarted = try fixture.load(text)
        for set in [reloaded, restarted] {
            #expect(HookChain(set).validate(put("/abcd"), alice) == .allow)
            #expect(set.plugins[1].differences.recent.map(\.shadow) == ["rejects (no v)"])
        }
        let promoted = try fixture.load(Self.plain, previous: restarted)
        #expect(HookChain(promoted).validate(put("/abcd"), alice) != .allow)
    }

    @Test func aVersionThatIsNowhereIsAnError() throws {
        let (_, text) = try edited()
        try fixture.write("sinks/.package-limit", "init.lua cmV0dXJuIHt9\n")
        #expect(fixture.loadError(text).contains("this member has no copy of the version that \"limit\" names"))
    }

    @Test func withoutAShadowTheDirectoryMustHaveTheDigest() throws {
        let (_, text) = try edited()
        #expect(fixture.loadError(text.replacing(Self.shadow, with: "")).contains("has the digest"))
    }

    // MARK: In the cluster's set

    @Test func aShadowOfTheClusterRunsItsOwnVersion() throws {
        let old = try edit(longest: 9)
        let new = try edit(longest: 3)
        let shared = try SharedBindings(
            activation: 1, set: 1, text: Self.plain + Self.shadow, packages: [old], shadows: ["next": new])
        let set = try PluginSet(bindings: [], directory: "", environment: fixture.environment, shared: shared)
        #expect(set.plugins.map(\.package.digest) == [old.digest, new.digest])
        #expect(shared.allPackages.count == 2)
        #expect(throws: PluginError.self, "only a shadow can have its own version") {
            try SharedBindings(activation: 1, set: 1, text: Self.plain, packages: [old], shadows: ["limit": new])
        }
    }

    // MARK: Differences

    @Test func aDifferenceNamesTheRequestAndBothDecisionsButNoValue() throws {
        let (set, _) = try edited()
        #expect(HookChain(set).validate(put("/abcd", "correct horse"), alice) == .allow)
        #expect(
            set.plugins[1].differences.json == """
                {"counts":{"admit_validate":1},"recent":[{"time":"2023-11-14T22:13:20.000000Z",\
                "hook":"admit_validate","rpc":"put","key":"/abcd","user":"alice","peer":"127.0.0.1:5",\
                "plugin":"accepts","shadow":"rejects (no <value>)"}]}
                """)
    }

    @Test func allDifferencesAreCountedAndTheLatestKept() throws {
        let (set, _) = try edited()
        let chain = HookChain(set)
        let wordy = PluginIdentity(user: String(repeating: "u", count: 5000))
        for number in 100..<150 { _ = PolicyRun(put("/\(number)"), wordy, through: chain) }
        let differences = set.plugins[1].differences
        #expect(differences.json.hasPrefix(#"{"counts":{"admit_validate":50}"#))
        #expect(differences.recent.map { $0.request[2].value } == (130..<150).map { "/\($0)" })
        #expect(differences.recent[0].request[3].value.count == ShadowDifferences.maxTextBytes + 1)
    }

    @Test func differencesSurviveAReloadButNotANewVersion() throws {
        let (first, text) = try edited()
        _ = HookChain(first).validate(put("/abcd"), alice)
        let same = try fixture.load(text, previous: first)
        #expect(same.plugins[1].differences.recent.count == 1)
        let otherMode = try fixture.load(text.replacing("digest", with: "mode = \"warn\"\ndigest"), previous: same)
        #expect(otherMode.plugins[1].differences.recent.isEmpty)
        try edit(longest: 4)
        #expect(try fixture.load(text, previous: same).plugins[1].differences.recent.isEmpty)
    }
}
