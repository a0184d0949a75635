import CMoonraftLua
import MoonraftText

/// The checks that need Lua: the syntax of every file, the hooks of the entry table, and `init`.
package enum PluginCheck {
    /// The maximum number of log lines for the lint errors of one plugin.
    private static let maxErrors = 10

    /// The log message about an `init` that has failed after it read a placeholder.
    package static let undecided = "init needs a secret or file that only the members have"

    package static func run(_ plugin: LoadedPlugin) throws(PluginError) {
        try syntax(plugin.package, tests: false)
        for lintError in PluginLint.errors(plugin.package, plugin.manifest).prefix(maxErrors) {
            if lintError.isMistake {
                plugin.report(
                    BindingMistake(
                        plugin: plugin.id, location: plugin.binding.location,
                        message: "\(plugin.manifest.name)/\(lintError)"))
                continue
            }
            // Not an error, because the code may never run. `plugin check` rejects it.
            plugin.log(
                .warning, "error in plugin code",
                [
                    ("place", "\(plugin.package.location(of: lintError.file)):\(lintError.line)"),
                    ("reason", lintError.message),
                ])
        }
        for warning in plugin.secretWarnings {
            plugin.log(.warning, "a secret may not be the intended one", [("reason", warning)])
        }
        guard plugin.mode != .off, !plugin.manifest.isLibrary else { return }
        var roles: [VMRole] = []
        if !plugin.hooks.isDisjoint(with: [.request, .scripts]) { roles.append(.request) }
        if !plugin.hooks.isDisjoint(with: .events) || roles.isEmpty {
            roles.append(.events)
        }
        for role in roles {
            let scope = HookScope(environment: plugin.environment, storeView: nil)
            let vm = PluginVM(plugin, role: role, scope: scope, isCheck: true)
            do {
                try vm.build()
            } catch  where vm.functions.context.hasUsedPlaceholder {
                plugin.log(.warning, undecided, [("error", error.message)])
                return plugin.skip(.everything)
            } catch {
                // Lua's messages start with file and line.
                var problem = PluginError(
                    location: plugin.binding.location,
                    message: "plugin \"\(plugin.id)\" does not load: \(error.message)")
                if error.rejectsConfiguration { problem.rejection = error.message }
                throw problem
            }
            if vm.leavesRecords, plugin.hooks.contains(.audit), role == .events {
                plugin.writesRecords(as: vm.functions.records.declared)
            }
            if vm.leavesRecords, plugin.hooks.contains(.audit), let plan = vm.functions.records.plan {
                plugin.leaveRecords(to: plan)
            }
            plugin.adopt(vm.functions.context.allRules)
            try hooks(plugin, vm.hookNames)
            for hook in HookSet.scripts.hooks {
                try scripts(plugin, hook.name + "s", declared: plugin.manifest.scripts(hook), vm.scriptNames(hook))
            }
        }
    }

    private static func scripts(
        _ plugin: LoadedPlugin, _ field: String, declared: [String], _ found: [String]
    ) throws(PluginError) {
        guard let name = Set(declared).symmetricDifference(found).min() else { return }
        let entry = plugin.manifest.entry
        guard !plugin.package.isOneFile else {
            throw PluginError(
                file: plugin.package.directory,
                message: "\(field).\(name) must be both in declare and in the table that the file returns")
        }
        throw PluginError(
            file: "\(plugin.package.directory)/\(PluginManifest.fileName)",
            message: found.contains(name)
                ? "\(entry) has \(field).\(name), so the manifest needs the table [\(field).\(name)]"
                : "the manifest has [\(field).\(name)], but \(entry) returns no function \(field).\(name)")
    }

    private static func hooks(_ plugin: LoadedPlugin, _ names: [String]) throws(PluginError) {
        let file = "\(plugin.package.directory)/\(PluginManifest.fileName)"
        let declared = plugin.manifest.hooks.subtracting([.scripts, plugin.manifest.ruleHooks]).hooks.map(\.name)
        for name in names.sorted() where !declared.contains(name) {
            let message =
                PluginHook(name: name) == nil
                ? "\(plugin.manifest.entry) returns a function \"\(name)\", which is not a hook"
                    + suggestion(name, PluginHook.ofEntryTable.map(\.name)) { "\"\($0)\"" }
                : "\(plugin.manifest.entry) has the hook \"\(name)\", which hooks does not list"
            throw PluginError(file: file, message: message)
        }
        for name in declared where !names.contains(name) {
            throw PluginError(
                file: file, message: "hooks lists \"\(name)\", which \(plugin.manifest.entry) does not have")
        }
    }

    /// Compiles the Lua files of a package without running them.
    package static func syntax(_ package: PluginPackage, tests: Bool) throws(PluginError) {
        var options = moonraft_vm_options()
        options.memory_bytes = 32 << 20
        options.hook_period = 100
        guard let vm = moonraft_vm_create(&options) else { throw PluginError(message: "out of memory") }
        defer { moonraft_vm_destroy(vm) }
        for file in package.files where file.path.hasSuffix(".lua") && (tests || !file.path.hasPrefix("tests/")) {
            let status = file.lua.withUnsafeBufferPointer {
                moonraft_vm_check(vm, package.chunk(file), $0.baseAddress, $0.count)
            }
            guard status != MOONRAFT_OK.int32 else { continue }
            let outcome = moonraft_vm_outcome(vm).pointee
            let text = String(
                decoding: UnsafeBufferPointer(start: outcome.text, count: outcome.text_count), as: UTF8.self)
            throw PluginError(file: package.location(of: file.path), message: file.textProblem?.description ?? text)
        }
    }
}
