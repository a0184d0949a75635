/// What a command has done to users and roles.
package struct AuthChange: Equatable, Sendable {
    package var kind: Command.Kind
    /// The user, or the role if the command is about a role; empty when authentication was switched on or off.
    package var name: AuthName = ""
    /// The role that a user got or lost.
    package var role: AuthName = ""

    /// Whether it has granted a permission that replaces no other.
    func onlyAdds(to before: AuthState, giving after: AuthState) -> Bool {
        kind == .roleGrantPermission
            && after.roles[name]?.permissions.count ?? 0 > before.roles[name]?.permissions.count ?? 0
    }

    /// Whether the tokens of the user are no longer valid.
    package var endsSessions: Bool { kind == .userDelete || kind == .userChangePassword }
}
