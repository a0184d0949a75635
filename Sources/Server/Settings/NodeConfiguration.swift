import MoonraftCryptography
import MoonraftReplica
import MoonraftTOML
import MoonraftText

/// The values of all settings of a node.
///
/// The sections of the core are properties, as in `configuration.raft.electionTimeout`. A module passes its own section:
/// `configuration[MySection()].address`.
@dynamicMemberLookup
package struct NodeConfiguration: Equatable, Sendable {
    /// The name that `[[plugin]]` tables have in the file.
    static let pluginTableKey = "plugin"

    package let table: SettingTable
    /// The values that are not the defaults, by key.
    var values: [String: Setting.Value] = [:]

    // Loading derives these.

    /// The members that `cluster.initial` names, in byte order of their names; with `wantedMembers`, this member alone.
    package var initialMembers: [InitialMember] = []
    /// The members towards which the leader changes the cluster. Nil leaves the membership to the operator.
    package var wantedMembers: WantedMembers?
    package var automaticCompaction = CompactionSection.Automatic.off
    /// The `[[plugin]]` tables in file order; the plugin host reads and checks them.
    package var pluginBindings: [TOMLTable] = []

    package init(_ table: SettingTable = .core) { self.table = table }

    package subscript<Section>(section: Section) -> SectionValues<Section> {
        get { SectionValues(section: section, values: values) }
        set { for setting in section.settings { setting.write(&values, setting.read(newValue.values)) } }
    }

    package subscript<Section>(dynamicMember path: KeyPath<CoreSections, Section>) -> SectionValues<Section> {
        get { self[CoreSections.shared[keyPath: path]] }
        set { self[CoreSections.shared[keyPath: path]] = newValue }
    }

    package static func == (left: Self, right: Self) -> Bool {
        left.values == right.values && left.initialMembers == right.initialMembers
            && left.wantedMembers == right.wantedMembers
            && left.automaticCompaction == right.automaticCompaction && left.pluginBindings == right.pluginBindings
    }
}

extension NodeConfiguration {
    /// Every setting as the file would have it, by key. Values with the same meaning have the same text. The tables of plugins are
    /// not settings.
    package var texts: [String: String] {
        let normalized = normalized
        return Dictionary(
            uniqueKeysWithValues: table.all.map {
                ($0.key, Self.withoutCredentials(Setting.text($0.read(normalized))))
            })
    }

    /// The texts that should be the same on all members.
    package var comparedTexts: [String: String] {
        let keys = Set(table.all.filter { $0.scope == .cluster }.map(\.key))
        var compared = texts.filter { keys.contains($0.key) }
        // The rest of the setting names files, which may differ.
        if let jwt = try? TokenOptions(authToken: self.auth.token) {
            compared["auth.token"] = "jwt,sign-method=\(jwt.algorithm.rawValue),ttl=\(jwt.lifetime / .seconds(1))s"
        } else {
            compared["auth.token"] = "simple"
        }
        return compared
    }

    /// Removes user, password and query from each URL in a text. A password can contain slashes, as the keys of AWS do.
    package static func withoutCredentials(_ text: String) -> String {
        guard text.utf8.contains(UInt8(ascii: "@")) || text.utf8.contains(UInt8(ascii: "?")) else { return text }
        return text.replacing(#/://(?:[^/":]*(?::[^"]*)?@)?([^"?]*)[^"]*/#) { "://\($0.1)" }
    }

    private var normalized: NodeConfiguration {
        var result = self
        switch automaticCompaction {
        case .off:
            result.compaction.mode = .periodic
            result.compaction.retention = "0"
        case .periodic(let period): result.compaction.retention = SettingText.text(period)
        case .revision(let count): result.compaction.retention = String(count)
        }
        for setting in table.all {
            if let normalize = setting.normalize { setting.write(&result, normalize(setting.read(self))) }
        }
        return result
    }
}

extension Setting {
    package func read(_ configuration: NodeConfiguration) -> Value { read(configuration.values) }
    package func write(_ configuration: inout NodeConfiguration, _ value: Value) { write(&configuration.values, value) }
}

extension NodeConfiguration {
    /// The client URLs that other machines can use without a certificate.
    package var exposedClientURLs: [String] { Self.exposed(self.clients.listeners, self.clientTLS) }

    /// The same for the peer URLs, which have no other authentication.
    package var exposedPeerURLs: [String] { Self.exposed(self.peers.listen, self.peerTLS) }

    private static func exposed(_ urls: [EndpointURL], _ tls: SectionValues<TLSFilesSection>) -> [String] {
        urls.filter { url in
            let isLocal =
                url.isUnixSocket || ["localhost", "::1", "[::1]"].contains(url.host) || url.host.hasPrefix("127.")
            return !isLocal && !(url.isSecure && tls.asksForCertificates)
        }.map(\.description)
    }
}
