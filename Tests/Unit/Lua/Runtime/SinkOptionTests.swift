// Property: each option of sink.open arrives where it belongs, and has the default and the limits of
// docs/plugins/other-systems.md. Method: sinks in memory that keep their options.

import MoonraftCryptography
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks

@Suite struct SinkOptionTests {
    private let fixture: PluginFixture

    private static let manifest = """
        config.secret = { type = "string", secret = true, default = "hush" }
        config.pem = { type = "string", secret = true }
        config.files = { type = "array", items = { type = "file" }, default = ["ca", "certificate", "key"] }
        """

    init() throws {
        fixture = try PluginFixture()
        for name in ["ca", "certificate", "key"] { try fixture.write(name, "") }
    }

    private func opened(_ options: String, hook: String = "on_event", binding: String = "") throws -> SinkOptions {
        let (_, sinks) = try fixture.events(
            "sink.open{ \(options) }", [hook: "function() end"], manifest: Self.manifest, binding: binding)
        #expect(sinks.options.count == 1)
        return try #require(sinks.options.first)
    }

    /// Opens a sink with each of the good options, and expects an error with the text for each of the others.
    private func limits(_ common: String, good: [String], bad: [(String, String)]) throws {
        for option in good { #expect(errorText { try opened("\(common) \(option)") } == "", "\(option)") }
        let script = bad.map { "fails([[\($0.1)]], sink.open, { \(common) \($0.0) })" }.joined(separator: "\n")
        _ = try fixture.events(script, ["on_event": "function() end"], manifest: Self.manifest)
    }

    @Test func aFileHasTheDocumentedDefaults() throws {
        let options = try opened("path = 'a/b'")
        #expect(options.path == "a/b" && options.target.isFile && options.mode == nil && options.sync == .batch)
        #expect(options.maxBytes == 67_108_864 && options.maxAge == 0 && options.maxFiles == 10)
        #expect(!options.isChained && options.checkpointInterval == 60)
    }

    @Test func everyOptionOfAFileArrives() throws {
        let pem = try #require(PrivateKey(generating: .ed25519)).pem
        try fixture.write("pem", pem)
        var expected = SinkOptions(path: "a")
        expected.maxBytes = 2000
        expected.maxAge = 1.5
        expected.maxFiles = 3
        expected.mode = 0o640
        expected.sync = .interval
        expected.checkpointInterval = 7
        expected.isChained = true
        expected.chainKey = Array("hush".utf8)
        expected.signingKey = Array(pem.utf8.dropLast())
        let binding = "config.pem = { file = \"pem\" }"
        let options = """
            path = 'a', max_bytes = 2000, max_age = 1.5, max_files = 3, mode = '0640', sync = 'interval',
            chain = true, chain_key = conf.secret, sign_key = conf.pem, checkpoint = 7
            """
        #expect(String(describing: try opened(options, binding: binding)) == String(describing: expected))
        let unchained = errorText { try opened("path = 'a', chain = false, sign_key = conf.pem", binding: binding) }
        #expect(unchained.hasSuffix("sign_key needs chain = true"))
    }

    @Test func optionsOfAFileHaveLimits() throws {
        try limits(
            "path = 'a',",
            good: [
                "max_bytes = 1024, max_age = 0, max_files = 0, checkpoint = 1, mode = '0666', sync = 'never'",
                "max_bytes = 1 << 40, max_files = 10000, sync = 'always'",
            ],
            bad: [
                ("max_bytes = 1023", "max_bytes must"), ("max_bytes = (1 << 40) + 1", "max_bytes must"),
                ("max_age = -0.5", "max_age must"), ("max_files = -1", "max_files must"),
                ("max_files = 10001", "max_files must"), ("mode = '0700'", "mode must"), ("mode = '0601'", "mode must"),
                ("sync = 'soon'", "sync must"), ("chain = 1", "chain must"), ("chain_key = 'text'", "chain_key must"),
                ("chain_key = conf.files[1]", "chain_key must"), ("checkpoint = 0.9", "checkpoint must"),
                ("chain = true, sign_key = conf.secret", "a private key"), ("size = 1", "unknown option size"),
            ])
        #expect(SinkFunctions.isSinkPath("a/B/9/z_-.Z") && SinkFunctions.isSinkPath(String(repeating: "a", count: 200)))
        #expect(!SinkFunctions.isSinkPath(String(repeating: "a", count: 201)))
    }

    @Test func withoutTheModuleAWebhookGetsAClearError() {
        let text = errorText { try opened("url = 'http://h'") }
        #expect(text.hasSuffix("one of path, stdout; this server has no module that sends to other systems"))
    }

    @Test func sinksAndTheirWritersAreCounted() throws {
        let script = """
            out = sink.open{ path = 'a' }
            fails('already open', sink.open, { path = 'a' })
            for i = 2, 8 do sink.open{ path = 'a' .. i } end
            fails('more than 8 sinks', sink.open, { path = 'b' })
            fails('wrong value', out.changes, out, { value = false })
            for i = 1, 8 do out:changes() end
            fails('more than 8 writers', out.changes, out)
            local rules = {}
            for i = 1, 256 do rules[i] = { level = 'none' } end
            out:records{ rules = rules }
            rules[257] = rules[1]
            fails('at most 256', out.records, out, { rules = rules })
            for i = 2, 64 do out:records{} end
            fails('more than 64 record writers', out.records, out, {})
            """
        #expect(try fixture.events(script, ["on_event": "function() end"]).sinks.options.count == 8)
    }
}
