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
