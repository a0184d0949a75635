import Testing

@testable import MoonraftArchive

@Suite struct AWSRoleTests {
    private let server = ScriptedTransport()
    private let pod = [
        "AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://169.254.170.23/v1/credentials",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN": "of-the-pod",
    ]

    private func source(_ environment: [String: String]) -> AWSCredentialSource {
        AWSCredentialSource(environment: environment, region: "region", client: server.client)
    }

    private func session(_ key: String, until time: String = "1970-01-01T01:00:00Z") -> AWSClient.Response {
        .text(#"{"AccessKeyId": "\#(key)", "SecretAccessKey": "s", "Token": "t", "Expiration": "\#(time)"}"#)
    }

    @Test func anInstanceRoleIsReadWithATokenAndWithoutAProxy() throws {
        server.willSend(.text("token"), .text("backups\n"), session("key"))
        #expect(try source([:]).current() == AWSCredentials(keyID: "key", secret: "s", token: "t"))
        #expect(server.requests.map(\.method) == ["PUT", "GET", "GET"])
        #expect(server.requests.last?.url == "http://169.254.169.254/latest/meta-data/iam/security-credentials/backups")
        #expect(server.requests.last?.headers == ["X-aws-ec2-metadata-token: token"])
        #expect(server.requests.allSatisfy { $0.bypassesProxy })
    }

    @Test func outsideOfEC2MissingCredentialsAreNoReasonToWait() {
        let error = #expect(throws: ArchiveError.self) { try source([:]).current() }
        #expect(error?.kind == .other && error?.description.hasPrefix("there are no credentials") == true)
    }

    @Test func aPodWhoseAgentIsDownDoesNotTakeTheRoleOfItsNode() {
        let error = #expect(throws: ArchiveError.self) { try source(pod).current() }
        #expect(error?.kind == .unavailable)
        #expect(server.requests.allSatisfy { $0.headers == ["Authorization: of-the-pod"] })
    }

    @Test(arguments: [
        ["AWS_EC2_METADATA_DISABLED": "True"],
        ["AWS_PROFILE": "mistyped"],
        ["AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://example.com/"],
        ["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "@example.com/"],
        ["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "/", "AWS_CONTAINER_AUTHORIZATION_TOKEN": "a\r\nb: c"],
    ])
    func nothingIsSent(with environment: [String: String]) {
        #expect(throws: ArchiveError.self) { try source(environment).current() }
        #expect(server.requests.isEmpty)
    }

    @Test func credentialsAreRenewedBeforeTheyExpire() throws {
        let source = source(pod)
        let due = 3_600 - AWSCredentialSource.renewalSeconds
        server.willSend(session("old"), session("new"))
        #expect(try [0, due - 1, due].map { try source.current(at: $0).keyID } == ["old", "old", "new"])
    }

    @Test func aFailedRenewalKeepsTheOldCredentialsAndIsRepeatedAfterAPause() throws {
        let source = source(pod)
        server.willSend(session("old"))
        #expect(try [0, 3_500].map { try source.current(at: $0).keyID } == ["old", "old"])
        server.willSend(session("new"))
        let due = 3_500 + AWSCredentialSource.retrySeconds
        #expect(try [due - 1, due].map { try source.current(at: $0).keyID } == ["old", "new"])
    }

    @Test func credentialsThatTheBucketCallsExpiredAreReplacedAtOnce() throws {
        server.willSend(session("old", until: "2200-01-01T00:00:00Z"), .failure(400, "ExpiredToken"))
        server.willSend(session("new"), .text())
        try server.store(environment: pod).remove("object")
        #expect(server.requests.compactMap { $0.signature?.credentials.keyID } == ["old", "new"])
    }
}
