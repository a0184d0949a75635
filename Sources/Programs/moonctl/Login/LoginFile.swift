import FoundationEssentials
import Glibc
import Moonraft
import MoonraftAdminWire
import MoonraftCryptography
import MoonraftDisk
import MoonraftText
import Synchronization

/// The tokens that `moonctl login` has got.
struct StoredLogin: Codable, Sendable {
    let issuer: String
    private(set) var idToken = ""
    /// Empty if the provider issues none.
    private(set) var refreshToken = ""
    /// By this machine's clock, which may differ from the provider's.
    private(set) var expires = Date.distantPast

    init(issuer: String, _ response: Moonraftpb_ExchangeResponse) {
        self.issuer = issuer
        update(from: response)
    }

    mutating func update(from response: Moonraftpb_ExchangeResponse) {
        idToken = response.idToken
        if !response.refreshToken.isEmpty { refreshToken = response.refreshToken }
        expires = .now + Double(response.expiresIn)
    }
}

/// Where the login for one cluster is stored: in the directory `logins`, beside the contexts.
struct LoginFile: Sendable {
    private static let lockRetryInterval = Duration.milliseconds(20)

    let path: String

    /// The name depends on the cluster's address, so a context that is replaced never sends its tokens to another
    /// cluster. Nil without a home directory.
    init?(context: String, place: String) {
        guard let contexts = ContextFile.path else { return nil }
        let digest = HashFunction.sha256.hash(Array("\(context)\n\(place)".utf8))
        path = "\(parentDirectory(of: contexts))/logins/\(Hex.encode(digest.bytes).prefix(32)).json"
    }

    var exists: Bool { access(path, F_OK) == 0 }

    func save(_ login: StoredLogin) async throws(CommandError) { try await withLock { try write(login) } }

    func remove() async throws(CommandError) {
        guard exists else { return }
        try await withLock { if unlink(path) != 0, errno != ENOENT { throw ContextFile.failure(path) } }
    }

    /// The credentials of one channel, which asks again only if its token has failed.
    func credentials(renewingWith client: @escaping @Sendable () -> SignOnClient) -> Credentials {
        let last = Mutex<String?>(nil)
        return .tokenProvider {
            let failed = last.withLock { $0 }
            // Not a child task: once the provider has replaced the refresh token, the new one must be stored.
            let token = try await Task { try await self.token(otherThan: failed, client) }.value
            last.withLock { $0 = token }
            return token
        }
    }

    private func token(otherThan failed: String?, _ client: () -> SignOnClient) async throws -> String {
        func isUsable(_ login: StoredLogin) -> Bool { login.idToken != failed && login.expires > .now }
        let stored = try read()
        if isUsable(stored) { return stored.idToken }
        // Providers end a login whose refresh token is used twice, so only one command at a time may renew it.
        return try await withLock {
            var login = try read()
            if isUsable(login) { return login.idToken }
            login.update(from: try await client().renew(login))
            try write(login)
            return login.idToken
        }
    }

    private func read() throws(CommandError) -> StoredLogin {
        do {
            return try JSONDecoder().decode(StoredLogin.self, from: Data(contentsOf: URL(filePath: path)))
        } catch {
            throw .loginEnded(exists ? "cannot read \(path)" : "you have logged out")
        }
    }

    /// Only the owner can read the file.
    private func write(_ login: StoredLogin) throws {
        try PosixDisk().replaceFile(path, with: Array(try JSONEncoder().encode(login)), syncing: .file)
    }

    private func withLock<Value>(_ body: () async throws -> Value) async throws(CommandError) -> Value {
        try ContextFile.makeDirectories(for: path)
        let descriptor = open(path + ".lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw ContextFile.failure(path) }
        defer { close(descriptor) }
        do {
            // A blocked thread could be the one that the holder needs, if that is another channel of this process.
            while flock(descriptor, LOCK_EX | LOCK_NB) != 0 {
                guard errno == EWOULDBLOCK else { throw ContextFile.failure(path) }
                try await Task.sleep(for: Self.lockRetryInterval)
            }
            return try await body()
        } catch {
            throw CommandError(error)
        }
    }
}
