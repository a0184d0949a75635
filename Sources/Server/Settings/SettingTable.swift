/// The sections that every member has, in the order of the reference page.
package struct CoreSections: Sendable {
    static let shared = CoreSections()

    package let member = MemberSection()
    package let clients = ClientsSection()
    package let peers = PeersSection()
    package let clientTLS = TLSFilesSection.clients
    package let peerTLS = TLSFilesSection.peers
    package let tls = TLSSection()
    package let cluster = ClusterSection()
    package let membership = MembershipSection()
    package let raft = RaftSection()
    package let storage = StorageSection()
    package let compaction = CompactionSection()
    package let lease = LeaseSection()
    package let watch = WatchSection()
    package let auth = AuthSection()
    package let limits = LimitsSection()
    package let fairness = FairnessSection()
    package let transport = TransportSection()
    package let keepalive = KeepaliveSection()
    package let log = LogSection()
    package let metrics = MetricsSection()
    package let plugins = PluginsSection()
}

/// All settings of a program: those of the core, and those of its modules.
package final class SettingTable: Sendable {
    /// A table of the file, with the sentence that introduces it.
    package struct Heading: Sendable {
        package let name: String
        package let summary: String
        package fileprivate(set) var settings: [Setting] = []
    }

    package static let core = SettingTable(adding: [])

    package let sections: [any SettingsSection]
    package let headings: [Heading]
    /// In the order of the reference page.
    package let all: [Setting]
    package let byKey: [String: Setting]
    /// By the name of a flag without its dashes: etcd's names and our keys.
    let byFlag: [String: Setting]

    package init(adding others: [any SettingsSection]) {
        sections =
            Mirror(reflecting: CoreSections.shared).children.compactMap { $0.value as? any SettingsSection } + others
        var headings: [Heading] = []
        var byKey: [String: Setting] = [:]
        var byFlag: [String: Setting] = [:]
        for section in sections {
            for setting in section.settings {
                let name = setting.section
                let index = headings.lastIndex { $0.name == name } ?? headings.endIndex
                if index == headings.endIndex { headings.append(Heading(name: name, summary: section.summary)) }
                headings[index].settings.append(setting)
                guard byKey.updateValue(setting, forKey: setting.key) == nil else {
                    preconditionFailure("the setting \(setting.key) is declared twice")
                }
                byFlag[setting.key] = setting
                guard let flag = setting.flag?.name else { continue }
                for name in [flag] + (EtcdFlags.formerNames[flag] ?? []) { byFlag[name] = setting }
            }
        }
        self.headings = headings
        self.byKey = byKey
        self.byFlag = byFlag
        all = headings.flatMap(\.settings)
    }
}
