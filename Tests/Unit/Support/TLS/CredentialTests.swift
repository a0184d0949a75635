import Foundation
import Synchronization
import Testing

@testable import MoonraftTLS

/// Files are replaced while the node runs.
@Suite struct CredentialTests {
    private let authority = TestAuthority("authority of replaced files")
    private let changes = Changes()

    private final class Changes: Sendable {
        private let texts = Mutex<[String]>([])
        var all: [String] { texts.withLock { $0 } }

        func note(_ certificates: [TLSCertificateInfo]) {
            texts.withLock { $0.append("replaced: " + certificates.map(\.name).joined(separator: ",")) }
        }
    }

    private func load() throws -> TLSCredentials {
        var files = TLSFiles()
        files.certificate = authority.directory + "/live.pem"
        files.key = authority.directory + "/live.key"
        files.authorities = authority.directory + "/ca.pem"
        return try TLSCredentials(TLSContext.Options(.server), files: files, replaced: changes.note)
    }

    private func install(_ name: String, _ types: String...) throws {
        for type in types {
            try Data(TestAuthority.read("\(authority.directory)/\(name).\(type)"))
                .write(to: URL(filePath: "\(authority.directory)/live.\(type)"), options: .atomic)
        }
    }

    @Test func theNextHandshakeUsesNewFiles() throws {
        try install("server", "pem", "key")
        let credentials = try load()
        let first = credentials.newest()
        #expect(credentials.newest() === first)
        #expect(credentials.certificates.map(\.name) == ["server", "authority of replaced files"])
        let days = (credentials.certificates[0].expires - Int64(Date().timeIntervalSince1970)) / 86_400
        #expect((28...30).contains(days))

        _ = authority.issue("second", names: "DNS:node.test", usage: "serverAuth")
        // While only one of the two files is new, the old pair stays.
        try install("second", "pem")
        #expect(credentials.newest() === first)
        #expect(credentials.problem?.part == .key)
        try install("second", "key")
        #expect(credentials.newest() !== first)
        #expect(credentials.problem == nil)
        #expect(changes.all == ["replaced: second,authority of replaced files"])
    }

    @Test func brokenFilesChangeNothing() throws {
        try install("server", "pem", "key")
        let credentials = try load()
        let first = credentials.newest()
        try FileManager.default.removeItem(atPath: authority.directory + "/live.pem")
        #expect(credentials.newest() === first)
        #expect(credentials.problem?.reason == "cannot be read: No such file or directory" && changes.all.isEmpty)
        try install("server", "pem")
        _ = credentials.newest()
        #expect(credentials.problem == nil)
    }

    @Test func unusableFilesAreNamed() throws {
        try install("server", "pem", "key")
        var files = TLSFiles()
        files.certificate = authority.directory
        #expect(throws: TLSFiles.Problem(part: .certificate, path: authority.directory, reason: "is not a file")) {
            try TLSCredentials(TLSContext.Options(.server), files: files)
        }
    }
}
