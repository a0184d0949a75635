import FoundationEssentials
import MoonraftText
import MoonraftThreads
import Synchronization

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
