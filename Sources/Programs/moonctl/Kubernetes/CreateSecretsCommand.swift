// The Helm chart renders no key and no password. A rollback would bring old ones back, and `helm template` could not keep them.
// A Job runs this command instead, so these Secrets belong to no revision of the release.

import ArgumentParser
import FoundationEssentials
import MoonraftCommandKit
import MoonraftCryptography
import MoonraftTLS

/// `create-secrets`: makes the passwords and certificates of the Helm chart, and keeps those that exist.
struct CreateSecretsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "create-secrets", abstract: "Creates the missing Secrets of the Helm chart. It runs in a pod.",
        shouldDisplay: false)

    /// What the chart needs. Each `secret` is the name of a Secret.
    struct Wanted: Decodable {
        struct Certificate: Decodable {
            let secret: String
            let commonName: String
            let usages: [CertifiedKey.Usage]
            /// Host names and addresses.
            let names: [String]
        }

        struct Authority: Decodable {
            let secret: String
            /// The name of a Secret with only its certificate, which clients may read.
            let trust: String?
            let certificates: [Certificate]
        }

        let metadata: KubernetesSecrets.Metadata
        let authorities: [Authority]
        /// The names of their Secrets.
        let passwords: [String]
    }

    private static let validSeconds: Int64 = 3650 * 86_400

    @Argument(help: "The Secrets, as JSON.") var secrets: String
    @Option(help: "The directory with the token and the authority of the pod's service account.")
    var serviceAccount = "/var/run/secrets/kubernetes.io/serviceaccount"

    func run() async throws(CommandError) {
        let wanted: Wanted
        do {
            wanted = try JSONDecoder().decode(Wanted.self, from: Data(secrets.utf8))
        } catch {
            throw .badArguments("the argument does not describe Secrets: \(error)")
        }
        let api = try KubernetesSecrets(serviceAccount: serviceAccount, wanted.metadata)
        for name in wanted.passwords {
            let password = Secret.password().utf8
            _ = try await api.create(name, type: "Opaque", unlessPresent: ["password": Data(password)])
        }
        for authority in wanted.authorities {
            let new = try Self.generate(authority.secret, for: nil, by: nil)
            let data = try await api.create(authority.secret, type: "kubernetes.io/tls", unlessPresent: new)
            guard let certificate = data["tls.crt"], let key = data["tls.key"], !certificate.isEmpty else {
                throw CommandError(.error, "the Secret \(authority.secret) lacks tls.crt or tls.key")
            }
            if let trust = authority.trust {
                let bundle = ["ca.crt": certificate]
                let present = try await api.create(trust, type: "Opaque", unlessPresent: bundle)
                if present["ca.crt"] != certificate { try await api.update(trust, bundle) }
            }
            let issuer = CertifiedKey(certificate: Array(certificate), key: Array(key))
            for certificate in authority.certificates { try await issue(certificate, by: issuer, api) }
        }
    }

    /// A certificate that exists is replaced only if its authority or its names have changed.
    private func issue(_ wanted: Wanted.Certificate, by issuer: CertifiedKey, _ api: KubernetesSecrets)
        async throws(CommandError)
    {
        let inputs = issuer.certificate + wanted.names.joined(separator: ",").utf8
        var new = try Self.generate(wanted.commonName, for: wanted, by: issuer)
        new["ca.crt"] = Data(issuer.certificate)
        new["inputs.sha256"] = HashFunction.sha256.hash(inputs).withUnsafeBytes { Data($0) }
        let present = try await api.create(wanted.secret, type: "kubernetes.io/tls", unlessPresent: new)
        // cert-manager may have had the Secret in another revision of the release, and has then left the digest as it was.
        let isOurs = present["ca.crt"]?.contains(issuer.certificate) == true
        if !isOurs || present["inputs.sha256"] != new["inputs.sha256"] { try await api.update(wanted.secret, new) }
    }

    /// - Parameters:
    ///   - wanted: nil for an authority.
    ///   - issuer: likewise.
    private static func generate(_ commonName: String, for wanted: Wanted.Certificate?, by issuer: CertifiedKey?)
        throws(CommandError) -> [String: Data]
    {
        do {
            let made = try CertifiedKey(
                commonName: String(commonName.prefix(CertifiedKey.maxCommonNameLength)), hosts: wanted?.names ?? [],
                usages: wanted?.usages ?? CertifiedKey.Usage.allCases, validFor: validSeconds, issuer: issuer)
            return ["tls.crt": Data(made.certificate), "tls.key": Data(made.key)]
        } catch {
            throw CommandError(.error, "cannot make the certificate of \(commonName): \(error)")
        }
    }
}
