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
