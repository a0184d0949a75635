// Users and roles in the simulation: an administrator who changes them at random, and the check that each member makes
// before it proposes a client's command (as Sources/EtcdAPI/API does).

import MoonraftStateMachine

extension Simulation {
    private static let users: [AuthName] = ["u1", "u2"]

    /// The administrator begins with these, so that short runs have users too. Some may be lost.
    private static let firstChanges: [UserChange] = [
        .addUser("root"), .give(role: "root", to: "root"), .addUser("u1"), .addRole("r1"), .give(role: "r1", to: "u1"),
        .grant(AuthPermission(.readWrite, key: Array("k".utf8), rangeEnd: Array("l".utf8)), to: "r1"), .enable,
    ]

    /// The user of the next client's command.
    func nextUser() -> AuthName? {
        guard usesUsers else { return nil }
        return authRandom.chance(500) ? "root" : authRandom.pick(Self.users)
    }

    /// Adds the user to a command while authentication is on at the member that receives it. The user's permissions
    /// there are valid for this auth revision. Without permission, the command is proposed unchecked, to verify that it
    /// is denied.
    func entry(
        _ entry: [UInt8], by user: AuthName?, at member: SimulatedMember
    ) -> (entry: [UInt8], caller: Caller?) {
        guard let user, let auth = member.process?.replica.machine.auth, auth.isEnabled else { return (entry, nil) }
        return entry.withUnsafeBytes { bytes in
            guard let command = try? Command.parse(bytes) else {
                preconditionFailure("a client's command is malformed")
            }
            let isAllowed = (try? auth.permissions(of: user)?.check(command.kind, command.body)) != nil
            let caller = Caller(user: user, revision: isAllowed ? auth.revision : .max)
            let signed = Command.encode(kind: command.kind, body: command.body, caller: caller)
            if command.preconditions.isEmpty { return (signed, caller) }
            return (Command.requiring([UInt8](command.preconditions), for: signed), caller)
        }
    }

    func administratorTurn() {
        schedule(.administratorTurn, after: authRandom.within(5 * millisecond...300 * millisecond))
        let running = members.filter(\.isRunning)
        guard !isQuiet, issued < knobs.operations, !running.isEmpty else { return }
        defer { changesMade += 1 }
        let change = changesMade < Self.firstChanges.count ? Self.firstChanges[changesMade] : nextChange()
        issue(.users(change), client: nil, to: authRandom.pick(running), by: "root")
    }

    private func nextChange() -> UserChange {
        let user = authRandom.pick(Self.users)
        let role = authRandom.pick(["r1", "r2"] as [AuthName])
        switch authRandom.below(24) {
        case 0, 1: return .addUser("root")
        case 2, 3: return .give(role: "root", to: "root")
        case 4, 5, 6: return .enable
        case 7: return .disable
        case 8, 9: return .addUser(user)
        case 10: return .deleteUser(authRandom.chance(200) ? "root" : user)
        case 11, 12: return .addRole(role)
        case 13: return .deleteRole(role)
        case 14, 15, 16: return .give(role: role, to: user)
        case 17:
            return .take(role: authRandom.chance(200) ? "root" : role, from: authRandom.chance(200) ? "root" : user)
        case 18: return .revoke(nextPermission(), from: role)
        default: return .grant(nextPermission(), to: role)
        }
    }

    /// Clients use the keys k0, k1 and so on.
    private func nextPermission() -> AuthPermission {
        let ranges: [(String, String)] = [("k0", "k5"), ("k5", "l"), ("k2", ""), ("k1", "\0"), ("\0", "\0")]
        let (key, end) = authRandom.pick(ranges)
        let kind = authRandom.pick(AuthPermission.Kind.allCases)
        return AuthPermission(kind, key: Array(key.utf8), rangeEnd: Array(end.utf8))
    }
}
