// Which settings of TLS belong together. Start lines are those that people give etcd.

import Testing

@testable import MoonraftSettings

@Suite struct TLSSettingsTests {
    private static let secure = [
        "--listen-client-urls=https://127.0.0.1:2379", "--advertise-client-urls=https://a:2379",
    ]
    private static let files = ["--cert-file=/c", "--key-file=/k"]

    /// The line of kubeadm's manifest, with its metrics page in plain HTTP.
    @Test func kubeadmsFlagsAreTaken() throws {
        let pki = "/etc/kubernetes/pki/etcd"
        let loaded = try load(
            nil,
            [
                "--advertise-client-urls=https://10.0.0.1:2379", "--cert-file=\(pki)/server.crt",
                "--client-cert-auth=true", "--data-dir=/var/lib/etcd",
                "--initial-advertise-peer-urls=https://10.0.0.1:2380", "--initial-cluster=cp=https://10.0.0.1:2380",
                "--key-file=\(pki)/server.key",
                "--listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379",
                "--listen-metrics-urls=http://127.0.0.1:2381", "--listen-peer-urls=https://10.0.0.1:2380",
                "--name=cp", "--peer-cert-file=\(pki)/peer.crt", "--peer-client-cert-auth=true",
                "--peer-key-file=\(pki)/peer.key", "--peer-trusted-ca-file=\(pki)/ca.crt",
                "--snapshot-count=10000", "--trusted-ca-file=\(pki)/ca.crt",
            ])
        let c = loaded.configuration
        #expect(c.clientTLS.certificate == "\(pki)/server.crt" && c.clientTLS.requiresClientCertificate)
        #expect(c.peerTLS.authorities == "\(pki)/ca.crt" && c.peerTLS.requiresClientCertificate)
        #expect(c.clients.listen.allSatisfy(\.isSecure) && !c.metrics.listen[0].isSecure)
        #expect(loaded.warnings.isEmpty)
    }

    @Test func aSecureAddressOnlyForHTTPNeedsACertificateToo() throws {
        let secure = ["--listen-client-http-urls=https://127.0.0.1:1"]
        #expect(failure(nil, secure).contains("must be provided for client url https://127.0.0.1:1"))
        _ = try load(nil, secure + Self.files)
    }

    @Test func whatBelongsTogetherMustBeGivenTogether() {
        let cases: [(String, [String])] = [
            ("--listen-client-urls: TLS key/cert (--cert-file, --key-file) must be provided", Self.secure),
            ("--cert-file: needs --key-file as well", Self.secure + ["--cert-file=/c"]),
            ("--key-file: needs --cert-file as well", Self.secure + ["--key-file=/c"]),
            ("--client-key-file: needs --client-cert-file as well", ["--client-key-file=/c"]),
            ("--listen-metrics-urls: client TLS key/cert", ["--listen-metrics-urls=https://127.0.0.1:1"]),
            (
                "--listen-peer-urls: TLS key/cert (--peer-cert-file, --peer-key-file)",
                ["--listen-peer-urls=https://localhost:1"]
            ),
            ("--listen-peer-urls: members connect by TCP only", ["--listen-peer-urls=unix:///x"]),
            ("--cipher-suites: cipher suites cannot be", ["--cipher-suites=X", "--tls-min-version=TLS1.3"]),
            (
                "--tls-max-version: min version (TLS1.3) is greater than max version (TLS1.2)",
                ["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"]
            ),
            (
                "--peer-cert-allowed-hostname: allowed common names and allowed host names are mutually exclusive",
                ["--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b"]
            ),
            (
                "--listen-client-urls: http://localhost:1 and https://127.0.0.1:1 cannot share a port",
                ["--listen-client-urls=https://127.0.0.1:1,http://localhost:1"] + Self.files
            ),
        ]
        for (expected, arguments) in cases {
            let found = failure(nil, arguments)
            #expect(found.hasPrefix(expected), "\(found)")
        }
    }

    @Test func uselessSettingsAreWarnedAbout() throws {
        #expect(try load(nil, Self.secure + Self.files).warnings.isEmpty)
        #expect(try load(nil, Self.secure + ["--auto-tls"]).warnings.isEmpty)
        #expect(
            try load(nil, Self.secure + Self.files + ["--auto-tls"]).warnings
                == ["--auto-tls has no effect, since --cert-file is given"])
        #expect(
            try load(nil, Self.files).warnings
                == ["http://localhost:2379 is without TLS: certificates and --client-cert-auth are ignored"])
    }

    @Test func unixSocketsServeClients() throws {
        let loaded = try load(nil, ["--listen-client-urls=unix:///run/x,unixs://y"] + Self.files)
        #expect(loaded.configuration.clients.listen.map(\.path) == ["/run/x", "y"])
        #expect(loaded.configuration.clients.advertise.map(\.description) == ["unix:///run/x", "unixs://y"])
        let both = "--listen-client-urls=unix:///run/x,unixs:///run/x"
        #expect(failure(nil, [both] + Self.files).contains("cannot share a port"))
    }
}
