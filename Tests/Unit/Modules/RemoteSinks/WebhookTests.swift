import MoonraftCryptography
import MoonraftText
import MoonraftHTTPClient
import Testing

@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

@Suite struct WebhookTests {
    private func target(_ url: String = "https://hooks.example/in?x=1") throws -> WebhookTarget {
        WebhookTarget(url: try HTTPURL(url))
    }

    private let batch = ExportBatch(bytes: Array("{\"a\":1}\n{\"b\":2}\n".utf8), count: 2)

    @Test func aBatchBecomesOneArray() throws {
        let request = try WebhookRequest(batch, try target(), seconds: 1)
        #expect(request.body == Array(#"[{"a":1},{"b":2}]"#.utf8))
        #expect(request.headers["content-type"] == "application/cloudevents-batch+json")
    }

    @Test func aSingleEventStandsAlone() throws {
        var target = try target()
        target.batch = 1
        let request = try WebhookRequest(ExportBatch(bytes: Array("{\"a\":1}\n".utf8), count: 1), target, seconds: 1)
        #expect(request.body == Array(#"{"a":1}"#.utf8))
        #expect(request.headers["content-type"] == "application/cloudevents+json")
    }

    /// The example of the Standard Webhooks specification uses the same construction: id, time and body.
    @Test func theSignatureCoversIdTimeAndBody() throws {
        let secret = Array("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw".utf8)
        var target = try target()
        target.signingKey = secret
        let headers = try WebhookRequest(batch, target, seconds: 1_700_000_000).headers
        let id = try #require(headers["webhook-id"])
        #expect(headers["webhook-timestamp"] == "1700000000")
        let bytes = try #require(Array(secret.dropFirst(6)).withUnsafeBytes { Base64.decode($0) })
        let signed = Array("\(id).1700000000.[{\"a\":1},{\"b\":2}]".utf8)
        let code = Base64.encode(HMACKey(.sha256, bytes).code(signed).bytes)
        #expect(headers["webhook-signature"] == "v1,\(code)")
        // A retry has the same id.
        #expect(try WebhookRequest(batch, target, seconds: 9).headers["webhook-id"] == id)

        target.isCompressed = true
        let compressed = try WebhookRequest(batch, target, seconds: 1_700_000_000)
        #expect(compressed.body.starts(with: [0x1F, 0x8B]) && compressed.headers["content-encoding"] == "gzip")
        #expect(compressed.headers["webhook-signature"] == headers["webhook-signature"])
    }

    @Test func verdictsCountOneByOneOnlyBesideAnAcceptedRecord() {
        func outcome(_ verdicts: RecordVerdict...) -> ExportOutcome { .init(verdicts, status: 200, retryAfter: nil) }
        #expect(outcome(.accepted, .accepted) == .received(2))
        #expect(outcome(.accepted, .rejected("no")) == .mixed([.accepted, .rejected("no")], after: nil))
        #expect(outcome(.rejected("no"), .retry("later")) == .failed("later", after: nil))
        #expect(outcome(.rejected("no"), .rejected("never")) == .rejected("no"))
    }

    @Test func anExplanationIsOneShortLineWithoutSecrets() throws {
        var target = try target("http://h/hooks/T0123?token=12345678")
        target.headers = [.init(name: "Authorization", value: "Bearer abcdefgh")]
        let text = ReceiverText(target)
        #expect(text.clean(Array(" no /hooks/T0123\r\n for abcdefgh,12345678\n".utf8)) == "no *** for ***,***")
        for count in [512, 513] { #expect(text.clean([UInt8](repeating: 0x41, count: count)).count == 512) }
    }

    @Test func aShortTokenIsNotShownIfTheReceiverRepeatsIt() throws {
        var target = try target("http://h/logs?key=k3y5&v=1")
        target.headers = [.init(name: "Authorization", value: "Splunk s3cr")]
        let text = ReceiverText(target).clean(Array("Splunk s3cr, k3y5: logs of row 1".utf8))
        #expect(text == "Splunk ***, ***: logs of row 1")
    }

    private func verdict(_ status: Int, _ location: String, url: String = "http://h/a") throws -> WebhookOutcome {
        WebhookOutcome(redirect: status, to: location, from: try HTTPURL(url))
    }

    @Test func redirectsStayOnTheHostAndKeepTheBody() throws {
        #expect(try verdict(308, "/b") == .redirect(try HTTPURL("http://h/b")))
        #expect(try verdict(307, "https://h/b") == .redirect(try HTTPURL("https://h/b")))
        for (status, location, url) in [
            (302, "/b", "http://h/a"), (307, "http://other/b", "http://h/a"), (307, "http://h/b", "https://h/a"),
            (307, "", "http://h/a"), (304, "/b", "http://h/a"),
        ] {
            guard case .final(.failed) = try verdict(status, location, url: url) else {
                Issue.record("\(status) to \(location) was followed")
                continue
            }
        }
    }

    @Test func addressesAreReadAndOnlyTheirOriginIsShown() throws {
        let url = try HTTPURL("HTTPS://[::1]:8443/hook?token=x#part")
        #expect(url.host == "::1" && url.port == 8443 && url.target == "/hook?token=x" && url.isSecure)
        #expect(url.origin == "https://[::1]:8443")
        #expect(try HTTPURL("http://h").target == "/" && HTTPURL("http://h?a=b").target == "/?a=b")
        for wrong in ["h/a", "http://", "http://h:0/", "http://h:x/", "http://u@h/", "http://h/a b", "http://::1/"] {
            #expect(throws: HTTPURL.Problem.self) { try HTTPURL(wrong) }
        }
    }
}
