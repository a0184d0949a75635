import Moonraft
import MoonraftCommandKit

package let inspectionCommands = ModuleCommands(
    topLevel: [
        AuditCommand.self, EndCommand.self, HistoryCommand.self, ListCommand.self, UndoCommand.self, UsageCommand.self,
    ],
    everydayPlugin: [PluginErrors.self], clusterPlugin: [PluginVerify.self, PluginEval.self, PluginLiveScan.self])

extension Method {
    static let scan = Method("Inspection/Scan", .read, in: "moonraftpb")
    static let eval = Method("Inspection/Eval", .read, in: "moonraftpb")
    static let listHoldings = Method("Holdings/List", .read, in: "moonraftpb", needsLeader: false)
    static let endHolding = Method("Holdings/End", .write, in: "moonraftpb", needsLeader: false)
    static let memberPlugins = Method("Inspection/Plugins", .read, in: "moonraftpb", needsLeader: false)
    static let usage = Method("Inspection/Usage", .read, in: "moonraftpb", needsLeader: false)
    static let audit = Method("Inspection/Audit", .read, in: "moonraftpb", needsLeader: false)
}
