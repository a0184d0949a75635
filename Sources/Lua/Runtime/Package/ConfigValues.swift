import CMoonraftLua
import Glibc
import MoonraftPluginSinks
import MoonraftTOML
import MoonraftText

/// The secrets and files of a checked configuration, by handle number from 1.
package struct ConfigValues: Sendable {
    package private(set) var secrets: [[UInt8]] = []
    package private(set) var files: [ConfiguredFile] = []
    private(set) var secretFiles: [SecretFile] = []
    /// The numbers of the secrets that are placeholders.
    private(set) var placeholders: Set<Int> = []
    /// Secrets that are probably not what their author meant.
    private(set) var warnings: [String] = []
    private let directory: String
    /// False where the files and the environment of the member are unknown: for the defaults in a manifest, and for a set
    /// that is about to be pushed.
    private let isOnMember: Bool
    /// Whether the configuration may only name files below `directory`. It then comes from the cluster, and a user who may
    /// change that must not read all files of the members.
    private let isConfined: Bool
    /// These files are not read again.
    private let known: [SecretFile]

    package init(directory: String, isOnMember: Bool = true, isConfined: Bool = false, known: [SecretFile] = []) {
        self.known = known
        self.isConfined = isConfined
        self.directory = directory
        self.isOnMember = isOnMember
    }

    mutating func addSecret(_ bytes: [UInt8]) -> LuaValue {
        secrets.append(bytes)
        return .handle(kind: MOONRAFT_HANDLE_SECRET.int32, number: Int32(secrets.count))
    }

    /// Adds a secret that only the members can read.
    mutating func addPlaceholder() -> LuaValue {
        placeholders.insert(secrets.count + 1)
        return addSecret(Self.placeholder(secrets.count + 1))
    }

    /// It is valid as a URL, as a header and as an HMAC key, so `init` can check the rest of its configuration.
    static func placeholder(_ number: Int) -> [UInt8] {
        Array("https://placeholder.invalid/for-a-secret-that-only-the-members-can-read/\(number)".utf8)
    }

    mutating func addFile(
        _ path: String, isFollowed: Bool, _ fail: (String) -> ConfigurationError
    ) throws(ConfigurationError) -> LuaValue {
        try checkConfined(path, fail)
        let full = path.hasPrefix("/") ? path : directory.isEmpty ? path : "\(directory)/\(path)"
        if isOnMember {
            if let error = FileReading.problem(full) { throw fail("\(full): \(error)") }
        }
        files.append(ConfiguredFile(path: full, isFollowed: isFollowed))
        return .handle(kind: MOONRAFT_HANDLE_FILE.int32, number: Int32(files.count))
    }

    private func checkConfined(
        _ path: String, _ fail: (String) -> ConfigurationError
    ) throws(ConfigurationError) {
        if isConfined, path.hasPrefix("/") || path.split(separator: "/").contains("..") {
            throw fail("\(path): a set of the cluster can only use files below the directory of the configuration file")
        }
    }

    /// Returns nil unless this is the member that will use the secret.
    mutating func readSecretVariable(
        _ name: String, _ fail: (String) -> ConfigurationError
    ) throws(ConfigurationError) -> [UInt8]? {
        guard isOnMember else { return nil }
        guard let text = getenv(name) else { throw fail("the environment variable \(name) is not set") }
        let secret = Array(String(cString: text).utf8)
        if let doubt = SavedSecret.doubt(about: secret) { warnings.append("the secret in \(name) \(doubt)") }
        return secret
    }

    /// Returns nil unless this is the member that will use the secret.
    mutating func readSecretFile(
        _ path: String, _ fail: (String) -> ConfigurationError
    ) throws(ConfigurationError) -> [UInt8]? {
        try checkConfined(path, fail)
        guard isOnMember else { return nil }
        let full = path.hasPrefix("/") ? path : "\(directory)/\(path)"
        do {
            let file = if let same = known.first(where: { $0.path == full }) { same } else { try SecretFile(full) }
            secretFiles.append(file)
            if let doubt = SavedSecret.doubt(about: file.secret) { warnings.append("the secret in \(full) \(doubt)") }
            return file.secret
        } catch {
            throw fail("\(full): \(error.message)")
        }
    }
}

/// A secret that is given as `{ file = "PATH" }`, as it was when it was read.
package struct SecretFile: Sendable {
    private static let maxBytes = 64 << 10
    private static let marksOfUTF16: [[UInt8]] = [[0xFF, 0xFE], [0xFE, 0xFF]]

    package let path: String
    package let secret: [UInt8]

    package init(_ path: String) throws(FileReading.Failure) {
        let bytes = try FileReading.read(path, maximum: Self.maxBytes, followLinks: true)
        // A key may be random bytes, so other files that are not text only get a warning.
        if Self.marksOfUTF16.contains(Array(bytes.prefix(2))) {
            throw FileReading.Failure(message: "it is UTF-16, not UTF-8 text")
        }
        self.path = path
        secret = SavedSecret.bytes(in: bytes)
    }

    /// The file as it is now; nil if its secret is the same.
    ///
    /// - Throws: if it has none. Files are often emptied before they are written.
    package func replacement() throws(PluginError) -> SecretFile? {
        let now: SecretFile
        do { now = try SecretFile(path) } catch { throw PluginError(file: path, message: error.message) }
        if now.secret == secret { return nil }
        if now.secret.isEmpty { throw PluginError(file: path, message: "is empty") }
        return now
    }
}

/// A file that the operator named in a plugin's configuration.
package struct ConfiguredFile: Sendable, Hashable {
    package let path: String
    /// Whether it changes while the plugin runs. Its content then is no part of the configuration that members compare.
    let isFollowed: Bool
}

extension LuaValue {
    /// The secret of a configuration to which this value refers, if any.
    func secret(among secrets: [[UInt8]]) -> [UInt8]? {
        guard case .handle(MOONRAFT_HANDLE_SECRET.int32, let number) = self, secrets.indices.contains(Int(number) - 1)
        else { return nil }
        return secrets[Int(number) - 1]
    }

    /// The same for the path of a file.
    func path(among files: [ConfiguredFile]) -> String? {
        guard case .handle(MOONRAFT_HANDLE_FILE.int32, let number) = self, files.indices.contains(Int(number) - 1)
        else { return nil }
        return files[Int(number) - 1].path
    }
}
