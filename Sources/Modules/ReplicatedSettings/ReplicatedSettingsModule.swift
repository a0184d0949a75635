import MoonraftAPI
import MoonraftModuleKit
import MoonraftSettings
import MoonraftStateMachine

extension Method {
    private static let service = "moonraftpb.Settings"

    package static let settingsShow = Method(
        MethodDefinition(service, "Show", traits: [.asksAllMembers, .isServedWithoutLeader], auditKind: .configShow))
    package static let settingsHistory = Method(
        MethodDefinition(service, "History", traits: .asksAllMembers, auditKind: .configShow))
    package static let settingsDiff = Method(
        MethodDefinition(service, "Diff", traits: .asksAllMembers, auditKind: .configShow))
    package static let settingsApply = Method(
        MethodDefinition(service, "Apply", traits: .asksAllMembers, auditKind: .configApply))
}

/// `moonctl config`: settings that the cluster stores for all its members, with their history.
package final class ReplicatedSettingsModule: Module {
    package static let settings: [any SettingsSection] = [ReplicatedSection()]

    private let service: SettingsService

    package init(_ member: MemberHandle) { service = SettingsService(member: member) }

    package var routes: [MethodRoute] {
        [
            .unary(.settingsShow, service.show), .unary(.settingsHistory, service.history),
            .unary(.settingsDiff, service.diff), .unary(.settingsApply, service.apply),
        ]
    }

    package var queries: [QueryHandler] { service.queries }
}

struct ReplicatedSection: OverridingSection {
    let allowsApply = Setting.boolean(
        "cluster.allow-apply", default: true,
        """
        Whether this member accepts and uses the settings of `moonctl config apply`. Switch it off where a tool such \
        as Helm owns the files.
        """
    ).belonging(to: .cluster, .restart)

    func overrides(in records: NamedRecords, of own: NodeConfiguration) -> SettingOverrides? {
        guard own[self].allowsApply else { return nil }
        let history = SettingsHistory(records)
        return SettingOverrides(
            version: history.current.number, values: history.current.values, isRestored: history.record.isRestored)
    }
}
