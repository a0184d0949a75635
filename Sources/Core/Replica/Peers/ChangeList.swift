// The encoding of membership changes in the log and in messages to the leader: one byte with their count, then for
// each change its length (two bytes, little endian) and its bytes. In the log, the requester's tag comes first
// (PeerMessage.swift).

import MoonraftRaftCore
import MoonraftStateMachine

/// Changes that take effect together.
package struct ChangeList: Sendable, Equatable {
    /// The maximum number of changes in one list.
    package static let maxChanges = 16
    static let maxChangeBytes = 1 << 16 - 1

    package var changes: [MembershipChange]

    package init(_ changes: [MembershipChange]) { self.changes = changes }

    package init?(decoding bytes: some Collection<UInt8>) {
        var rest = Array(bytes)[...]
        guard let count = rest.popFirst(), (1...Self.maxChanges).contains(Int(count)) else {
            return nil
        }
        changes = []
        for _ in 0..<count {
            guard let low = rest.popFirst(), let high = rest.popFirst() else { return nil }
            let length = Int(low) | Int(high) << 8
            guard rest.count >= length,
                let change = try? MembershipChange(decoding: Array(rest.prefix(length)))
            else { return nil }
            changes.append(change)
            rest = rest.dropFirst(length)
        }
        if !rest.isEmpty { return nil }
    }

    /// The encoded list; nil when there are too many changes, none at all, or one is too long.
    package var encoded: [UInt8]? {
        guard (1...Self.maxChanges).contains(changes.count) else { return nil }
        var bytes = [UInt8(changes.count)]
        for change in changes {
            let body = change.encoded()
            guard body.count <= Self.maxChangeBytes else { return nil }
            bytes.append(UInt8(truncatingIfNeeded: body.count))
            bytes.append(UInt8(truncatingIfNeeded: body.count >> 8))
            bytes += body
        }
        return bytes
    }

    /// The changes as Raft sees them.
    package var steps: [ConfigChange.Step] {
        changes.map { change in
            switch change {
            case .add(let member):
                ConfigChange.Step(member.isLearner ? .addLearner : .addVoter, member.id)
            case .remove(let id): ConfigChange.Step(.remove, id)
            case .promote(let id): ConfigChange.Step(.addVoter, id)
            }
        }
    }
}

/// A membership change as a log entry holds it.
struct LoggedChange {
    /// Nil if the entry is malformed. Its Raft part and its list must describe the same changes.
    let change: ConfigChange?
    let tag: EntryTag?
    /// Nil for the entry that leaves a joint configuration.
    let list: ChangeList?

    /// What the entry changes in the published membership.
    var changes: [MembershipChange] { change == nil ? [] : list?.changes ?? [] }

    init(_ entry: Entry) {
        let decoded = try? ConfigChange(decoding: entry.data)
        let list = decoded.flatMap { ChangeList(decoding: $0.context.dropFirst(EntryTag.size)) }
        let isSound = decoded.map { $0.isLeaveJoint ? list == nil : list?.steps == $0.changes } ?? false
        change = isSound ? decoded : nil
        tag = decoded.flatMap { EntryTag($0.context) }
        self.list = list
    }
}
