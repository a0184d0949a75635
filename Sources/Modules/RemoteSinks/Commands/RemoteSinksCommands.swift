import Moonraft
import MoonraftCommandKit

package let remoteSinksCommands = ModuleCommands(topLevel: [SinkCommands.self])

extension Method {
    static let sinkStatus = Method("Sinks/Status", .read, in: "moonraftpb", needsLeader: false)
    static let sinkTest = Method("Sinks/Test", .write, in: "moonraftpb", needsLeader: false)
    static let sinkDeadLetters = Method("Sinks/DeadLetters", .read, in: "moonraftpb", needsLeader: false)
    static let sinkReplay = Method("Sinks/Replay", .write, in: "moonraftpb", needsLeader: false)
}
