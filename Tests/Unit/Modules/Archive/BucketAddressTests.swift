// Property: a request goes where the bucket's server expects it, and never to a stranger. Method: prepared responses; no
// request leaves the process.

import Testing

@testable import MoonraftArchive

@Suite struct BucketAddressTests {
    private let server = ScriptedTransport()
    private let emptyList = AWSClient.Response.text("<ListBucketResult/>")

    private func store(at endpoint: String = "https://s3.example.test") throws -> S3Store {
        try server.store(environment: [
            "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_ENDPOINT_URL": endpoint,
        ])
    }

    private func url(_ bucket: String, _ endpoint: String? = nil, in region: String = "r", isVirtualHost: Bool = false)
        -> String?
    {
        try? BucketAddress(bucket: bucket, endpoint: endpoint, region: region, isVirtualHost: isVirtualHost).url
    }

    @Test(arguments: [
        ("eu-west-1", "amazonaws.com"), ("us-gov-west-1", "amazonaws.com"), ("cn-north-1", "amazonaws.com.cn"),
        ("eusc-de-east-1", "amazonaws.eu"), ("us-iso-east-1", "c2s.ic.gov"), ("us-isob-east-1", "sc2s.sgov.gov"),
        ("us-isof-south-1", "csp.hci.ic.gov"), ("eu-isoe-west-1", "cloud.adc-e.uk"),
    ])
    func eachPartitionHasItsDomain(region: String, domain: String) {
        #expect(url("b-1", in: region) == "https://b-1.s3.\(region).\(domain)")
        let role = AWSRole.webIdentity(in: ["AWS_WEB_IDENTITY_TOKEN_FILE": "f", "AWS_ROLE_ARN": "a"], region: region)
        #expect(role == .webIdentity(arn: "a", tokenFile: "f", url: "https://sts.\(region).\(domain)"))
    }

    @Test(arguments: ["a.b", "Old", "a_b"])
    func atAmazonANameThatIsNoHostGoesIntoThePath(bucket: String) {
        #expect(url(bucket) == "https://s3.r.amazonaws.com/\(bucket)")
    }

    @Test func theSettingChoosesTheStyleOfAnEndpoint() {
        #expect(url("b", "http://b.test:9000/s3/") == "http://b.test:9000/s3/b")
        #expect(url("b", "http://s3.test:9000/", isVirtualHost: true) == "http://b.s3.test:9000")
        for endpoint in ["http://127.0.0.1:9000", "http://[fd00::a]"] {
            #expect(url("b", endpoint) == endpoint + "/b" && url("b", endpoint, isVirtualHost: true) == nil)
        }
    }

    @Test(arguments: [
        "SecondLevelDomainForbidden", "PathStyleDomainForbidden", "VirtualHostDomainRequired", "InvalidPathAccess",
        "PathStyleRequestNotAllowed",
    ])
    func aServerThatRejectsThePathGetsTheHostFromThenOn(code: String) throws {
        let store = try store()
        server.willSend(.failure(403, code), emptyList, .failure(403, code))
        #expect(try store.list("").isEmpty)
        #expect(throws: ArchiveError.self) { try store.remove("a") }
        let host = "https://bucket.s3.example.test/"
        #expect(server.requests.map(\.url) == ["https://s3.example.test/bucket/", host, host + "prefix/a"])
    }

    @Test(arguments: [("https://s3.example.test", "AccessDenied"), ("http://127.0.0.1", "InvalidPathAccess")])
    func otherErrorsAndAddressesKeepThePath(endpoint: String, code: String) {
        server.willSend(.failure(403, code), emptyList)
        #expect(throws: ArchiveError.self) { try store(at: endpoint).list("") }
    }

    @Test(arguments: [
        ("https://s3.example.test", "https://bucket.s3-eu.example.test/a", true),
        ("https://example.test", "https://eu.example.test/a", true),
        ("http://127.0.0.1:1", "https://127.0.0.1:2/a", true),
        ("https://s3.example.test", "http://s3.example.test/a", false),
        ("https://s3.example.test", "https://s3.other-example.test/a", false),
        ("https://s3.example.test", "https://user@s3.example.test/a", false),
        ("https://example.test", "https://other.test/a", false),
        ("http://127.0.0.1", "http://128.0.0.1/a", false),
    ])
    func aTemporaryRedirectIsFollowedWithinTheService(endpoint: String, target: String, isFollowed: Bool) throws {
        server.willSend(.init(status: 307, location: target + "?list-type=2", bucketRegion: "eu"), emptyList)
        #expect(((try? store(at: endpoint).list("")) != nil) == isFollowed)
        let repeated = server.requests.dropFirst().map { "\($0.url) \($0.signature?.scope ?? "")" }
        #expect(repeated == (isFollowed ? ["\(target) aws:amz:eu:s3"] : []))
    }

    @Test func aCircleOfRedirectsEnds() {
        server.willSend(.init(status: 307, location: "https://s3.example.test/"), times: 10)
        #expect(throws: ArchiveError.self) { try store().list("") }
        #expect(server.requests.count == 4)
    }

    @Test(arguments: [
        (AWSClient.Response(status: 301, bucketRegion: "eu-west-1"), "in the region eu-west-1"),
        (.text("<Error><Region>eu-west-1</Region></Error>", status: 400), "in the region eu-west-1"),
        (.text("<Error><Endpoint>b.eu.test</Endpoint></Error>", status: 301), "redirects to b.eu.test"),
        (.init(status: 307, location: "https://other.test/a"), "redirects to other.test"),
    ])
    func anErrorNamesTheRightPlace(response: AWSClient.Response, advice: String) {
        server.willSend(response, times: 2)
        let errors = [
            #expect(throws: ArchiveError.self) { try store().list("") },
            #expect(throws: ArchiveError.self) { try store().write("a", for: []) { try $0([1]) } },
        ]
        #expect(errors.allSatisfy { $0?.description.contains(advice) == true })
    }

    @Test(arguments: [(400, "us-east-1"), (403, "eu-west-1"), (301, "a:b")])
    func otherErrorsDoNotBlameTheRegion(status: Int, region: String) {
        server.willSend(.init(status: status, bucketRegion: region))
        let error = #expect(throws: ArchiveError.self) { try store().list("") }
        #expect(error?.description.hasSuffix("HTTP status \(status)") == true)
    }
}
