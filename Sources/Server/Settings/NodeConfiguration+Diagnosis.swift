import MoonraftText

// What `moonctl doctor` learns from the settings.

extension NodeConfiguration {
    /// The settings that change what clients get, or how members judge each other, so they should be the same everywhere.
    package static let clusterWideKeys: Set<String> = [
        "auth.anonymous-status-and-keepalive", "auth.password-change-ends-watches", "auth.token", "auth.token-ttl",
        "compaction.auto-mode", "compaction.auto-retention", "compaction.quota-percent", "limits.max-request-bytes",
        "limits.max-txn-ops", "limits.max-txn-steps", "plugins.audit-rule", "plugins.secret-prefixes",
        "raft.election-timeout", "raft.heartbeat-interval", "raft.pre-vote", "storage.quota",
    ]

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
