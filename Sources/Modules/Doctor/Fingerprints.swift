import FoundationEssentials
import MoonraftAdminWire
import MoonraftCryptography
import MoonraftPluginRuntime
import MoonraftSettings
import MoonraftTLS
import MoonraftText

/// Describes the files in use that should be the same on all members, for `moonctl doctor`. Any thread.
final class Fingerprints: Sendable {
    /// As for the secrets of plugins: enough to notice a difference, and too few to confirm a guess.
    private static let secretBytes = 2
    private static let publicBytes = 8

    private let tls: [(section: String, credentials: TLSCredentials?)]
    private let tokenSetting: String
    private let requiresCertificates: Bool

    init(_ settings: NodeConfiguration, clients: TLSCredentials?, peers: TLSCredentials?) {
        tls = [("client-tls", clients), ("peer-tls", peers)]
        tokenSetting = settings.auth.token
        requiresCertificates = settings.clientTLS.asksForCertificates
    }

    /// By subject. It is never empty, which would mean a release without fingerprints.
    ///
    /// - Parameter plugins: the lines of `PluginSet.fingerprints`.
    func all(plugins: [String]) -> [String: Moonraftpb_Fingerprint] {
        var all: [String: Moonraftpb_Fingerprint] = [:]
        all["The key for signed tokens"] = Self.tokenKey(tokenSetting)
        all["The check of client certificates"] = .with { $0.label = requiresCertificates ? "enabled" : "disabled" }
        for (section, credentials) in tls {
            let certificates = credentials?.certificates ?? []
            let authorities = certificates.filter { $0.part == .authorities }.map {
                "\"\($0.name)\" (SHA-256 \(Hex.encode($0.fingerprint.prefix(Self.publicBytes))))"
            }
            if !authorities.isEmpty {
                all["The list of authorities in \(section).trusted-ca-file"] = .with {
                    $0.label = Set(authorities).sorted().joined(separator: ", ")
                }
            }
            if let list = certificates.first(where: { $0.part == .revocations }) {
                all["The revocation list in \(section).crl-file"] = .with { $0.digests = ["date": "\(list.expires)"] }
            }
        }
        for (id, aspects) in PluginComparison.bindings(plugins) {
            all["The plugin \(id)"] = .with { $0.digests = aspects }
        }
        return all
    }

    /// A member with only the public key agrees with those that have the private one.
    private static func tokenKey(_ setting: String) -> Moonraftpb_Fingerprint? {
        guard let options = try? TokenOptions(authToken: setting),
            let path = options.privateKeyFile ?? options.publicKeyFile,
            let bytes = FileManager.default.contents(atPath: path).map({ [UInt8]($0) })
        else { return nil }
        let key = PrivateKey(pem: bytes)?.publicKey ?? PublicKey(pem: bytes)
        return .with { $0.digests = ["auth.token": digest(ofSecret: key?.pem ?? Hex.encode(bytes))] }
    }

    private static func digest(ofSecret text: String) -> String {
        Hex.encode(HashFunction.sha256.hash(Array(text.utf8)).bytes.prefix(secretBytes))
    }
}

/// What diagnoses need of one generation of the settings.
struct SettingsSummary {
    let generation: Int
    /// All values in use, by key.
    let texts: [String: String]
    /// Those that should be the same on all members.
    let compared: [String: String]
    let hash: UInt32
    private(set) var facts = MemberSample.Facts()

    init(_ state: MemberSettings.State) {
        let configuration = state.inUse.configuration
        generation = state.generation
        texts = configuration.texts
        compared = state.inUse.intended.comparedTexts
        hash = Self.hash(ofSettings: compared)
        facts.compactsAutomatically = configuration.automaticCompaction != .off
        facts.openClientURLs = configuration.exposedClientURLs
        facts.openPeerURLs = configuration.exposedPeerURLs
        facts.unusedSettings =
            state.problems
            + state.unusedValues.compactMap { value in
                guard let obstacle = value.obstacle, obstacle != .overridden else { return nil }
                return "The setting \(value.key) has changed in the file, and \(obstacle.rawValue)."
            }
    }

    /// The same on members whose cluster-wide settings are the same (FNV-1a).
    static func hash(ofSettings texts: [String: String]) -> UInt32 {
        let text = texts.sorted(by: <).map { "\($0)=\($1)\n" }.joined()
        return text.utf8.reduce(2_166_136_261) { ($0 ^ UInt32($1)) &* 16_777_619 }
    }
}
