import CMoonraftLua

/// The modules that a VM may require. It must outlive the VM.
///
/// Unchecked: guarded by immutability. `init` writes the C sources behind the pointer, and `deinit` frees them.
package final class LuaSources: @unchecked Sendable {
    package let pointer: OpaquePointer

    /// The modules that are part of the program.
    static var bundled: [String] {
        var names: [String] = []
        while let name = moonraft_bundled_module(names.count.int32) { names.append(String(cString: name)) }
        return names
    }

    package init(_ package: PluginPackage, _ libraries: [PluginLibrary]) {
        guard let pointer = moonraft_sources_create() else { preconditionFailure("out of memory for plugin sources") }
        self.pointer = pointer
        for (owner, modules) in libraries.map({ ($0.package, $0.modules) }) + [(package, package.modules)] {
            for (module, file) in modules {
                file.lua.withUnsafeBufferPointer {
                    moonraft_sources_add(pointer, module, owner.chunk(file), $0.baseAddress, $0.count)
                }
            }
        }
    }

    deinit { moonraft_sources_destroy(pointer) }
}
