// Property: each option of sink.open arrives where it belongs, and has the default and the limits of
// docs/plugins/other-systems.md. Method: sinks in memory that keep their options.

import MoonraftCryptography
import MoonraftHTTPClient
import Testing

@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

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

    private func webhook(_ options: String, hook: String = "on_event") throws -> WebhookTarget {
        try #require(try opened(options, hook: hook).target.remote as? WebhookTarget)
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

    @Test func aWebhookHasTheDocumentedDefaults() throws {
        let options = try opened("url = 'http://h'", binding: "id = \"feed\"")
        #expect(options.path == "webhook" && options.owner == "feed")
        let target = try webhook("url = 'http://h'")
        #expect(target.batch == 500 && target.headers.isEmpty && target.signingKey == nil)
        #expect(target.delivery.timeout == 10 && target.delivery.patience == 0 && !target.delivery.isSpooled)
        #expect(target.delivery.maxSpool == 268_435_456)
        #expect(try webhook("url = 'http://h'", hook: "audit").delivery.isSpooled)
    }

    @Test func everyOptionOfAWebhookArrives() throws {
        var expected = WebhookTarget(url: try HTTPURL("https://h/in"))
        expected.source = "moonraft/p"
        expected.batch = 7
        expected.signingKey = Array("hush".utf8)
        expected.headers = [.init(name: "A", value: "hush"), .init(name: "B", value: "b c")]
        expected.delivery.timeout = 2.5
        expected.delivery.patience = 30
        expected.delivery.maxSpool = 2_000_000
        expected.delivery.tls.authorities = fixture.root + "/ca"
        expected.delivery.tls.certificate = fixture.root + "/certificate"
        expected.delivery.tls.key = fixture.root + "/key"
        let options = """
            url = 'https://h/in', batch = 7, secret = conf.secret, timeout = 2.5, give_up = 30,
            headers = { B = 'b c', A = conf.secret }, max_bytes = 2000000, ca = conf.files[1],
            certificate = conf.files[2], key = conf.files[3]
            """
        #expect(String(describing: try webhook(options)) == String(describing: expected))
        #expect(try opened("url = 'http://h', name = 'mine'").path == "mine")
    }

    @Test func optionsOfAWebhookHaveLimits() throws {
        func headers(_ count: Int) -> String {
            "headers = { " + (1...count).map { "h\($0) = ''" }.joined(separator: ", ") + " }"
        }
        let own = ["Host", "Content-Length", "Content-Type", "Transfer-Encoding", "Connection", "a b", "a:"]
        try limits(
            "url = 'http://h',",
            good: [
                "batch = 1, timeout = 0.1, give_up = 0, max_bytes = 1 << 20, name = ('n'):rep(64)",
                "batch = 1000, timeout = 300, format = 'cloudevents', " + headers(32),
            ],
            bad: own.map { ("headers = { ['\($0)'] = 'x' }", "cannot be set") } + [
                ("batch = 0", "batch must"), ("batch = 1001", "batch must"), ("timeout = 0.09", "timeout must"),
                ("timeout = 301", "timeout must"), ("give_up = -1", "give_up must"), ("format = 'json'", "format must"),
                ("max_bytes = (1 << 20) - 1", "max_bytes must"), ("name = ('n'):rep(65)", "name must"),
                ("name = 'a/b'", "name must"), ("name = '.a'", "name must"), ("secret = 'text'", "secret must"),
                ("source = ''", "source must"), (headers(33), "up to 32"), ("headers = { a = '\\31' }", "control"),
                ("headers = { a = '\\127' }", "control"), ("ca = conf.files[1]", "need a receiver with TLS"),
                ("ca = conf.secret", "must be a file"), ("facility = 'auth'", "unknown option facility"),
            ])
        try limits(
            "url = 'https://h',", good: [],
            bad: [("key = conf.files[3]", "belong together"), ("certificate = conf.files[2]", "belong together")])
    }

    @Test func eachKindOfSyslogServerHasItsPort() throws {
        let cases: [(String, SyslogTarget.Transport)] = [
            ("udp://h", .udp(host: "h", port: 514)), ("tcp://h", .tcp(host: "h", port: 514, isSecure: false)),
            ("tls://h", .tcp(host: "h", port: 6514, isSecure: true)), ("udp://[::1]:9", .udp(host: "::1", port: 9)),
            ("/dev/log", .unix(path: "/dev/log")),
        ]
        for (address, transport) in cases {
            let options = try opened("syslog = '\(address)'")
            #expect(options.path == "syslog" && (options.target.remote as? SyslogTarget)?.transport == transport)
        }
        try limits(
            "", good: ["syslog = ('/'):rep(107)", "syslog = 'tls://h', ca = conf.files[1]"],
            bad: [
                ("syslog = ('/'):rep(108)", "syslog must"), ("syslog = 'http://h'", "syslog must"),
                ("syslog = 'tcp://h', ca = conf.files[1]", "with TLS"), ("syslog = '/a', batch = 1", "unknown option"),
            ])
    }

    @Test func filesAndOtherSystemsNeedDifferentCapabilities() {
        for (capability, options, isAllowed) in [
            ("network", "url = 'http://h'", true), ("network", "path = 'a'", false),
            ("file.append", "url = 'http://h'", false), ("file.append", "syslog = '/a'", false),
        ] {
            let text = errorText {
                try fixture.events(
                    "sink.open{ \(options) }", ["on_event": "function() end"], capabilities: "\"\(capability)\"")
            }
            #expect(isAllowed ? text.isEmpty : text.contains("needs the capability"), "\(options): \(text)")
        }
    }

    @Test func withoutTheModuleAWebhookGetsAClearError() {
        fixture.environment = PluginEnvironment(configurationDirectory: fixture.root, sinkDirectory: fixture.root)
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
