import FoundationEssentials
import Glibc
import MoonraftCryptography
import MoonraftDisk
import MoonraftText

/// Gives the channels of this process their token, and runs the command only if there is no usable one.
actor TokenSource {
    /// Keeps a stream whose tokens are rejected from flooding the provider.
    private static let minPause = Duration.seconds(1)

    private let command: TokenCommand
    private let file: TokenFile?
    private var latest: IssuedToken?
    private var renewal: Task<IssuedToken, any Error>?
    private var nextRun = ContinuousClock.now

    init(_ command: TokenCommand, _ file: TokenFile?) {
        self.command = command
        self.file = file
    }

    /// The result is the rejected token only if the command has printed it again.
    func token(otherThan rejected: String?) async throws -> String {
        latest = latest ?? file?.token
        if let token = Self.usable(latest, rejected) { return token.text }
        let running =
            renewal
            ?? Task {
                defer { renewal = nil }
                let token = try await renew(rejected)
                latest = token
                return token
            }
        renewal = running
        return try await running.value.text
    }

    private func renew(_ rejected: String?) async throws(TokenCommand.Problem) -> IssuedToken {
        try? await Task.sleep(until: nextRun)
        let lock = try await file?.lock(within: command.timeout)
        defer { if let lock { close(lock) } }
        // Another process may have renewed it.
        if lock != nil, let token = Self.usable(file?.token, rejected) { return token }
        defer { nextRun = .now + Self.minPause }
        let token = try await command.run()
        if token.hasExpired(at: Date.now.timeIntervalSince1970) {
            let time = token.expiry.flatMap { Timestamp.rfc3339($0) }.map { " at \($0)" } ?? ""
            throw .init("prints a token that has expired\(time), by this machine's clock")
        }
        if lock != nil { file?.store(token) }
        return token
    }

    private static func usable(_ token: IssuedToken?, _ rejected: String?) -> IssuedToken? {
        guard let token, token.text != rejected, !token.hasExpired(at: Date.now.timeIntervalSince1970) else {
            return nil
        }
        return token
    }
}

/// Keeps the last token of a context for later commands, in the directory `tokens` beside the contexts. Only the user can
/// read it. It is a cache: if it cannot be read or written, the token command runs.
package struct TokenFile: Sendable {
    private struct Content: Codable {
        let origin: String
        let token: IssuedToken
    }

    private let path: String
    private let origin: String

    /// - Parameter origin: the cluster and the command. A token of another origin is never returned.
    init(path: String, origin: String) {
        self.path = path
        self.origin = Self.digest(origin)
    }

    /// Nil without a home directory.
    ///
    /// - Parameter owner: the name of the context.
    init?(owner: String, origin: String) {
        guard let path = Self.path(of: owner) else { return nil }
        self.init(path: path, origin: origin)
    }

    package static func remove(of owner: String) throws(CommandError) {
        guard let path = path(of: owner) else { return }
        for file in [path, path + ".lock"] where unlink(file) != 0 && errno != ENOENT {
            throw ContextFile.failure(file)
        }
    }

    var token: IssuedToken? {
        let content = FileManager.default.contents(atPath: path).flatMap {
            try? JSONDecoder().decode(Content.self, from: $0)
        }
        return content?.origin == origin ? content?.token : nil
    }

    /// Call it with the lock.
    func store(_ token: IssuedToken) {
        guard let data = try? JSONEncoder().encode(Content(origin: origin, token: token)) else { return }
        try? PosixDisk().replaceFile(path, with: Array(data), syncing: .file)
    }

    /// Waits until no other process runs the command: each might open a browser, or spend the same refresh token.
    ///
    /// - Returns: the descriptor that holds the lock; nil if the file cannot be locked.
    func lock(within timeout: Duration) async throws(TokenCommand.Problem) -> Int32? {
        try? ContextFile.makeDirectories(for: path)
        let descriptor = open(path + ".lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { return nil }
        let deadline = ContinuousClock.now + timeout
        while flock(descriptor, LOCK_EX | LOCK_NB) != 0 {
            let isHeld = errno == EWOULDBLOCK
            guard isHeld, .now < deadline else {
                close(descriptor)
                if isHeld { throw .init("is still running for another moonctl") }
                return nil
            }
            try? await Task.sleep(for: TokenCommand.pollInterval)
        }
        return descriptor
    }

    private static func path(of owner: String) -> String? {
        ContextFile.path.map { "\(parentDirectory(of: $0))/tokens/\(digest(owner)).json" }
    }

    private static func digest(_ text: String) -> String {
        String(Hex.encode(HashFunction.sha256.hash(Array(text.utf8)).bytes).prefix(32))
    }
}

/// What a token command has printed.
struct IssuedToken: Codable, Equatable, Sendable {
    static let apiVersions = ["client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1"]

    let text: String
    /// Seconds since 1970; nil if only the cluster knows.
    let expiry: Double?

    /// Reads a bare token, or an ExecCredential of Kubernetes. No error quotes the output, which may be a secret.
    init(output: [UInt8]) throws(TokenCommand.Problem) {
        let blank = Array(" \t\r\n".utf8)
        var word = TextFile.withoutMark(output[...]).drop(while: blank.contains)
        while let last = word.last, blank.contains(last) { word.removeLast() }
        var stated: Double?
        if word.first == UInt8(ascii: "{") {
            let status = try Self.status(ofCredential: Array(word))
            guard let token = status["token"]?.string else { throw .init("prints an ExecCredential without a token") }
            word = ArraySlice(token.utf8)
            if let time = status["expirationTimestamp"], !time.isNull {
                stated = time.string.flatMap(Timestamp.parse)
                if stated == nil { throw .init("prints an expirationTimestamp that is not RFC 3339") }
            }
        }
        if word.isEmpty { throw .init("prints no token") }
        guard word.allSatisfy((UInt8(ascii: "!")...UInt8(ascii: "~")).contains) else {
            throw .init("prints more than a token, which is one word of ASCII")
        }
        text = String(decoding: word, as: UTF8.self)
        expiry = [stated, Self.expiry(ofJWT: text)].compactMap { $0 }.min()
    }

    func hasExpired(at now: Double) -> Bool { expiry.map { $0 <= now } ?? false }

    private static func status(ofCredential bytes: [UInt8]) throws(TokenCommand.Problem) -> JSONValue {
        guard let json = try? JSONValue.parse(bytes), json["kind"]?.string == "ExecCredential",
            apiVersions.contains(json["apiVersion"]?.string ?? "")
        else { throw .init("prints neither a bare token nor an ExecCredential of version v1 or v1beta1") }
        return json["status"] ?? .null
    }

    /// The cluster verifies the token. Here the claim only says when to ask for the next one.
    private static func expiry(ofJWT token: String) -> Double? {
        let parts = token.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3, let payload = Base64URL.decode(parts[1].utf8) else { return nil }
        return (try? JSONValue.parse(payload))?["exp"]?.number
    }
}
