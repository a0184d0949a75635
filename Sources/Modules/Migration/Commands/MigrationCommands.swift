import Moonraft
import MoonraftCommandKit

package let migrationCommands = ModuleCommands(topLevel: [MigrateCommand.self, TrialCommand.self])

extension Method {
    static let importData = Method("Migration/Import", .idempotentWrite, in: "moonraftpb")
    static let link = Method("Migration/Link", .idempotentWrite, in: "moonraftpb")
    static let migrationReport = Method("Migration/Report", .read, in: "moonraftpb", needsLeader: false)
}
