import MoonraftBase
import MoonraftModuleKit
import MoonraftReplicatedSettingsMessages
import MoonraftSettings
import MoonraftStateMachine

/// What one member responds to the queries of the service. It may block.
struct SettingsReview {
    let member: MemberHandle

    func show() -> Moonraftpb_MemberSettings {
        let state = member.settings.current
        let texts = state.inUse.configuration.texts
        let unused = state.unusedValues
        var report = Moonraftpb_MemberSettings()
        report.version = state.inUse.version
        report.problems = state.problems
        report.values = state.own.table.all.map { setting in
            var value = unused.first { $0.key == setting.key }?.onTheWire ?? Moonraftpb_SettingValue()
            value.key = setting.key
            value.value = texts[setting.key] ?? ""
            value.source = state.inUse.loaded.origin(of: setting.key).description
            return value
        }
        return report
    }

    func replicatedValues(of request: Moonraftpb_SettingsRequest) throws -> [String: String] {
        try ProposedSettings(request, member.settings.loaded.table).replicated
    }

    func review(_ request: Moonraftpb_SettingsRequest, mayWrite: Bool) -> Moonraftpb_MemberSettings {
        let state = member.settings.current
        var report = Moonraftpb_MemberSettings()
        report.version = state.inUse.version
        do {
            let proposed = try ProposedSettings(request, member.settings.loaded.table)
            try proposed.check(on: state.own)
            let new = SettingsInUse(own: state.own, applied: SettingOverrides(values: proposed.replicated))
            report.values = state.inUse.changes(to: new.configuration).map(\.onTheWire)
            if !request.rollback { report.values += try new.remainingDifferences(from: proposed).map(\.onTheWire) }
            report.problems = new.problems + (request.force ? [] : risks(of: new, after: state.inUse, request))
            for section in member.settings.loaded.table.durabilitySections {
                try section.tryOut(
                    new.configuration, after: state.inUse.configuration, clusterID: member.status.clusterID,
                    mayWrite: mayWrite && report.problems.isEmpty)
            }
        } catch {
            report.problems.append("\(error)")
        }
        return report
    }

    private func risks(of new: SettingsInUse, after old: SettingsInUse, _ request: Moonraftpb_SettingsRequest)
        -> [String]
    {
        var risks = old.risks(
            of: new, named: request.rollback ? [] : Set(request.values.map(\.key)),
            databaseBytes: Int(clamping: member.status.databaseBytesInUse))
        let leader = new.configuration.cluster.preferredLeader
        let accepted =
            member.peers.members.map(\.name) + ["", member.status.name, old.configuration.cluster.preferredLeader]
        if !accepted.contains(leader) {
            risks.append("cluster.preferred-leader is \"\(leader)\", but no member has this name")
        }
        return risks.map { "\($0) (--force accepts that)" }
    }
}

extension ProposedSettings {
    fileprivate init(_ request: Moonraftpb_SettingsRequest, _ table: SettingTable) throws {
        try self.init(request.values.map { (key: $0.key, text: $0.value, location: $0.source) }, table: table)
    }
}

extension SettingDifference {
    fileprivate var onTheWire: Moonraftpb_SettingValue {
        .with {
            $0.key = key
            $0.value = value
            $0.otherValue = otherValue
            $0.obstacle = obstacle?.rawValue ?? ""
        }
    }
}
