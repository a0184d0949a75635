// Messages between members: Raft's own messages, and requests that only the leader can serve.
//
// The sender numbers its requests within its run. A leader accepts each (run, number) at most once, and only in the
// term that the sender named, so a repeated or delayed message never becomes a second log entry. The leader responds
// only with rejections. The sender learns that a forwarded proposal succeeded when it applies the entry itself
// (``EntryTag``).

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// A message from one member to another.
///
/// It is indirect, because a reference is cheaper to pass through queues than a copy of the largest case.
package indirect enum PeerMessage: Sendable, Equatable {
    case raft(Message)
    case request(PeerRequest)
    case response(PeerResponse)
    case integrity(IntegrityMessage)

    package var from: MemberID {
        switch self {
        case .raft(let message): message.from
        case .request(let request): request.from
        case .response(let response): response.from
        case .integrity(let message): message.from
        }
    }

    package var to: MemberID {
        switch self {
        case .raft(let message): message.to
        case .request(let request): request.to
        case .response(let response): response.to
        case .integrity(let message): message.to
        }
    }
}

/// A follower's request to the leader of `term`.
package struct PeerRequest: Sendable, Equatable {
    package var from: MemberID
    package var to: MemberID
    /// The term in which the sender believes that `to` is the leader. A leader of another term rejects the request.
    package var term: Term
    /// The sender's run; different in every run.
    package var run: UInt64
    /// Ascending within a run. A batch of proposals uses one number per entry.
    package var number: UInt64
    package var body: Body

    /// How many request numbers it uses.
    var count: UInt64 { if case .propose(let entries) = body { UInt64(entries.count) } else { 1 } }

    package enum Body: Sendable, Equatable {
        /// Encoded commands, each with the tag (run, number + position).
        case propose([[UInt8]])
        /// An encoded `ChangeList`; in the log it gets the tag (run, number).
        case changeMembership([UInt8])
        case renewLease(Int64)
        case leaseTimeToLive(Int64, withKeys: Bool)
    }

    package init(
        from: MemberID, to: MemberID, term: Term, run: UInt64, number: UInt64, body: Body
    ) {
        self.from = from
        self.to = to
        self.term = term
        self.run = run
        self.number = number
        self.body = body
    }
}

/// The leader's response to requests `number ..< number + count` of `run`.
package struct PeerResponse: Sendable, Equatable {
    package var from: MemberID
    package var to: MemberID
    package var run: UInt64
    package var number: UInt64
    package var count: UInt64
    package var body: Body

    package enum Body: Sendable, Equatable {
        /// The request was not appended to the log and never will be.
        case rejected(NodeError)
        /// Nil when there is no such lease.
        case leaseRenewed(timeToLiveSeconds: Int64?)
        case leaseTimeToLive(LeaseStatus?)
    }

    package init(
        from: MemberID, to: MemberID, run: UInt64, number: UInt64, count: UInt64, body: Body
    ) {
        self.from = from
        self.to = to
        self.run = run
        self.number = number
        self.count = count
        self.body = body
    }
}

// How a member recognises log entries that it forwarded to a leader.
//
// A forwarded command has flag 1 set in the fourth byte of its header (StateMachine/Command.swift), and 16 bytes
// follow the header: the sender's run and its request number, both little endian. The context of a membership
// change always begins with the same 16 bytes. The state machine ignores them. Every run has a random number, so a
// tag identifies its sender.

/// The requester of an entry: request `number` of run `run`.
package struct EntryTag: Sendable, Hashable {
    package static let size = 16
    /// Marks a change of managed membership. Requests count from 1, so none has this tag.
    static let managed = EntryTag(run: 0, number: 0)
    package var run: UInt64
    package var number: UInt64

    package init(run: UInt64, number: UInt64) {
        self.run = run
        self.number = number
    }

    /// Reads the first 16 bytes; nil when there are fewer.
    package init?(_ bytes: some Collection<UInt8>) {
        guard bytes.count >= Self.size else { return nil }
        var words: (UInt64, UInt64) = (0, 0)
        withUnsafeMutableBytes(of: &words) { $0.copyBytes(from: bytes.prefix(Self.size)) }
        run = UInt64(littleEndian: words.0)
        number = UInt64(littleEndian: words.1)
    }

    package var bytes: [UInt8] {
        withUnsafeBytes(of: (run.littleEndian, number.littleEndian)) { [UInt8]($0) }
    }
}

extension EntryTag {
    /// The tag of a forwarded command; nil for any other entry.
    package init?(command entry: [UInt8]) {
        guard let tag = Command.tagBytes(of: entry) else { return nil }
        self.init(tag)
    }
}
