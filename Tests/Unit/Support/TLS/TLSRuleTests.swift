import Foundation
import NIOCore
import Testing

@testable import MoonraftTLS

/// Versions, ciphers, files and clients without TLS.
@Suite struct TLSRuleTests {
    private let authority = TestAuthority.shared

    private func peer(
        client version: TLSContext.Version, _ change: (inout TLSContext.Options) throws -> Void
    ) throws -> TLSPeer? {
        var client = authority.clientOptions()
        var server = authority.serverOptions()
        client.maxVersion = version
        try change(&server)
        let pair = try SessionPair(client, server)
        return pair.handshake().isComplete ? pair.server.peer : nil
    }

    @Test func aVersionBelowTheMinimumIsRejected() throws {
        #expect(try peer(client: .tls12) { $0.minimumVersion = .tls13 } == nil)
        #expect(try peer(client: .tls13) { $0.minimumVersion = .tls13 }?.version == "TLSv1.3")
    }

    @Test func anOldVersionUsesOnlyTheNamedCiphers() throws {
        let ciphers = try TLSCiphers(names: ["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"])
        #expect(try peer(client: .tls12) { $0.ciphers = ciphers }?.cipher.contains("CHACHA20") == true)
        #expect(!ciphers.isOnlyFor13 && !TLSCiphers().isOnlyFor13)
    }

    @Test func aCertificateListsItsHosts() throws {
        let pair = try SessionPair(
            authority.clientOptions(authority.client), authority.serverOptions(clientsNeedCertificate: true))
        try #require(pair.handshake().isComplete)
        let hasHosts = [pair.client.certificate.hasHosts, pair.server.certificate.hasHosts]
        let isValid = ["127.0.0.1", "other.test"].map { pair.client.certificate.isValid(for: $0) }
        #expect(hasHosts == [true, false] && isValid == [true, false])
    }

    @Test func theFileWithTheErrorIsNamedAndAnEmptyOneIsAnError() throws {
        var files = TLSFiles()
        files.certificate = authority.directory + "/server.pem"
        files.key = authority.directory + "/server.key"
        files.authorities = NSTemporaryDirectory() + "moonraft-tls-\(UUID().uuidString).pem"
        defer { try? FileManager.default.removeItem(atPath: files.authorities) }
        for text in ["", "nothing"] {
            TestAuthority.write(text, to: files.authorities)
            let problem = #expect(throws: TLSFiles.Problem.self) {
                try TLSCredentials(TLSContext.Options(.server), files: files)
            }
            #expect(problem?.part == .authorities && problem?.path == files.authorities)
            #expect((problem?.reason == "is empty") == text.isEmpty)
        }
    }

    @Test func ofABundleSixteenCertificatesAreLookedAt() {
        let bundle = Array(repeatElement(authority.certificate, count: 17).joined())
        #expect(TLSCertificateInfo.all(in: .authorities, bundle).count == 16)
    }

    @Test func theFirstBytesShowWhatAClientSpeaks() {
        func guess(_ text: String) -> String {
            switch PlainTextClient.guess(ByteBuffer(string: text)) {
            case .tls: "tls"
            case .undecided: "undecided"
            case .plainText(let client): client.rejection.description
            }
        }
        #expect(
            ["", "GET", "\u{16}", "SSH-"].map(guess) == [
                "undecided", "undecided", "tls", "the first bytes are neither TLS nor HTTP",
            ])
        for start in ["GET ", "HEAD", "POST", "PUT ", "DELETE", "OPTIONS", "PATCH", "PRI "] {
            #expect(guess(start) == "an HTTP request without TLS")
        }
    }

    @Test func aCallWithoutTLSGetsAResponseOnItsStreamEvenIfItArrivesByteByByte() throws {
        let preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
        guard case .plainText(var client) = PlainTextClient.guess(ByteBuffer(string: preface)) else {
            Issue.record("the preface was not recognized")
            return
        }
        let frames: [UInt8] = [0, 0, 6, 4, 0, 0, 0, 0, 0, 1, 1, 1, 1, 1, 1, 0, 0, 0, 1, 4, 0x80, 0, 0, 3]
        var input = ByteBuffer()
        var response: [UInt8] = []
        var ends: [Bool] = []
        for byte in Array(preface.utf8) + frames {
            input.writeInteger(byte)
            let (bytes, isLast) = client.respond(&input)
            response += bytes.readableBytesView
            ends.append(isLast)
        }
        #expect(ends.firstIndex(of: true) == ends.count - 1)
        #expect(Array(response.prefix(9)) == [0, 0, 0, 4, 0, 0, 0, 0, 0])
        #expect(Array(response.dropFirst(12).prefix(6)) == [1, 5, 0, 0, 0, 3])
        #expect(Array(response.suffix(17).prefix(4)) == [0, 0, 8, 7])
    }

    @Test func stoppedThreadsTakeNoWork() {
        let threads = HandshakeThreads(count: 1)
        threads.stop()
        #expect(!threads.run {} && threads.waiting == 0)
    }

    @Test func aCipherSuiteOfVersion13MayBeNamedBesideAnOlderOne() throws {
        let old = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"
        let new = "TLS_CHACHA20_POLY1305_SHA256"
        for version in TLSContext.Version.allCases {
            let cipher = try #require(try peer(client: version) { $0.ciphers = try TLSCiphers(names: [old, new]) })
                .cipher
            #expect(cipher.contains("CHACHA20"))
        }
        #expect(
            try [[], [old], [old, new], [new]].map { try TLSCiphers(names: $0).isOnlyFor13 } == [
                false, false, false, true,
            ])
    }
}
