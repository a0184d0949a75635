import MoonraftCryptography
import MoonraftText
import NIOCore
import NIOHTTP1
import Testing

@testable import MoonraftPluginSinks

@Suite struct WebhookTests {
    private func target(_ url: String = "https://hooks.example/in?x=1") throws -> WebhookTarget {
        WebhookTarget(url: try SinkURL(url))
    }

    private let batch = ExportBatch(bytes: Array("{\"a\":1}\n{\"b\":2}\n".utf8), count: 2)

    @Test func aBatchBecomesOneArray() throws {
        let request = WebhookRequest(batch, try target(), nil)
        #expect(String(buffer: request.body) == "[{\"a\":1},{\"b\":2}]")
        let head = request.head(to: try target().url, seconds: 1)
        #expect(head.method == .POST && head.uri == "/in?x=1")
        #expect(head.headers["host"] == ["hooks.example"])
        #expect(head.headers["content-type"] == ["application/cloudevents-batch+json"])
        #expect(head.headers["content-length"] == ["17"])
    }

    @Test func aSingleEventStandsAlone() throws {
        var target = try target()
        target.batch = 1
        let request = WebhookRequest(ExportBatch(bytes: Array("{\"a\":1}\n".utf8), count: 1), target, nil)
        #expect(String(buffer: request.body) == "{\"a\":1}")
        #expect(request.head(to: target.url, seconds: 1).headers["content-type"] == ["application/cloudevents+json"])
    }

    /// The example of the Standard Webhooks specification uses the same construction: id, time and body.
    @Test func theSignatureCoversIdTimeAndBody() throws {
        let secret = Array("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw".utf8)
        let request = WebhookRequest(batch, try target(), WebhookRequest.key(secret))
        let headers = request.head(to: try target().url, seconds: 1_700_000_000).headers
        let id = try #require(headers.first(name: "webhook-id"))
        #expect(headers["webhook-timestamp"] == ["1700000000"])
        let bytes = try #require(Array(secret.dropFirst(6)).withUnsafeBytes { Base64.decode($0) })
        let signed = Array("\(id).1700000000.[{\"a\":1},{\"b\":2}]".utf8)
        let code = Base64.encode(HMACKey(.sha256, bytes).code(signed).bytes)
        #expect(headers["webhook-signature"] == ["v1,\(code)"])
        // A retry has the same id.
        #expect(request.head(to: try target().url, seconds: 9).headers["webhook-id"] == [id])
    }

    private func verdict(_ status: Int, _ headers: [(String, String)] = [], url: String = "http://h/a") throws
        -> WebhookOutcome
    {
        let head = HTTPResponseHead(
            version: .http1_1, status: HTTPResponseStatus(statusCode: status), headers: HTTPHeaders(headers))
        return WebhookOutcome(head, from: try SinkURL(url), of: 3)
    }

    @Test func responsesAreSuccessRejectionOrFailure() throws {
        for status in [200, 202, 204] { #expect(try verdict(status) == .final(.received(3))) }
        for status in [400, 413, 422] { #expect(try verdict(status) == .final(.rejected("HTTP \(status)"))) }
        // A wrong token or address is put right by the operator, and nothing may be lost until then.
        for status in [401, 404, 408, 500, 503] {
            #expect(try verdict(status) == .final(.failed("HTTP \(status)", after: nil)))
        }
        #expect(try verdict(429, [("Retry-After", "7")]) == .final(.failed("HTTP 429", after: 7)))
        #expect(try verdict(503, [("Retry-After", "Wed, 21 Oct 2015")]) == .final(.failed("HTTP 503", after: nil)))
    }

    @Test func redirectsStayOnTheHostAndKeepTheBody() throws {
        #expect(try verdict(308, [("Location", "/b")]) == .redirect(try SinkURL("http://h/b")))
        #expect(try verdict(307, [("Location", "https://h/b")]) == .redirect(try SinkURL("https://h/b")))
        for (status, location, url) in [
            (302, "/b", "http://h/a"), (307, "http://other/b", "http://h/a"), (307, "http://h/b", "https://h/a"),
            (307, "", "http://h/a"), (304, "/b", "http://h/a"),
        ] {
            guard case .final(.failed) = try verdict(status, [("Location", location)], url: url) else {
                Issue.record("\(status) to \(location) was followed")
                continue
            }
        }
    }

    @Test func addressesAreReadAndOnlyTheirOriginIsShown() throws {
        let url = try SinkURL("HTTPS://[::1]:8443/hook?token=x#part")
        #expect(url.host == "::1" && url.port == 8443 && url.target == "/hook?token=x" && url.isSecure)
        #expect(url.origin == "https://[::1]:8443")
        #expect(try SinkURL("http://h").target == "/" && SinkURL("http://h?a=b").target == "/?a=b")
        for wrong in ["h/a", "http://", "http://h:0/", "http://h:x/", "http://u@h/", "http://h/a b", "http://::1/"] {
            #expect(throws: SinkURL.Problem.self) { try SinkURL(wrong) }
        }
    }
}
