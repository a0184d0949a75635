import MoonraftStateMachine

/// A request to the cluster's plugins.
enum PluginRequest {
    case push(chunk: [UInt8], digest: String)
    case add(digest: String)
    case activate(PluginState.Target)

    var command: [UInt8] {
        switch self {
        case .push(let chunk, let digest): Command.pluginChunk(chunk, 0, of: 1, digest: digest)
        case .add(let digest):
            Command.pluginSet(
                PluginSetRecord(
                    bindings: digest, packages: [PluginPackageRecord(name: "p", version: "1", digest: digest)]),
                base: nil)
        case .activate(let target): Command.pluginActivate(target)
        }
    }
}
