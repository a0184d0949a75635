import MoonraftAPIOptions
import MoonraftCryptography
import MoonraftDiagnosis
import MoonraftStateMachine
import MoonraftText

// What `moonctl doctor` learns from the settings.

extension DiagnosisOptions {
    package init(
        _ configuration: NodeConfiguration,
        annotations: AnnotationLog,
        members: @escaping @Sendable () -> [Member]
    ) {
        self.init()
        self.annotations = annotations
        self.members = members
        settings = configuration.texts
        var shared = settings.filter { clusterWideSettingKeys.contains($0.key) }
        // The rest of the setting names files, which may differ.
        if let jwt = try? TokenOptions(authToken: configuration.auth.token) {
            shared["auth.token"] = "jwt,sign-method=\(jwt.algorithm.rawValue),ttl=\(jwt.lifetime / .seconds(1))s"
        } else {
            shared["auth.token"] = "simple"
        }
        clusterWideSettings = shared
        facts.compactsAutomatically = configuration.compaction.automatic != .off
        facts.openClientURLs = configuration.exposedClientURLs
        facts.openPeerURLs = configuration.exposedPeerURLs
    }
}

extension NodeConfiguration {
    /// Every setting as the file would have it, by key. The tables of plugins are not settings. A URL loses its user, password
    /// and query, which may be credentials.
    package var texts: [String: String] {
        let credentials = #/://(?:[^/"]*@)?([^"?]*)[^"]*/#
        return Dictionary(
            uniqueKeysWithValues: Setting.all.map { setting in
                (setting.key, Setting.text(setting.read(self)).replacing(credentials) { "://\($0.1)" })
            })
    }

    /// The client URLs that other machines can use without a certificate.
    package var exposedClientURLs: [String] { Self.exposed(clients.listeners, clientTLS) }

    /// The same for the peer URLs, which have no other authentication.
    package var exposedPeerURLs: [String] { Self.exposed(peers.listen, peerTLS) }

    private static func exposed(_ urls: [EndpointURL], _ tls: TLSFiles) -> [String] {
        urls.filter { url in
            let isLocal =
                url.isUnixSocket || ["localhost", "::1", "[::1]"].contains(url.host) || url.host.hasPrefix("127.")
            return !isLocal && !(url.isSecure && tls.asksForCertificates)
        }.map(\.description)
    }
}
