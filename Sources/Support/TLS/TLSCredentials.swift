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
