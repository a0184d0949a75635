// Rules between the settings of TLS and the URLs that use it. Error messages follow etcd's `server/embed/etcd.go`,
// `config.go` and `client/pkg/transport/listener.go` where etcd has the rule.

import MoonraftTOML
import MoonraftText

extension LoadedConfiguration {
    mutating func checkTLS() throws(ConfigurationError) {
        var rules = TLSRules(loaded: self)
        try rules.check()
        warnings += rules.warnings
        configuration.tls.cipherSuites.removeAll(where: TLSRules.brokenSuites.contains)
    }
}

private struct TLSRules {
    let loaded: LoadedConfiguration
    var warnings: [String] = []

    private var configuration: NodeConfiguration { loaded.configuration }

    mutating func check() throws(ConfigurationError) {
        try checkVersions()
        for name in configuration.tls.cipherSuites where Self.brokenSuites.contains(name) {
            warnings.append(loaded.failure("tls.cipher-suites", "\(name) is insecure, and is left out").description)
        }
        let clients = configuration.clients
        try checkFiles("client-tls", configuration.clientTLS, clients.listeners)
        try checkMetrics()
        try checkFiles("peer-tls", configuration.peerTLS, configuration.peers.listen)
        try checkRestrictions("client-tls", configuration.clientTLS, clients.listeners + configuration.metrics.listen)
        try checkRestrictions("peer-tls", configuration.peerTLS, configuration.peers.listen)
        for (key, urls) in [
            ("peers.listen", configuration.peers.listen), ("peers.advertise", configuration.peers.advertise),
        ] {
            if let url = urls.first(where: \.isUnixSocket) {
                throw loaded.failure(key, "members connect by TCP only, use http:// or https:// (\(url))")
            }
        }
    }

    /// Go has these suites, and OpenSSL does not.
    static let brokenSuites: Set<String> = [
        "TLS_RSA_WITH_RC4_128_SHA", "TLS_ECDHE_RSA_WITH_RC4_128_SHA", "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
        "TLS_RSA_WITH_3DES_EDE_CBC_SHA", "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    ]

    private func checkVersions() throws(ConfigurationError) {
        let tls = configuration.tls
        if tls.minimumVersion == .tls13, tls.maxVersion == .tls12 {
            throw loaded.failure("tls.max-version", "min version (TLS1.3) is greater than max version (TLS1.2)")
        }
        if tls.minimumVersion == .tls13, !tls.cipherSuites.isEmpty {
            throw loaded.failure("tls.cipher-suites", "cipher suites cannot be configured when only TLS1.3 is enabled")
        }
    }

    /// - Parameter urls: the addresses that the files are for.
    private mutating func checkFiles(
        _ section: String, _ files: SectionValues<TLSFilesSection>, _ urls: [EndpointURL]
    ) throws(ConfigurationError) {
        if !files.allowedNames.isEmpty, !files.allowedHosts.isEmpty {
            throw loaded.failure(
                "\(section).allowed-hostnames", "allowed common names and allowed host names are mutually exclusive")
        }
        try checkPair(section, "client-cert-file", files.clientCertificate, "client-key-file", files.clientKey)
        if files.isAutomatic, files.isGiven {
            warnings.append("\(flag(section, "auto")) has no effect, since \(flag(section, "cert-file")) is given")
        }
        if !files.isDefault {
            for url in urls where !url.isSecure {
                warnings.append(
                    "\(url) is without TLS: certificates and \(flag(section, "client-cert-auth")) are ignored")
            }
        }
        guard let secure = urls.first(where: \.isSecure) else { return }
        try checkPair(section, "cert-file", files.certificate, "key-file", files.key)
        guard files.isGiven || files.isAutomatic else {
            throw loaded.failure(
                section == "peer-tls" ? "peers.listen" : "clients.listen",
                """
                TLS key/cert (\(flag(section, "cert-file")), \(flag(section, "key-file"))) must be provided for \
                \(section == "peer-tls" ? "peer" : "client") url \(secure) with HTTPS scheme
                """)
        }
    }

    /// Rejects a restriction that would keep nobody out.
    private func checkRestrictions(
        _ section: String, _ files: SectionValues<TLSFilesSection>, _ urls: [EndpointURL]
    ) throws(ConfigurationError) {
        let restrictions = [
            ("client-cert-auth", files.requiresClientCertificate), ("allowed-names", !files.allowedNames.isEmpty),
            ("allowed-hostnames", !files.allowedHosts.isEmpty), ("crl-file", !files.revocations.isEmpty),
            // A member that listens without TLS needs the authorities to connect to members that have it.
            ("trusted-ca-file", section == "client-tls" && !files.authorities.isEmpty),
        ]
        guard let (name, _) = restrictions.first(where: { $0.1 }) else { return }
        let key = "\(section).\(name)"
        guard urls.contains(where: \.isSecure) else {
            let listen = section == "peer-tls" ? flag("peers", "listen") : flag("clients", "listen")
            throw loaded.failure(key, "keeps nobody out without TLS: use https:// in \(listen), or leave it out")
        }
        guard files.authorities.isEmpty else { return }
        throw loaded.failure(key, "needs \(flag(section, "trusted-ca-file")), the authorities whose certificates count")
    }

    private func checkPair(
        _ section: String, _ firstName: String, _ first: String, _ secondName: String, _ second: String
    ) throws(ConfigurationError) {
        guard first.isEmpty != second.isEmpty else { return }
        let (given, missing) = first.isEmpty ? (secondName, firstName) : (firstName, secondName)
        throw loaded.failure(
            "\(section).\(given)", "needs \(flag(section, missing)) as well: a certificate and its key")
    }

    private func checkMetrics() throws(ConfigurationError) {
        let files = configuration.clientTLS
        guard let url = configuration.metrics.listen.first(where: \.isSecure), !files.isGiven, !files.isAutomatic else {
            return
        }
        throw loaded.failure(
            "metrics.listen",
            "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url \(url)")
    }

    /// The flag of a setting, as messages name it.
    private func flag(_ section: String, _ name: String) -> String {
        let key = "\(section).\(name)"
        return "--" + (loaded.table.byKey[key]?.flagName ?? key)
    }
}
