import CMoonraftSupport
import CMoonraftTLS
import Glibc
import MoonraftText

/// The files of a context. An empty path means that there is none.
package struct TLSFiles: Sendable, Equatable {
    package typealias Part = TLSContext.Failure.Part

    package var certificate = ""
    package var key = ""
    package var authorities = ""
    package var revocations = ""

    package init() {}

    /// The files that are configured.
    var all: [(part: Part, path: String)] {
        [(.certificate, certificate), (.key, key), (.authorities, authorities), (.revocations, revocations)]
            .filter { !$0.1.isEmpty }
    }

    /// Why a file cannot be used.
    package struct Problem: Error, Equatable, CustomStringConvertible {
        package let part: Part
        package let path: String
        package let reason: String

        package var description: String { path.isEmpty ? reason : "\(path): \(reason)" }
    }
}

extension TLSFiles {
    /// CA bundles are a few hundred kilobytes, long revocation lists a few megabytes.
    private static let maxBytes = 64 << 20

    package static func read(_ part: Part, _ path: String) throws(Problem) -> [UInt8] {
        func problem(_ reason: String) -> Problem { Problem(part: part, path: path, reason: reason) }
        // A pipe without a writer must not block the thread.
        let descriptor = moonraft_open(path, O_RDONLY | O_NONBLOCK, 0)
        guard descriptor >= 0 else { throw problem("cannot be read: \(String(cString: strerror(errno)))") }
        defer { close(descriptor) }
        var status = stat()
        guard fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
            throw problem("is not a file")
        }
        guard status.st_size <= maxBytes else { throw problem("has more than \(maxBytes >> 20) MiB") }
        var bytes: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 64 << 10)
        while bytes.count <= maxBytes {
            let count = Glibc.read(descriptor, &buffer, buffer.count)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw problem("cannot be read: \(String(cString: strerror(errno)))") }
            if count == 0 { break }
            bytes += buffer[..<count]
        }
        // Files are often emptied before they are written. Without authorities or revocations, untrusted clients could
        // connect.
        if bytes.isEmpty { throw problem("is empty") }
        return try cleaned(bytes, part, path)
    }

    /// The content of a file in the form that OpenSSL reads completely.
    package static func cleaned(_ bytes: [UInt8], _ part: Part, _ path: String) throws(Problem) -> [UInt8] {
        do {
            return try PEMText.cleaned(bytes)
        } catch {
            // A revocation list may also be in DER.
            if part == .revocations { return bytes }
            throw Problem(part: part, path: path, reason: error.message)
        }
    }
}

/// A certificate or list in use, for metrics and the log.
package struct TLSCertificateInfo: Sendable, Equatable {
    package let part: TLSFiles.Part
    /// The common name, or the whole subject; empty for a revocation list.
    package let name: String
    /// Unix time. For revocations, when the next list is due.
    package let expires: Int64
    /// The SHA-256 of a certificate; empty for a revocation list.
    package var fingerprint: [UInt8] = []

    /// The maximum number of certificates that are inspected in one file. Larger bundles are system trust stores.
    private static let maxPerFile = 16

    static func all(in part: TLSFiles.Part, _ bytes: [UInt8]) -> [TLSCertificateInfo] {
        bytes.withBytes { bytes in
            if part == .revocations {
                let due = ctls_revocations_expiry(bytes)
                return due == 0 ? [] : [TLSCertificateInfo(part: part, name: "", expires: due)]
            }
            var found: [TLSCertificateInfo] = []
            var raw = ctls_certificate_info()
            while found.count < maxPerFile, ctls_certificate_info(bytes, found.count, &raw) != 0 {
                let name = withUnsafeBytes(of: raw.name) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
                let fingerprint = withUnsafeBytes(of: raw.fingerprint) { Array($0) }
                found.append(TLSCertificateInfo(part: part, name: name, expires: raw.expires, fingerprint: fingerprint))
            }
            return found
        }
    }
}
