// The mistakes that the host finds in bindings. Plugins report those in their own configuration.

extension PluginSet {
    /// The mistakes of all plugins that run.
    ///
    /// - Parameter hasUsers: whether the cluster's authentication is on.
    package func mistakes(hasUsers: Bool = true) -> [BindingMistake] {
        plugins.filter { $0.mode != .off }.flatMap { plugin in
            plugin.reportedMistakes + plugin.mistakesInMatch + plugin.copiesOfSecrets
                + (hasUsers ? [] : plugin.unenforcedRoles)
        }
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
