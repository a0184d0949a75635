import FoundationEssentials
import Moonraft
import MoonraftAdminWire
import MoonraftGoText

/// Leaves derived keys out of an undo or an import. Their plugin writes them when their sources are written.
package struct DerivedKeyFilter {
    private let session: Session
    /// The id of the plugin, by prefix. A prefix is removed when the user has been told about it.
    private var unreported: [String: String]
    private let prefixes: [String]

    /// - Parameter key: one that the user may read.
    package init(_ session: Session, askingAbout key: Data) async {
        let request = Moonraftpb_HistoryRequest.with {
            $0.key = key
            $0.time = Int64(Date().timeIntervalSince1970)
        }
        // etcd does not have this call. A failure does no harm, because the cluster rejects writes of derived keys.
        let response: Moonraftpb_HistoryResponse? = try? await session.call(.history, request)
        self.session = session
        unreported = response?.derivedPrefixes ?? [:]
        prefixes = Array(unreported.keys)
    }

    /// Whether the key is derived. Says so for the first key of each prefix.
    package mutating func omits(_ key: Data) -> Bool {
        guard let prefix = prefixes.first(where: { key.starts(with: $0.utf8) }) else { return false }
        if let plugin = unreported.removeValue(forKey: prefix) {
            session.warn(
                "The keys below \(GoText.quote(prefix)) are left to the plugin \(Columns.line(plugin)), which derives them"
            )
        }
        return true
    }
}
