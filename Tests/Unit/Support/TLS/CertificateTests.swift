import NIOCore
import Testing

@testable import MoonraftTLS

/// Who is let in: each certificate differs from a good one in one property.
@Suite struct CertificateTests {
    private let authority = TestAuthority.shared

    /// What the server says about a client with this certificate; nil if it lets it in.
    private func rejection(
        of client: TestAuthority.Identity?, _ change: (inout TLSContext.Options) -> Void = { _ in }
    ) throws -> String? {
        var options = authority.serverOptions(clientsNeedCertificate: true)
        change(&options)
        let pair = try SessionPair(authority.clientOptions(client), options)
        let outcome = pair.handshake()
        if outcome.server == .done { return nil }
        #expect(outcome.client == .failed, "the client learns it from an alert")
        return pair.server.failure
    }

    @Test func aClientWithAGoodCertificateIsNamed() throws {
        let pair = try SessionPair(
            authority.clientOptions(authority.client), authority.serverOptions(clientsNeedCertificate: true))
        #expect(pair.handshake().isComplete)
        #expect(pair.server.peer.commonName == "client")
    }

    @Test func clientsWithoutAGoodCertificateAreRejected() throws {
        #expect(try rejection(of: nil) == "the peer showed no certificate")
        let expired = authority.issue("expired", from: "20200101000000Z", until: "20200201000000Z")
        #expect(try rejection(of: expired) == "CN=expired: certificate has expired")
        let odd = authority.issue("a\tb", from: "20200101000000Z", until: "20200201000000Z")
        #expect(try rejection(of: odd) == "CN=a?b: certificate has expired")
        let early = authority.issue("early", from: "20400101000000Z", until: "20400201000000Z")
        #expect(try rejection(of: early) == "CN=early: certificate is not yet valid")
        #expect(try rejection(of: authority.server)?.contains("purpose") == true)
        let stranger = TestAuthority("another authority")
        #expect(try rejection(of: stranger.client)?.contains("issuer") == true)
    }

    @Test func revokedClientsAreRejected() throws {
        let own = TestAuthority("authority with revocations")
        let revoked = own.issue("revoked")
        let list = own.revoke("revoked")
        TestAuthority.openssl(own.directory, "crl", "-in", "crl.pem", "-outform", "DER", "-out", "crl.der")
        for list in [list, TestAuthority.read(own.directory + "/crl.der")] {
            var options = own.serverOptions(clientsNeedCertificate: true)
            options.revocations = list
            let bad = try SessionPair(own.clientOptions(revoked), options)
            #expect(bad.handshake().server == .failed)
            #expect(bad.server.failure == "CN=revoked: certificate revoked")
            let good = try SessionPair(own.clientOptions(own.client), options)
            #expect(good.handshake().isComplete)
        }
    }

    @Test func onlyAllowedNamesAndHostsAreLetIn() throws {
        #expect(try rejection(of: authority.client) { $0.allowedNames = ["other", "client"] } == nil)
        #expect(try rejection(of: authority.client) { $0.allowedNames = ["clien", "client2"] } != nil)
        let host = authority.issue("host", names: "DNS:a.test,IP:10.0.0.7")
        #expect(try rejection(of: host) { $0.allowedHosts = ["b.test", "a.test"] } == nil)
        #expect(try rejection(of: host) { $0.allowedHosts = ["10.0.0.7"] } == nil)
        // The common name is no host name.
        #expect(try rejection(of: host) { $0.allowedHosts = ["host", "b.test"] } != nil)
    }

    @Test func clientsCheckTheServersName() throws {
        for (host, isGood) in [
            ("node.test", true), ("127.0.0.1", true), ("a.wild.test", true), ("a.b.wild.test", false),
            ("other.test", false), ("127.0.0.2", false), ("server", false),
        ] {
            let pair = try SessionPair(authority.clientOptions(), authority.serverOptions(), host: host)
            #expect(pair.handshake().isComplete == isGood, "\(host)")
        }
    }

    @Test func brokenFilesAreNamed() throws {
        func part(_ change: (inout TLSContext.Options) -> Void) -> TLSContext.Failure.Part? {
            var options = authority.serverOptions(clientsNeedCertificate: true)
            change(&options)
            do throws(TLSContext.Failure) { _ = try TLSContext(options) } catch { return error.part }
            return nil
        }
        #expect(part { _ in } == nil)
        #expect(part { $0.certificate = Array("nothing".utf8) } == .certificate)
        #expect(part { $0.certificate = Array($0.certificate.dropLast(60)) } == .certificate)
        #expect(part { $0.key = [] } == .key)
        #expect(part { $0.key = authority.client.key } == .key)
        #expect(part { $0.authorities = Array("nothing".utf8) } == .authorities)
        #expect(part { $0.revocations = authority.certificate } == .revocations)
    }

    @Test func cipherSuitesHaveTheNamesOfGoAndOfOpenSSL() throws {
        let ciphers = try TLSCiphers(names: [
            "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384", "TLS_AES_128_GCM_SHA256",
            "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
        ])
        #expect(
            ciphers.upTo12 == [
                "ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384", "ECDHE-ECDSA-CHACHA20-POLY1305",
            ])
        #expect(ciphers.from13 == ["TLS_AES_128_GCM_SHA256"])
        for name in ["", "ALL", "HIGH", "TLS_NO_SUCH_SUITE", "ECDHE-RSA-AES128-GCM-SHA256:ALL"] {
            #expect(throws: TLSCiphers.UnknownCipher(name: name)) { try TLSCiphers(names: [name]) }
        }
    }

    @Test func ownCertificatesNameTheirHosts() throws {
        let made = try CertifiedKey(hosts: ["node.test", "127.0.0.1", "::1"], validFor: 86_400)
        var server = TLSContext.Options(.server)
        server.certificate = made.certificate
        server.key = made.key
        for host in ["node.test", "127.0.0.1", "::1"] {
            var client = TLSContext.Options(.client)
            client.authorities = made.certificate
            #expect(try SessionPair(client, server, host: host).handshake().isComplete)
        }
    }
}
