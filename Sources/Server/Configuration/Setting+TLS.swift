// The TLS settings. They have their own table, because most exist twice: for clients and for peers.

extension Setting {
    static let clientTLS: [Setting] = [
        .string(
            "client-tls.cert-file", \.clientTLS.certificate, flag: "cert-file",
            """
            Server certificate for clients, in PEM, followed by its intermediates. All files of this section are \
            reloaded when they change, and new connections use them.
            """),
        .string(
            "client-tls.key-file", \.clientTLS.key, flag: "key-file",
            """
            Private key of cert-file, in PEM, without a password.
            """),
        .boolean(
            "client-tls.client-cert-auth", \.clientTLS.requiresClientCertificate, flag: "client-cert-auth",
            """
            Accepts only clients with a certificate signed by a CA in trusted-ca-file. With authentication enabled, \
            its common name is the user of a client without a token.
            """),
        .string(
            "client-tls.trusted-ca-file", \.clientTLS.authorities, flag: "trusted-ca-file",
            """
            CA certificates that sign client certificates, in PEM. As in etcd, clients then need a certificate even \
            without client-cert-auth. Empty with client-cert-auth means the system's CAs.
            """),
        .string(
            "client-tls.crl-file", \.clientTLS.revocations, flag: "client-crl-file",
            """
            Certificate revocation lists: one in DER, or one for each CA in PEM.
            """),
        .strings(
            "client-tls.allowed-hostnames", \.clientTLS.allowedHosts, flag: "client-cert-allowed-hostname",
            """
            Host names or addresses. A client's certificate must be valid for one of them. Empty allows all.
            """),
        .strings(
            "client-tls.allowed-names", \.clientTLS.allowedNames,
            """
            Common names. A client's certificate must have one of them. Empty allows all. Cannot be combined with \
            allowed-hostnames.
            """),
        .string(
            "client-tls.client-cert-file", \.clientTLS.clientCertificate, flag: "client-cert-file",
            """
            etcd presents this certificate when it connects to its own client port. Moonraft never does; the file is \
            only checked.
            """),
        .string(
            "client-tls.client-key-file", \.clientTLS.clientKey, flag: "client-key-file",
            """
            Private key of client-cert-file.
            """),
        .boolean(
            "client-tls.auto", \.clientTLS.isAutomatic, flag: "auto-tls",
            """
            Generates a self-signed certificate in DATA/fixtures/client if cert-file is not given. Clients cannot \
            verify it, so it is for tests.
            """),
    ]

    static let peerTLS: [Setting] = [
        .string(
            "peer-tls.cert-file", \.peerTLS.certificate, flag: "peer-cert-file",
            """
            Server certificate for other members, in PEM, followed by its intermediates. All files of this section are \
            reloaded when they change.
            """),
        .string(
            "peer-tls.key-file", \.peerTLS.key, flag: "peer-key-file",
            """
            Private key of cert-file, in PEM, without a password.
            """),
        .boolean(
            "peer-tls.client-cert-auth", \.peerTLS.requiresClientCertificate, flag: "peer-client-cert-auth",
            """
            Accepts only members with a certificate signed by a CA in trusted-ca-file.
            """),
        .string(
            "peer-tls.trusted-ca-file", \.peerTLS.authorities, flag: "peer-trusted-ca-file",
            """
            CA certificates that sign member certificates, in PEM. As in etcd, members then need a certificate even \
            without client-cert-auth.
            """),
        .string(
            "peer-tls.crl-file", \.peerTLS.revocations, flag: "peer-crl-file",
            """
            Certificate revocation lists: one in DER, or one for each CA in PEM.
            """),
        .strings(
            "peer-tls.allowed-names", \.peerTLS.allowedNames, flag: "peer-cert-allowed-cn",
            """
            Common names. A member's certificate must have one of them. Empty allows all.
            """),
        .strings(
            "peer-tls.allowed-hostnames", \.peerTLS.allowedHosts, flag: "peer-cert-allowed-hostname",
            """
            Host names or addresses. A member's certificate must be valid for one of them. Cannot be combined with \
            allowed-names.
            """),
        .string(
            "peer-tls.client-cert-file", \.peerTLS.clientCertificate, flag: "peer-client-cert-file",
            """
            Certificate presented when this member connects to others. Empty means cert-file.
            """),
        .string(
            "peer-tls.client-key-file", \.peerTLS.clientKey, flag: "peer-client-key-file",
            """
            Private key of client-cert-file.
            """),
        .boolean(
            "peer-tls.auto", \.peerTLS.isAutomatic, flag: "peer-auto-tls",
            """
            Generates a self-signed certificate in DATA/fixtures/peer if cert-file is not given. It encrypts the \
            traffic, but any process that reaches the port can impersonate a member.
            """),
    ]

    static let tls: [Setting] = [
        .choice(
            "tls.min-version", \.tls.minimumVersion, flag: "tls-min-version",
            """
            Minimum TLS version.
            """),
        .choice(
            "tls.max-version", \.tls.maximumVersion, flag: "tls-max-version",
            """
            Maximum TLS version. Empty means the newest supported one.
            """),
        .strings(
            "tls.cipher-suites", \.tls.cipherSuites, flag: "cipher-suites",
            """
            Cipher suites that may be used, by their Go or OpenSSL names. Empty means AES-GCM and ChaCha20 with \
            forward secrecy. TLS 1.3 keeps its own suites unless the list names some of them.
            """),
        .integer(
            "tls.self-signed-cert-validity", \.tls.selfSignedValidity, in: 1...100, unit: "years",
            flag: "self-signed-cert-validity",
            """
            Validity of the self-signed certificates that the node generates.
            """),
    ]
}
