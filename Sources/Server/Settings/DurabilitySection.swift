import MoonraftTOML

/// A section whose settings decide about copies of the data. A wrong value can lose them, so it has a say in more decisions.
package protocol DurabilitySection: SettingsSection {
    /// Whether the log must keep applied entries until `MemberLog.release` releases them. Called within a turn.
    func retainsEntries(_ configuration: NodeConfiguration) -> Bool

    /// Throws if replicated values cannot be used. Called within a turn, so it must do no I/O.
    func checkValues(_ configuration: NodeConfiguration) throws

    /// Looks at the places that the settings name, for `moonraft check`. Returns warnings.
    func review(_ loaded: LoadedConfiguration) throws(ConfigurationError) -> [String]

    /// What a change would do that an operator must confirm.
    ///
    /// - Parameters:
    ///   - unnamed: the keys that change although the operator has not written their values down.
    ///   - isProtected: whether `protect` has switched something off in `old`.
    func risks(from old: NodeConfiguration, to new: NodeConfiguration, unnamed: Set<String>, isProtected: Bool)
        -> [String]

    /// Throws if this member could not work with the settings that `moonctl config` proposes.
    ///
    /// - Parameter mayWrite: whether it may also write to a new place. It can block.
    func tryOut(_ new: NodeConfiguration, after old: NodeConfiguration, clusterID: UInt64, mayWrite: Bool) throws

    /// A restored cluster ignores the replicated values of this section, so that it does not touch the copies of its
    /// original. This switches off what is not safe without those `former` values, and returns a sentence about that.
    func protect(_ restored: inout NodeConfiguration, former: NodeConfiguration) -> String?

    /// Why members that are all empty must not begin a new cluster by themselves; nil if they may. It can block.
    func objectionToFounding(_ configuration: NodeConfiguration) -> String?

    /// What to tell the operator who has restored a data directory.
    func adviceAfterRestore(_ configuration: NodeConfiguration, clusterID: UInt64) -> String?
}

extension SettingTable {
    package var durabilitySections: [any DurabilitySection] { sections.compactMap { $0 as? any DurabilitySection } }
}
