import Foundation
import MoonraftShell
import Synchronization

@testable import MoonraftTLS

/// A certificate authority of the `openssl` command, in a directory of its own.
final class TestAuthority: Sendable {
    /// Most tests share one, because keys take time.
    static let shared = TestAuthority("moonraft test authority")

    struct Identity: Sendable {
        let certificate: [UInt8]
        let key: [UInt8]
    }

    let directory: String
    let certificate: [UInt8]
    let server: Identity
    let client: Identity
    /// `openssl ca` does not lock its files, and tests run in parallel.
    private let files = Mutex(())

    init(_ name: String) {
        directory = NSTemporaryDirectory() + "moonraft-tls-\(UUID().uuidString)"
        try? FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        Self.write(
            """
            [ca]
            default_ca = test
            [test]
            dir = \(directory)
            database = $dir/index
            serial = $dir/serial
            certificate = $dir/ca.pem
            private_key = $dir/ca.key
            new_certs_dir = $dir
            default_md = sha256
            default_days = 30
            default_crl_days = 30
            policy = any
            unique_subject = no
            [any]
            commonName = optional
            organizationName = optional
            """, to: directory + "/conf")
        Self.write("", to: directory + "/index")
        Self.write("1000", to: directory + "/serial")
        Self.openssl(
            directory, "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout",
            "ca.key", "-out", "ca.pem", "-subj", "/CN=\(name)", "-days", "30")
        certificate = Self.read(directory + "/ca.pem")
        server = Self.issue(
            directory, "server", names: "DNS:node.test,DNS:*.wild.test,IP:127.0.0.1", usage: "serverAuth")
        client = Self.issue(directory, "client", usage: "clientAuth")
    }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    /// Issues a certificate with the common name `name`.
    func issue(
        _ name: String, names: String? = nil, usage: String = "clientAuth", from start: String? = nil,
        until end: String? = nil
    ) -> Identity {
        files.withLock { _ in Self.issue(directory, name, names: names, usage: usage, from: start, until: end) }
    }

    /// The list of revocations after `name` has been revoked, in PEM.
    func revoke(_ name: String) -> [UInt8] {
        files.withLock { _ in
            Self.openssl(directory, "ca", "-config", "conf", "-batch", "-revoke", "\(name).pem")
            Self.openssl(directory, "ca", "-config", "conf", "-gencrl", "-out", "crl.pem")
            return Self.read(directory + "/crl.pem")
        }
    }

    private static func issue(
        _ directory: String, _ name: String, names: String? = nil, usage: String, from start: String? = nil,
        until end: String? = nil
    ) -> Identity {
        var extensions = "extendedKeyUsage=\(usage)\n"
        if let names { extensions += "subjectAltName=\(names)\n" }
        write(extensions, to: directory + "/\(name).ext")
        openssl(
            directory, "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout",
            "\(name).key", "-out", "\(name).csr", "-subj", "/O=test/CN=\(name)")
        var arguments = ["ca", "-config", "conf", "-batch", "-notext", "-in", "\(name).csr", "-out", "\(name).pem"]
        arguments += ["-extfile", "\(name).ext"]
        if let start { arguments += ["-startdate", start] }
        if let end { arguments += ["-enddate", end] }
        openssl(directory, arguments)
        return Identity(certificate: read(directory + "/\(name).pem"), key: read(directory + "/\(name).key"))
    }

    static func openssl(_ directory: String, _ arguments: String...) { openssl(directory, arguments) }

    private static func openssl(_ directory: String, _ arguments: [String]) {
        let command = "openssl " + arguments.map(Shell.quoted).joined(separator: " ")
        let result = Result { try Shell.run(command, in: directory) }
        guard case .success(0) = result else { fatalError("\(command): \(result)") }
    }

    static func write(_ text: String, to path: String) {
        do { try text.write(toFile: path, atomically: true, encoding: .utf8) } catch { fatalError("\(path): \(error)") }
    }

    static func read(_ path: String) -> [UInt8] { [UInt8](FileManager.default.contents(atPath: path) ?? Data()) }
}

extension TestAuthority {
    /// A server that knows this authority.
    func serverOptions(clientsNeedCertificate: Bool = false) -> TLSContext.Options {
        var options = TLSContext.Options(.server)
        options.certificate = server.certificate
        options.key = server.key
        options.protocols = ["h2", "http/1.1"]
        options.verifiesPeer = clientsNeedCertificate
        if clientsNeedCertificate { options.authorities = certificate }
        return options
    }

    /// A client that trusts this authority.
    func clientOptions(_ identity: Identity? = nil) -> TLSContext.Options {
        var options = TLSContext.Options(.client)
        options.authorities = certificate
        options.protocols = ["h2"]
        if let identity {
            options.certificate = identity.certificate
            options.key = identity.key
        }
        return options
    }
}
