import CMoonraftTLS
import Glibc
import MoonraftThreads

/// A context whose files may be replaced while the node runs. If the new files cannot be used, the context built from the old
/// ones stays.
package final class TLSCredentials: Sendable {
    private let files: FollowedFiles<TLSMaterial, TLSFiles.Problem>
    private let first: TLSMaterial
    package let sessions: TrustedSessions

    /// - Parameters:
    ///   - options: everything but the contents of the files.
    ///   - replaced: called on the thread that has noticed new files.
    package init(
        _ options: TLSContext.Options, files: TLSFiles,
        replaced: @escaping @Sendable ([TLSCertificateInfo]) -> Void = { _ in }
    ) throws(TLSFiles.Problem) {
        let sessions = TrustedSessions()
        self.sessions = sessions
        self.files = files.follow(options) { material in
            sessions.use(material)
            replaced(material.certificates)
        }
        first = try self.files.newest()
        sessions.use(first)
    }

    /// The newest files that can be used. It may read them, so event loops must not call this.
    package func newestMaterial() -> TLSMaterial { (try? files.newest()) ?? first }

    package func newest() -> TLSContext { newestMaterial().context }

    /// The files in use.
    package var material: TLSMaterial { files.current ?? first }

    package var certificates: [TLSCertificateInfo] { material.certificates }

    /// Why the newest files are not in use; nil if they are.
    package var problem: TLSFiles.Problem? { files.failure }
}

/// The checked contents of a set of files.
package struct TLSMaterial: Sendable {
    /// With those contents, for a library that makes its own context.
    package let options: TLSContext.Options
    package let context: TLSContext
    let certificates: [TLSCertificateInfo]

    fileprivate init(_ options: TLSContext.Options, _ files: TLSFiles) throws(TLSFiles.Problem) {
        var options = options
        var certificates: [TLSCertificateInfo] = []
        for (part, path) in files.all {
            let bytes = try TLSFiles.read(part, path)
            switch part {
            case .certificate: options.certificate = bytes
            case .key: options.key = bytes
            case .authorities: options.authorities = bytes
            case .revocations: options.revocations = bytes
            case .ciphers, .other: break
            }
            if part != .key { certificates += TLSCertificateInfo.all(in: part, bytes) }
        }
        do throws(TLSContext.Failure) {
            context = try TLSContext(options)
        } catch {
            let path = files.all.first { $0.part == error.part }?.path ?? ""
            throw TLSFiles.Problem(part: error.part, path: path, reason: error.description)
        }
        self.options = options
        self.certificates = certificates
    }
}

extension TLSFiles {
    package func follow(
        _ options: TLSContext.Options, replaced: @escaping @Sendable (TLSMaterial) -> Void = { _ in }
    ) -> FollowedFiles<TLSMaterial, Problem> {
        FollowedFiles(
            "certificates", at: all.map(\.path), load: { () throws(Problem) in try TLSMaterial(options, self) },
            replaced: replaced)
    }
}

/// A private key with its certificate, both in PEM.
package struct CertifiedKey: Sendable {
    package enum Usage: String, Sendable, Codable, CaseIterable {
        case serverAuth, clientAuth
    }

    /// The limit of X.509.
    package static let maxCommonNameLength = 64
    private static let maxPKCS12Bytes = 64 << 10

    package let certificate: [UInt8]
    package let key: [UInt8]

    package struct Failure: Error, CustomStringConvertible {
        package let description: String
    }

    package init(certificate: [UInt8], key: [UInt8]) {
        self.certificate = certificate
        self.key = key
    }

    /// Generates a key on the curve P-256.
    ///
    /// - Parameters:
    ///   - hosts: the names and addresses it is valid for.
    ///   - seconds: how long it is valid.
    ///   - issuer: nil for an authority that signs itself.
    package init(
        commonName: String = "", hosts: [String], usages: [Usage] = Usage.allCases, validFor seconds: Int64,
        issuer: CertifiedKey? = nil
    ) throws(Failure) {
        var certificate: UnsafeMutablePointer<CChar>?
        var key: UnsafeMutablePointer<CChar>?
        var message = [CChar](repeating: 0, count: Int(CTLS_MESSAGE_BYTES))
        let purposes = usages.map(\.rawValue).joined(separator: ",")
        let result = withTexts(hosts) { names in
            (issuer?.certificate ?? []).withBytes { issuerCertificate in
                (issuer?.key ?? []).withBytes { issuerKey in
                    ctls_make_certificate(
                        commonName, names.baseAddress, hosts.count, purposes, seconds, issuerCertificate, issuerKey,
                        &certificate, &key, &message)
                }
            }
        }
        defer {
            free(certificate)
            free(key)
        }
        guard result == 0, let certificate, let key else { throw Failure(description: String(nullTerminated: message)) }
        self.certificate = Array(String(cString: certificate).utf8)
        self.key = Array(String(cString: key).utf8)
    }

    /// When the first certificate of a PEM file expires, in Unix time; nil if the file has none.
    package static func expiry(of certificate: [UInt8]) -> Int64? {
        TLSCertificateInfo.all(in: .certificate, certificate).first?.expires
    }

    /// The form that browsers import.
    package func pkcs12(name: String, password: String) throws(Failure) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: Self.maxPKCS12Bytes)
        var message = [CChar](repeating: 0, count: Int(CTLS_MESSAGE_BYTES))
        let count = certificate.withBytes { certificate in
            key.withBytes { key in
                ctls_make_pkcs12(certificate, key, name, password, &bytes, Self.maxPKCS12Bytes, &message)
            }
        }
        guard count > 0 else { throw Failure(description: String(nullTerminated: message)) }
        return Array(bytes.prefix(count))
    }
}
