import Moonraft
import MoonraftCommandKit

package let replicatedSettingsCommands = ModuleCommands(topLevel: [ConfigCommands.self])

extension Method {
    static let settingsShow = Method("Settings/Show", .read, in: "moonraftpb", needsLeader: false)
    static let settingsHistory = Method("Settings/History", .read, in: "moonraftpb")
    static let settingsDiff = Method("Settings/Diff", .read, in: "moonraftpb")
    static let settingsApply = Method("Settings/Apply", .write, in: "moonraftpb")
}
