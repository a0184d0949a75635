// The TLS settings. Most exist twice: for clients and for peers.

/// The files that one kind of connection uses: those of clients, or those of members. Empty means none.
package struct TLSFilesSection: SettingsSection {
    package let summary: String

    package let certificate: Declared<String>
    package let key: Declared<String>
    package let requiresClientCertificate: Declared<Bool>
    package let authorities: Declared<String>
    package let revocations: Declared<String>
    package let allowedHosts: Declared<[String]>
    package let allowedNames: Declared<[String]>
    package let clientCertificate: Declared<String>
    package let clientKey: Declared<String>
    package let isAutomatic: Declared<Bool>

    static let clients = TLSFilesSection(
        summary: "Certificates for https:// URLs of clients.",
        certificate: Setting.string(
            "client-tls.cert-file", flag: "cert-file",
            """
            Certificate that clients see, in PEM, with its intermediates after it. All files of this section are read again \
            when they change.
            """),
        key: Setting.string(
            "client-tls.key-file", flag: "key-file",
            """
            Private key of cert-file, in PEM, without a password.
            """),
        requiresClientCertificate: Setting.boolean(
            "client-tls.client-cert-auth", flag: "client-cert-auth",
            """
            Lets in only clients with a certificate of an authority in trusted-ca-file. With users and roles, its common \
            name is the user of a client without a token.
            """),
        authorities: Setting.string(
            "client-tls.trusted-ca-file", flag: "trusted-ca-file",
            """
            Certificates of the authorities that sign the clients' certificates, in PEM. As in etcd, clients then need one \
            even without client-cert-auth.
            """),
        revocations: Setting.string(
            "client-tls.crl-file", flag: "client-crl-file",
            """
            Certificates that are no longer valid: one list in DER, or one for each authority in PEM.
            """),
        allowedHosts: Setting.strings(
            "client-tls.allowed-hostnames", flag: "client-cert-allowed-hostname",
            """
            Host names or addresses. A client's certificate must be valid for one of them. Empty allows all.
            """),
        allowedNames: Setting.strings(
            "client-tls.allowed-names", flag: "client-cert-allowed-cn",
            """
            Common names. A client's certificate must have one of them. Empty allows all. Not together with \
            allowed-hostnames.
            """),
        clientCertificate: Setting.string(
            "client-tls.client-cert-file", flag: "client-cert-file",
            """
            etcd shows this certificate where it connects to its own client port. Moonraft never does; the file is only \
            checked.
            """),
        clientKey: Setting.string(
            "client-tls.client-key-file", flag: "client-key-file",
            """
            Private key of client-cert-file.
            """),
        isAutomatic: Setting.boolean(
            "client-tls.auto", flag: "auto-tls",
            """
            Makes a certificate that signs itself, in DATA/fixtures/client, if cert-file is not given. Clients cannot tell \
            it from that of an impostor, so it is for tests.
            """))

    static let peers = TLSFilesSection(
        summary: "Certificates for https:// URLs of members.",
        certificate: Setting.string(
            "peer-tls.cert-file", flag: "peer-cert-file",
            """
            Certificate that other members see, in PEM, with its intermediates after it. Read again when it changes, like \
            all files of this section.
            """),
        key: Setting.string(
            "peer-tls.key-file", flag: "peer-key-file",
            """
            Private key of cert-file, in PEM, without a password.
            """),
        requiresClientCertificate: Setting.boolean(
            "peer-tls.client-cert-auth", flag: "peer-client-cert-auth",
            """
            Lets in only members with a certificate of an authority in trusted-ca-file.
            """),
        authorities: Setting.string(
            "peer-tls.trusted-ca-file", flag: "peer-trusted-ca-file",
            """
            Certificates of the authorities that sign the members' certificates, in PEM. As in etcd, members then need one \
            even without client-cert-auth.
            """),
        revocations: Setting.string(
            "peer-tls.crl-file", flag: "peer-crl-file",
            """
            Certificates that are no longer valid: one list in DER, or one for each authority in PEM.
            """),
        allowedHosts: Setting.strings(
            "peer-tls.allowed-hostnames", flag: "peer-cert-allowed-hostname",
            """
            Host names or addresses. A member's certificate must be valid for one of them. Not together with allowed-names.
            """),
        allowedNames: Setting.strings(
            "peer-tls.allowed-names", flag: "peer-cert-allowed-cn",
            """
            Common names. A member's certificate must have one of them. Empty allows all.
            """),
        clientCertificate: Setting.string(
            "peer-tls.client-cert-file", flag: "peer-client-cert-file",
            """
            Certificate shown when this member connects to others. Empty means cert-file.
            """),
        clientKey: Setting.string(
            "peer-tls.client-key-file", flag: "peer-client-key-file",
            """
            Private key of client-cert-file.
            """),
        isAutomatic: Setting.boolean(
            "peer-tls.auto", flag: "peer-auto-tls",
            """
            Makes a certificate that signs itself, in DATA/fixtures/peer, if cert-file is not given. It hides the traffic, \
            but any process that reaches the port can pass for a member.
            """))
}

extension SectionValues<TLSFilesSection> {
    /// Whether a server certificate is configured. As in etcd, either the certificate or the key is enough.
    package var isGiven: Bool { !self.certificate.isEmpty || !self.key.isEmpty }

    /// Whether clients must present a certificate. As in etcd, setting a trusted CA file is enough.
    package var asksForCertificates: Bool { self.requiresClientCertificate || !self.authorities.isEmpty }
}

package struct TLSSection: SettingsSection {
    package enum Version: String, CaseIterable, Sendable {
        case any = ""
        case tls12 = "TLS1.2"
        case tls13 = "TLS1.3"
    }

    package let summary = "Rules for all TLS connections."

    package let minimumVersion = Setting.choice(
        "tls.min-version", default: Version.tls12, flag: "tls-min-version",
        """
        Oldest version of TLS that is spoken.
        """)
    package let maxVersion = Setting.choice(
        "tls.max-version", default: Version.any, flag: "tls-max-version",
        """
        Newest version of TLS that is spoken. Empty means the newest there is.
        """)
    package let cipherSuites = Setting.strings(
        "tls.cipher-suites", flag: "cipher-suites",
        """
        Cipher suites that may be used, by the names of Go or OpenSSL. Empty means AES-GCM and ChaCha20 with a fresh key \
        for each connection. TLS 1.3 keeps its own suites unless the list names some of them.
        """)
    package let selfSignedValidity = Setting.integer(
        "tls.self-signed-cert-validity", default: 1, in: 1...100, unit: "years",
        flag: "self-signed-cert-validity",
        """
        How long certificates are valid that the node makes for itself.
        """)
}
