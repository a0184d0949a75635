import Foundation
import Moonraft

/// An authority, and its certificates for a server and the users `root` and `app`.
final class Certificates: Sendable {
    let path: String

    init() async throws {
        path = String(try await shell("mktemp -d").dropLast())
        let create = "openssl req -x509 -nodes -days 2 -newkey ec -pkeyopt ec_paramgen_curve:P-256"
        try await shell(
            """
            cd \(path); \(create) -subj /CN=ca -keyout ca.key -out ca.crt
            for name in server root app; do
                \(create) -subj /CN=$name -keyout $name.key -out $name.crt -CA ca.crt -CAkey ca.key \
                    -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
                openssl ec -in $name.key -out $name.key
            done
            """)
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func options(_ user: String) -> TLSOptions {
        TLSOptions(
            trustRoots: .file("\(path)/ca.crt"),
            identity: .init(certificateChain: .file("\(path)/\(user).crt"), privateKey: .file("\(path)/\(user).key")))
    }
}

extension Certificates {
    /// For a member that requires client certificates.
    var flags: [String] {
        [
            "--cert-file=\(path)/server.crt", "--key-file=\(path)/server.key", "--client-cert-auth",
            "--trusted-ca-file=\(path)/ca.crt",
        ]
    }
}
