import MoonraftAPI
import MoonraftAdminWire
import MoonraftInspectionMessages
import MoonraftModuleKit
import MoonraftSettings

extension Method {
    private static let inspection = "moonraftpb.Inspection"
    private static let holdings = "moonraftpb.Holdings"

    // These two consist of ranges, which are admitted one by one.
    package static let history = Method(
        MethodDefinition(
            inspection, "History", callers: .users,
            traits: [.usesKeys, .isOrdinaryLoad, .isForOwnPages],
            auditKind: .range, subject: .text("history"),
            json: ("inspection/history", Moonraftpb_HistoryRequest.self, Moonraftpb_HistoryResponse.self)))
    package static let usage = Method(
        MethodDefinition(
            inspection, "Usage", callers: .users,
            traits: [.usesKeys, .isOrdinaryLoad, .isServedByLearner, .isServedWithoutLeader], auditKind: .range,
            subject: .text("usage"),
            json: ("inspection/usage", Moonraftpb_UsageRequest.self, Moonraftpb_UsageResponse.self)))

    package static let auditSearch = Method(
        MethodDefinition(
            inspection, "Audit", traits: [.asksAllMembers, .isServedWithoutLeader], auditKind: .auditSearch,
            json: ("inspection/audit", Moonraftpb_AuditRequest.self, Moonraftpb_AuditResponse.self)))
    package static let memberPlugins = Method(
        MethodDefinition(
            inspection, "Plugins", traits: .isServedWithoutLeader, auditKind: .pluginList,
            json: ("inspection/plugins", Moonraftpb_PluginsRequest.self, Moonraftpb_PluginsResponse.self)))
    package static let scan = Method(
        MethodDefinition(
            inspection, "Scan", traits: .isOrdinaryLoad, auditKind: .pluginScan,
            json: ("inspection/scan", Moonraftpb_ScanRequest.self, Moonraftpb_ScanResponse.self)))
    package static let eval = Method(
        MethodDefinition(
            inspection, "Eval", traits: .isOrdinaryLoad, auditKind: .pluginEval, subject: .firstField))
    package static let listHoldings = Method(
        MethodDefinition(
            holdings, "List", traits: [.asksAllMembers, .isServedWithoutLeader], auditKind: .holdingList,
            json: ("holdings/list", Moonraftpb_HoldingsRequest.self, Moonraftpb_HoldingsResponse.self)))
    package static let endHolding = Method(
        MethodDefinition(
            holdings, "End", traits: [.asksAllMembers, .isServedWithoutLeader], auditKind: .holdingEnd,
            subject: .firstField,
            json: ("holdings/end", Moonraftpb_EndHoldingRequest.self, Moonraftpb_HoldingsResponse.self)))
}

struct HistorySection: SettingsSection {
    var summary: String { "Who may see what in the history of keys." }

    let authorRoles = Setting.strings(
        "history.author-roles",
        """
        Roles that see the authors in the history of the keys that they may read, as administrators do. "*" stands for \
        every reader.
        """
    ).belonging(to: .cluster, .live)
}

/// Calls with which operators look into a cluster: its keys, its audit records, its plugins, and what its clients hold.
package final class InspectionModule: Module {
    package static let settings: [any SettingsSection] = [HistorySection()]

    private let keys: KeyService
    private let audit: AuditService
    private let auditor: AuditorRegistration
    private let holdings: HoldingsService
    private let evaluations: EvalService
    private let store: MemberStore

    package init(_ member: MemberHandle) {
        audit = AuditService(member: member)
        auditor = AuditorRegistration(member)
        keys = KeyService(member)
        holdings = HoldingsService(member: member)
        evaluations = EvalService(member.store)
        store = member.store
    }

    package func start() { auditor.start() }
    package func stop() { auditor.stop() }

    package var routes: [MethodRoute] {
        [
            .unary(.history, keys.history), .unary(.usage, keys.usage), .unary(.auditSearch, audit.search),
            .unary(.memberPlugins, audit.plugins), .unary(.scan) { [store] in try ScanCall.serve($0, $1, store) },
            .unary(.listHoldings, holdings.list),
            .unary(.endHolding, holdings.end), .unary(.eval, evaluations.serve),
        ]
    }

    package var queries: [QueryHandler] { audit.queries + holdings.queries }
}
