import FoundationEssentials
import MoonraftText
import MoonraftThreads
import Synchronization

/// What signs a request to AWS.
struct AWSCredentials: Equatable, Sendable {
    let keyID: String
    let secret: String
    let token: String?

    /// Nil unless there are a key and a secret, and all values fit into a header.
    init?(keyID: String?, secret: String?, token: String?) {
        guard let keyID, let secret, !keyID.isEmpty, !secret.isEmpty,
            [keyID, secret, token ?? ""].allSatisfy({ $0.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F } })
        else { return nil }
        self.keyID = keyID
        self.secret = secret
        self.token = token?.isEmpty == false ? token : nil
    }

    /// Reads one profile in the text of a shared credentials file.
    init?(profile: String, in text: String) {
        var section = ""
        var values: [String: String] = [:]
        for line in text.split(whereSeparator: \.isNewline).map({ SettingText.trimmed(String($0)) }) {
            if line.hasPrefix("[") { section = line }
            let parts = line.split(separator: "=", maxSplits: 1).map { SettingText.trimmed(String($0)) }
            if section == "[\(profile)]", parts.count == 2 { values[parts[0].lowercased()] = parts[1] }
        }
        self.init(
            keyID: values["aws_access_key_id"], secret: values["aws_secret_access_key"],
            token: values["aws_session_token"])
    }
}

/// Finds credentials in the order of AWS's own tools: variables, a web identity token, the shared file. Any thread.
final class AWSCredentialSource: Sendable {
    /// Temporary credentials are replaced this long before they expire.
    private static let renewalSeconds: Int64 = 300

    private let environment: [String: String]
    private let region: String
    private let client: AWSClient
    private let assumed = Mutex<(credentials: AWSCredentials, expiry: Int64)?>(nil)

    init(environment: [String: String], region: String, client: AWSClient) {
        self.environment = environment
        self.region = region
        self.client = client
    }

    /// Reads the files anew each time, because they rotate.
    func current() throws -> AWSCredentials {
        if let given = AWSCredentials(
            keyID: environment["AWS_ACCESS_KEY_ID"], secret: environment["AWS_SECRET_ACCESS_KEY"],
            token: environment["AWS_SESSION_TOKEN"])
        {
            return given
        }
        if let file = environment["AWS_WEB_IDENTITY_TOKEN_FILE"], let role = environment["AWS_ROLE_ARN"] {
            return try assume(role, tokenFile: file)
        }
        let file = environment["AWS_SHARED_CREDENTIALS_FILE"] ?? "\(environment["HOME"] ?? "")/.aws/credentials"
        let profile = environment["AWS_PROFILE"] ?? "default"
        guard let text = try? String(contentsOfFile: file, encoding: .utf8),
            let found = AWSCredentials(profile: profile, in: text)
        else {
            throw ArchiveError(
                "there are no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or "
                    + "AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN, or put the profile \(profile) into \(file)")
        }
        return found
    }

    private func assume(_ role: String, tokenFile: String) throws -> AWSCredentials {
        if let known = assumed.withLock({ $0 }), secondsSince1970() < known.expiry - Self.renewalSeconds {
            return known.credentials
        }
        guard let token = try? String(contentsOfFile: tokenFile, encoding: .utf8) else {
            throw ArchiveError("cannot read the web identity token in \(tokenFile)")
        }
        let url =
            environment["AWS_ENDPOINT_URL_STS"] ?? environment["AWS_ENDPOINT_URL"]
            ?? "https://sts.\(region).amazonaws.com"
        let form = [
            "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role,
            "RoleSessionName": environment["AWS_ROLE_SESSION_NAME"] ?? "moonraft",
            "WebIdentityToken": token.filter { !$0.isWhitespace },
        ]
        let response = try client.send(.init(method: "POST", url: url, body: Array(AWSClient.encode(form).utf8)))
        let found = response.elements.compactMapValues(\.first)
        guard
            let credentials = AWSCredentials(
                keyID: found["AccessKeyId"], secret: found["SecretAccessKey"], token: found["SessionToken"]),
            let expiry = found["Expiration"].flatMap(Timestamp.parse)
        else { throw ArchiveError("\(url) gives no credentials for \(role): \(response.problem)") }
        assumed.withLock { $0 = (credentials, Int64(expiry)) }
        return credentials
    }
}
