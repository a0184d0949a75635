import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine

extension Request {
    /// Continues a push that the replica has held back, because a member runs a release that would drop parts of the set.
    ///
    /// Operators must be able to correct a plugin during an upgrade, so the set is stored without its author. The client
    /// has asked for a message or a shadow's package itself, so these are never dropped.
    func pushForOlderMembers(_ entry: [UInt8]) {
        guard let pushed = Command.pluginSet(in: entry), pushed.set.hasDetails else {
            return reject(RPCStatus(NodeError.notCapable))
        }
        var set = pushed.set
        set.author = ""
        if set.hasDetails {
            return reject(
                RPCStatus(
                    .failedPrecondition,
                    "moonraft: a member has not said yet that it can store the message of a set or the version of a "
                        + "shadow; start and upgrade all members, or push without --message and --shadow"))
        }
        propose(Command.pluginSet(set, base: pushed.base, caller: caller), requester: requester)
    }
}
