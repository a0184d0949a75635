import CMoonraftLua
import MoonraftText

/// The checks that need Lua: the syntax of every file, the hooks of the entry table, and `init`.
package enum PluginCheck {
    /// The maximum number of log lines for the lint errors of one plugin.
    private static let maxErrors = 10

    /// The log message about an `init` that has failed after it read a placeholder.
    package static let undecided = "init needs a secret that only the members have"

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
            } catch  where vm.functions.context.needsFileOfMembers {
                // That says nothing about the plugin. The members check it before the activation.
                return plugin.skip(.everything)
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

extension PluginEnvironment {
    /// With `plugins.audit-rule = "any"`, a set without a required audit plugin would reject every write.
    func checkAuditRule(_ plugins: [LoadedPlugin]) throws(PluginError) {
        guard auditRule == .any else { return }
        let isRecorded = plugins.contains { plugin in
            plugin.hooks.contains(.audit) && plugin.needsRecord && plugin.match.stages?.contains(.decided) ?? true
        }
        guard isRecorded else { throw PluginError(message: Self.noRequiredAudit) }
    }

    package static let noRequiredAudit =
        "plugins.audit-rule is \"any\", but no plugin has a required audit record, so every write would be rejected; "
        + "bind one with failure.audit = \"closed\", for example audit-log"
}

extension LoadedPlugin {
    /// An operator who writes `failure.audit = "closed"` relies on the records. Call it after `init` has chosen their levels.
    func checkRequiredRecords() throws(PluginError) {
        guard binding.failure[.audit] ?? manifest.failure[.audit] == .closed, let reason = whyNoRecordIsRequired else {
            return
        }
        throw PluginError(
            location: binding.table["failure"]?.table?["audit"]?.location ?? binding.location,
            message: "plugin.failure.audit: \"closed\" requires no record of \"\(id)\", because \(reason); "
                + "correct that, or use \"open\"")
    }

    private var whyNoRecordIsRequired: String? {
        if mode == .off || mode == .shadow { return nil }
        // A manifest cannot know in which mode an operator tries its plugin.
        if mode != .enforce { return binding.failure[.audit] == nil ? nil : "its mode is \"\(mode.rawValue)\"" }
        if !manifest.hooks.contains(.audit) { return "it has no audit hook" }
        if match.stages?.contains(.decided) == false { return "match.stages lacks \"decided\"" }
        let namesCallers = match.users != nil || match.roles != nil
        if match.rpcs?.isEmpty == true || (namesCallers && ((match.users ?? []) + (match.roles ?? [])).isEmpty) {
            return "its match selects no request"
        }
        return declaredRecords.levels?.allSatisfy(\.recordsNothing) == true
            ? "every request has the level \"none\"" : nil
    }
}

// The mistakes that the host finds in bindings. Plugins report those in their own configuration.

extension PluginSet {
    /// The mistakes of all plugins that run.
    ///
    /// - Parameter hasUsers: whether the cluster's authentication is on.
    package func mistakes(hasUsers: Bool = true) -> [BindingMistake] {
        plugins.filter { $0.mode != .off }.flatMap { plugin in
            plugin.reportedMistakes + plugin.mistakesInMatch + plugin.copiesOfSecrets
                + (hasUsers ? [] : plugin.unenforcedRoles)
        } + metricMistakes
    }
}

extension LoadedPlugin {
    fileprivate var mistakesInMatch: [BindingMistake] {
        var found = (match.prefixes ?? []).compactMap(PrefixText.problem).map { mistake("match.prefixes", $0) }
        let names = (match.users ?? []) + (match.roles ?? [])
        let key = match.users == nil ? "match.roles" : "match.users"
        if (match.users != nil || match.roles != nil) && names.allSatisfy(\.isEmpty) {
            found.append(mistake(key, "it names nobody, so no request matches; leave it out to match every caller"))
        }
        // A wildcard certificate has a name that begins with "*.".
        for name in names where name.trimmingPrefix("*.").contains("*") {
            found.append(mistake(key, "\"\(name)\" is compared as a whole name, and is not a pattern"))
        }
        // Records are not all that a plugin with further hooks does.
        let onlyAudits = manifest.hooks.subtracting([.initialize, .shutdown, PluginHook.health.set]) == .audit
        let selecting = [PluginHook.authz, .admitMutate, .admitValidate, .audit].filter(manifest.hooks.contains)
        guard selecting != [] && (selecting != [.audit] || onlyAudits) else { return found }
        let calls = selecting.reduce(RPCSet()) { $0.union(rpcs($1)) }
        if calls.isEmpty {
            found.append(mistake("match.rpcs", "it names no call that the hooks see; leave it out to get the default"))
        } else if !prefixes.isEmpty && calls.isDisjoint(with: Self.callsWithKeys) {
            found.append(mistake("match.rpcs", "these calls have no keys, so none of them matches match.prefixes"))
        }
        if selecting == [.audit] && match.stages == [] {
            found.append(mistake("match.stages", "it names no stage; leave it out to match both"))
        }
        return found
    }

    private static let callsWithKeys = RPCSet([
        .range, .put, .deleteRange, .txn, .watch, .leaseRevoke, .leaseKeepAlive, .leaseTimeToLive, .leaseExpire, .call,
        .timer, .job, .snapshot, .importData, .dryRun,
    ])

    /// A hook that follows secret keys may copy their values to whatever it writes, where feeds would show them.
    fileprivate var copiesOfSecrets: [BindingMistake] {
        let secrets = environment.secrets.prefixes
        guard hooks.contains(.admitMutate), shadowOf == nil,
            let secret = followedSecretPrefix,
            let open = writes.first(where: { !secrets.contains(where: $0.starts(with:)) })
        else { return [] }
        let (from, to) = (HookScope.shown(secret), HookScope.shown(open))
        let text =
            "it follows the secret prefix \"\(from)\" and writes below \"\(to)\", which is not secret; "
            + "add that prefix to plugins.secret-prefixes, or bind the plugin to other keys"
        return [mistake("match.prefixes", text)]
    }

    fileprivate var unenforcedRoles: [BindingMistake] {
        guard mode == .enforce, credentials.reliesOnRoles.load(ordering: .relaxed) else { return [] }
        let text =
            "it leaves permissions to the roles of the cluster, but authentication is off; "
            + "enable authentication first, with `moonctl auth enable` or auth.users-file"
        return [mistake("config", text)]
    }
}
