import FoundationEssentials
import MoonraftText
import MoonraftThreads
import Synchronization

/// What signs a request to AWS.
struct AWSCredentials: Equatable, Sendable {
    static let advice =
        "there are no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, provide a shared "
        + "credentials file, or give the pod or the machine a role"

    let keyID: String
    let secret: String
    let token: String?

    /// Nil unless there are a key and a secret, and all values fit into a header.
    init?(keyID: String?, secret: String?, token: String?) {
        guard let keyID, let secret, !keyID.isEmpty, !secret.isEmpty,
            [keyID, secret, token ?? ""].allSatisfy(Self.fitsIntoHeader)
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

    static func fitsIntoHeader(_ text: String) -> Bool { text.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F } }
}

/// Finds credentials in the order of AWS's own tools, and renews those of a role. Any thread.
final class AWSCredentialSource: Sendable {
    /// Temporary credentials are replaced this long before they expire.
    static let renewalSeconds: Int64 = 300
    /// The pause after a renewal that has failed, or has brought credentials that are due themselves.
    static let retrySeconds: Int64 = 10

    private struct FileProblem: Error, CustomStringConvertible {
        let description: String
        var isMisencoded = false
    }

    private let environment: [String: String]
    private let region: String
    private let client: AWSClient
    private let sharedFile: FollowedFiles<AWSCredentials, FileProblem>
    private let cached = Mutex<(credentials: AWSCredentials, renewAt: Int64)?>(nil)

    init(environment: [String: String], region: String, client: AWSClient) {
        self.environment = environment
        self.region = region
        self.client = client
        let file = environment["AWS_SHARED_CREDENTIALS_FILE"] ?? "\(environment["HOME"] ?? "")/.aws/credentials"
        let profile = environment["AWS_PROFILE"] ?? "default"
        sharedFile = FollowedFiles("credentials of the archive", at: [file], isOptional: true) {
            () throws(FileProblem) in
            let lacksKeys = FileProblem(description: "\(file) has no keys for the profile \(profile)")
            let text: String
            do throws(TextFile.Problem) {
                text = try TextFile.read(file)
            } catch {
                guard case .notUTF8 = error else { throw lacksKeys }
                throw FileProblem(description: "\(file): \(error)", isMisencoded: true)
            }
            guard let found = AWSCredentials(profile: profile, in: text) else { throw lacksKeys }
            return found
        }
    }

    func current(at now: Int64 = secondsSince1970()) throws -> AWSCredentials {
        if let given = AWSCredentials(
            keyID: environment["AWS_ACCESS_KEY_ID"], secret: environment["AWS_SECRET_ACCESS_KEY"],
            token: environment["AWS_SESSION_TOKEN"])
        {
            return given
        }
        if let role = AWSRole.webIdentity(in: environment, region: region) { return try credentials(of: role, at: now) }
        do {
            return try sharedFile.newest()
        } catch {
            // Neither a mistyped profile nor a wrong encoding may lead to the identity of the machine.
            guard environment["AWS_PROFILE"] == nil, !error.isMisencoded,
                let role = AWSRole.container(in: environment) ?? AWSRole.instance(in: environment)
            else { throw ArchiveError("\(AWSCredentials.advice). \(error)") }
            return try credentials(of: role, at: now)
        }
    }

    /// For credentials that the server calls expired, whatever this machine's clock says.
    ///
    /// - Returns: nil if there are no others.
    func replacement(for expired: AWSCredentials) throws -> AWSCredentials? {
        cached.withLock { if $0?.credentials == expired { $0 = nil } }
        let renewed = try current()
        return renewed == expired ? nil : renewed
    }

    private func credentials(of role: AWSRole, at now: Int64) throws -> AWSCredentials {
        let known = cached.withLock { $0 }
        if let known, now < known.renewAt { return known.credentials }
        do {
            let session = try role.beginSession(client, environment: environment)
            let renewAt = max(session.expiry - Self.renewalSeconds, now + Self.retrySeconds)
            cached.withLock { $0 = (session.credentials, renewAt) }
            return session.credentials
        } catch {
            // Only the server knows whether the old ones are still valid: AWS extends them during its own outages.
            guard let known else { throw error }
            cached.withLock { $0?.renewAt = now + Self.retrySeconds }
            return known.credentials
        }
    }
}

/// A service that hands out the temporary credentials of a role.
enum AWSRole: Equatable {
    /// STS, in exchange for the token of a service account.
    case webIdentity(arn: String, tokenFile: String, url: String)
    /// The agent of EKS Pod Identity or of ECS.
    case container(url: String)
    /// The metadata service of EC2, in version 2.
    case instance(url: String)

    struct Session {
        let credentials: AWSCredentials
        /// In seconds since 1970.
        let expiry: Int64
    }

    /// The hosts that may get a container's token without TLS.
    private static let agentHosts = [
        "169.254.170.2", "169.254.170.23", "fd00:ec2::23", "127.0.0.1", "::1", "localhost",
    ]
    /// Outside of EC2, nothing responds at the address of the metadata service.
    private static let metadataSeconds = 1

    static func webIdentity(in environment: [String: String], region: String) -> AWSRole? {
        guard let file = environment["AWS_WEB_IDENTITY_TOKEN_FILE"], let arn = environment["AWS_ROLE_ARN"] else {
            return nil
        }
        let url = environment["AWS_ENDPOINT_URL_STS"] ?? environment["AWS_ENDPOINT_URL"]
        return .webIdentity(arn: arn, tokenFile: file, url: url ?? AWSClient.endpoint(of: "sts", in: region))
    }

    static func container(in environment: [String: String]) -> AWSRole? {
        let ofECS = environment["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"].map { "http://169.254.170.2" + $0 }
        return (ofECS ?? environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"]).map { .container(url: $0) }
    }

    static func instance(in environment: [String: String]) -> AWSRole? {
        if environment["AWS_EC2_METADATA_DISABLED"]?.lowercased() == "true" { return nil }
        if let url = environment["AWS_EC2_METADATA_SERVICE_ENDPOINT"] {
            return .instance(url: url.hasSuffix("/") ? String(url.dropLast()) : url)
        }
        let usesIPv6 = environment["AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"]?.lowercased() == "ipv6"
        return .instance(url: usesIPv6 ? "http://[fd00:ec2::254]" : "http://169.254.169.254")
    }

    /// Reads the files of tokens anew, because they rotate.
    func beginSession(_ client: AWSClient, environment: [String: String]) throws -> Session {
        switch self {
        case .webIdentity(let arn, let tokenFile, let url):
            let form = [
                "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": arn,
                "RoleSessionName": environment["AWS_ROLE_SESSION_NAME"] ?? "moonraft",
                "WebIdentityToken": try Self.token(in: tokenFile),
            ]
            let response = try client.send(.init(method: "POST", url: url, body: Array(AWSClient.encode(form).utf8)))
            return try Session(response, from: "\(url) for \(arn)")
        case .container(let url):
            let token =
                try environment["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"].map(Self.token)
                ?? environment["AWS_CONTAINER_AUTHORIZATION_TOKEN"]
            return try Session(try client.send(try Self.agentRequest(to: url, token: token)), from: url)
        case .instance(let url):
            return try Self.instanceSession(at: url, client)
        }
    }

    private static func agentRequest(to url: String, token: String?) throws -> AWSClient.Request {
        let parts = URLParts(url)
        let isLocal = parts.scheme == "http" && agentHosts.contains(parts.authority?.host ?? "")
        guard parts.authority?.hasUser == false, isLocal || parts.scheme == "https" else {
            throw ArchiveError(
                "the URL of the container's credentials must use https, or name the agent of EKS or ECS or this machine"
            )
        }
        let headers = try token.map { [try header("Authorization", $0)] } ?? []
        return .init(method: "GET", url: url, headers: headers, bypassesProxy: isLocal)
    }

    private static func instanceSession(at url: String, _ client: AWSClient) throws -> Session {
        func call(_ method: String, _ path: String, _ header: String) throws -> AWSClient.Response {
            let request = AWSClient.Request(
                method: method, url: "\(url)/latest/\(path)", headers: [header], responseSeconds: metadataSeconds,
                bypassesProxy: true)
            let context = "\(AWSCredentials.advice). The metadata service of EC2 gives none"
            guard let response = try? client.send(request) else {
                // This is probably not EC2, so a caller should not wait.
                throw ArchiveError("\(context): \(url) does not respond (a container needs a hop limit of 2)")
            }
            guard response.status == 200 else { throw response.error("\(context): \(request.url)") }
            return response
        }
        func text(of response: AWSClient.Response) -> String {
            firstLine(of: String(decoding: response.body, as: UTF8.self))
        }
        let token = text(of: try call("PUT", "api/token", "X-aws-ec2-metadata-token-ttl-seconds: 300"))
        let tokenHeader = try header("X-aws-ec2-metadata-token", token)
        let roles = "meta-data/iam/security-credentials/"
        let role = text(of: try call("GET", roles, tokenHeader))
        return try Session(try call("GET", roles + role, tokenHeader), from: url)
    }

    private static func token(in file: String) throws -> String {
        do {
            return firstLine(of: SettingText.trimmed(try TextFile.read(file)))
        } catch {
            throw ArchiveError("cannot read the token for AWS in \(file): \(error)")
        }
    }

    private static func firstLine(of text: String) -> String {
        SettingText.trimmed(String(text.prefix { !$0.isNewline }))
    }

    private static func header(_ name: String, _ token: String) throws -> String {
        guard AWSCredentials.fitsIntoHeader(token) else {
            throw ArchiveError("the token for the header \(name) contains a control character")
        }
        return "\(name): \(token)"
    }
}

extension AWSRole.Session {
    /// Reads the XML of STS, or the JSON of the other services.
    init(_ response: AWSClient.Response, from source: String) throws(ArchiveError) {
        let json = try? JSONValue.parse(response.body)
        let elements = response.elements
        func field(_ name: String) -> String? { json?[name]?.string ?? elements[name]?.first }
        guard
            let credentials = AWSCredentials(
                keyID: field("AccessKeyId"), secret: field("SecretAccessKey"),
                token: field("SessionToken") ?? field("Token")),
            let expiry = field("Expiration").flatMap(Timestamp.parse)
        else { throw response.error("there are no credentials from \(source)") }
        self.init(credentials: credentials, expiry: Int64(expiry))
    }
}
