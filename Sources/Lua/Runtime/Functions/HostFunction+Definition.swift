extension HostFunction {
    package struct Parameter: Sendable {
        package let name: String
        package let type: String
        init(_ name: String, _ type: String) {
            self.name = name
            self.type = type
        }
    }

    package struct Definition: Sendable {
        /// "" for a global, ":kind" for a method of a handle.
        package let module: String
        package let name: String
        package let phases: HookSet
        package var capability: PluginCapability?
        /// Implemented in CLua.
        var isNative = false
        package var isDriver = false
        /// Returns one page of pairs, and scripts get an iterator over all pages (CLua/iterator.c).
        var isPaged = false
        package let parameters: [Parameter]
        package let returns: [String]
        package let summary: String

        package init(
            _ module: String, _ name: String, _ phases: HookSet, _ parameters: [Parameter], returns: [String] = [],
            needs capability: PluginCapability? = nil, native: Bool = false, driver: Bool = false, paged: Bool = false,
            _ summary: String
        ) {
            self.module = module
            self.name = name
            self.phases = phases
            self.parameters = parameters
            self.returns = returns
            self.capability = capability
            isNative = native
            isDriver = driver
            isPaged = paged
            self.summary = summary
        }

        /// Whether scripts can call it. The others serve the host's own Lua code.
        package var isPublic: Bool { !summary.isEmpty }

        /// The hooks in which scripts may call it, for the documentation.
        package var places: String {
            if phases == .everything { return "everywhere" }
            if phases == .running { return "everywhere but at file scope" }
            if phases == .load { return "at file scope" }
            if phases == [.load, .initialize] { return "at file scope and in init" }
            return "in " + phases.hooks.map(\.name).joined(separator: ", ")
        }
    }
}
