import MoonraftCryptography
import MoonraftDiagnosis
import MoonraftNode
import MoonraftSettings
import MoonraftStateMachine

/// What a member's diagnosis needs beyond its metrics.
package struct DiagnosisOptions: Sendable {
    let marks: MarkLog
    /// Those that follow from the settings.
    private(set) var facts = MemberSample.Facts()
    /// As text, by key.
    let settings: [String: String]
    /// Those that should be the same on all members.
    let clusterWideSettings: [String: String]
    /// The members as this one knows them, even without a leader.
    let members: @Sendable () -> [Member]

    package init(
        _ configuration: NodeConfiguration = NodeConfiguration(),
        marks: MarkLog = MarkLog(startedAt: secondsSince1970()),
        members: @escaping @Sendable () -> [Member] = { [] }
    ) {
        self.marks = marks
        self.members = members
        settings = configuration.texts
        var shared = settings.filter { NodeConfiguration.clusterWideKeys.contains($0.key) }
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

    /// The same on members whose cluster-wide settings are the same (FNV-1a).
    var settingsHash: UInt32 {
        let text = clusterWideSettings.sorted(by: <).map { "\($0)=\($1)\n" }.joined()
        return text.utf8.reduce(2_166_136_261) { ($0 ^ UInt32($1)) &* 16_777_619 }
    }
}
