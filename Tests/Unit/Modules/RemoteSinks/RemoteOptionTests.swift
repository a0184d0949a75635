// Each option of a webhook or a syslog sink arrives where it belongs, and has its documented default and limits.

import MoonraftCryptography
import MoonraftHTTPClient
import MoonraftModuleKit
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

@Suite struct RemoteOptionTests {
    private let fixture: PluginFixture

    private static let manifest = """
        config.secret = { type = "string", secret = true, default = "hush" }
        config.pem = { type = "string", secret = true }
        config.files = { type = "array", items = { type = "file" }, default = ["ca", "certificate", "key"] }
        """

    init() throws {
        fixture = try PluginFixture(extensions: PluginExtensions(of: [RemoteSinksModule.self]))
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
}
