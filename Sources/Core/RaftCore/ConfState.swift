import MoonraftBase

/// The membership at some applied index.
///
/// Outside a joint configuration `votersOutgoing` and `learnersNext` are empty. All arrays are sorted and have no
/// duplicates. Invariant: a member is never in both `voters` and `learners`. `learnersNext` holds members of
/// `votersOutgoing` that become learners when the joint configuration is left (etcd raft, confchange package).
@usableFromInline package struct ConfState: Sendable, Equatable {
    package private(set) var voters: [MemberID]
    package private(set) var votersOutgoing: [MemberID]
    @usableFromInline package private(set) var learners: [MemberID]
    package private(set) var learnersNext: [MemberID]
    /// Whether the leader leaves the joint configuration automatically once it is applied.
    package private(set) var autoLeave: Bool

    /// Makes a membership. The arrays may be in any order.
    package init(
        voters: [MemberID] = [],
        votersOutgoing: [MemberID] = [],
        learners: [MemberID] = [],
        learnersNext: [MemberID] = [],
        autoLeave: Bool = false
    ) {
        self.voters = Self.canonical(voters)
        self.votersOutgoing = Self.canonical(votersOutgoing)
        self.learners = Self.canonical(learners)
        self.learnersNext = Self.canonical(learnersNext)
        self.autoLeave = autoLeave
    }

    /// Whether decisions currently need two majorities (thesis 4.3).
    package var isJoint: Bool { !votersOutgoing.isEmpty }

    /// All members that receive the log, sorted.
    package var members: [MemberID] { Self.canonical(voters + votersOutgoing + learners) }

    /// Whether `id` votes in either half of the configuration.
    package func isVoter(_ id: MemberID) -> Bool {
        voters.contains(id) || votersOutgoing.contains(id)
    }

    /// Whether `id` receives the log without voting.
    @inlinable package func isLearner(_ id: MemberID) -> Bool { learners.contains(id) }

    /// Whether `id` belongs to the cluster in any role.
    package func contains(_ id: MemberID) -> Bool { isVoter(id) || isLearner(id) }

    /// Whether the arrays satisfy the invariants of this type.
    ///
    /// Used for data from a peer or a file. An empty membership is valid: it belongs to a node that has not joined
    /// yet.
    package var isWellFormed: Bool {
        let all = voters + votersOutgoing + learners + learnersNext
        guard !all.contains(0), !voters.contains(where: learners.contains) else { return false }
        guard learnersNext.allSatisfy({ votersOutgoing.contains($0) && !voters.contains($0) }) else {
            return false
        }
        if !isJoint { return learnersNext.isEmpty && !autoLeave }
        return !voters.isEmpty && !learners.contains(where: votersOutgoing.contains)
    }

    private static func canonical(_ ids: [MemberID]) -> [MemberID] {
        var result: [MemberID] = []
        result.reserveCapacity(ids.count)
        for id in ids.sorted() where result.last != id { result.append(id) }
        return result
    }
}

/// Why a membership change cannot be made.
package enum ConfigChangeError: Error, Sendable, Equatable {
    /// A joint configuration must be left first.
    case alreadyJoint
    /// There is no joint configuration to leave.
    case notJoint
    /// There would be no voters left.
    case noVoters
    /// The change affects more than one voter, which needs a joint configuration.
    case needsJoint
    /// 0 is not a valid member id.
    case invalidMember
    /// More changes than `ConfigChange.maxChanges`.
    case tooManyChanges
    /// The learner has not caught up far enough to vote.
    case learnerBehind(MemberID)
}

extension ConfState {
    /// The membership after `change`. It is a pure function, so every member computes the same result.
    package func applying(_ change: ConfigChange) throws(ConfigChangeError) -> ConfState {
        guard change.changes.count <= ConfigChange.maxChanges else { throw .tooManyChanges }
        if change.isLeaveJoint { return try leavingJoint() }
        guard !isJoint else { throw .alreadyJoint }
        var result = self
        if change.needsJoint {
            guard !voters.isEmpty else { throw .noVoters }
            result.votersOutgoing = voters
            result.autoLeave = change.transition != .jointExplicit
        }
        for step in change.changes { try result.apply(step) }
        guard !result.voters.isEmpty else { throw .noVoters }
        if !change.needsJoint {
            let changed =
                voters.count { !result.voters.contains($0) }
                + result.voters.count { !voters.contains($0) }
            guard changed <= 1 else { throw .needsJoint }
        }
        return result
    }

    private func leavingJoint() throws(ConfigChangeError) -> ConfState {
        guard isJoint else { throw .notJoint }
        return ConfState(voters: voters, learners: learners + learnersNext)
    }

    private mutating func apply(_ step: ConfigChange.Step) throws(ConfigChangeError) {
        guard step.id != 0 else { throw .invalidMember }
        switch step.kind {
        case .addVoter:
            learners.removeAll { $0 == step.id }
            learnersNext.removeAll { $0 == step.id }
            voters = Self.canonical(voters + [step.id])
        case .addLearner:
            voters.removeAll { $0 == step.id }
            // A voter of the outgoing configuration keeps its vote until the joint configuration is left.
            if votersOutgoing.contains(step.id) {
                learnersNext = Self.canonical(learnersNext + [step.id])
            } else {
                learners = Self.canonical(learners + [step.id])
            }
        case .remove:
            voters.removeAll { $0 == step.id }
            learners.removeAll { $0 == step.id }
            learnersNext.removeAll { $0 == step.id }
        }
    }
}

// A membership change and its encoding in the log. The encoding is part of the replicated format:
//
//   offset 0  version, 1
//   offset 1  transition: 0 automatic, 1 joint with automatic leave, 2 joint with explicit leave
//   offset 2  number of steps n, 0…64
//   offset 3  n × { kind: 0 add voter, 1 add learner, 2 remove; id: 8 bytes, little endian }
//   then      context: all remaining bytes; only the host interprets them

/// A membership change. A log entry carries it, and it takes effect when that entry is applied.
///
/// A change without steps leaves the joint configuration.
package struct ConfigChange: Sendable, Equatable {
    /// The maximum number of steps in one change. This is enough to replace a large cluster at once.
    package static let maxChanges = 64

    /// How the membership changes from the old to the new one.
    package enum Transition: UInt8, Sendable, Equatable {
        /// Directly for a single step; otherwise through a joint configuration with automatic leave.
        case automatic = 0
        /// Through a joint configuration that the leader leaves automatically.
        case jointImplicit = 1
        /// Through a joint configuration. The host proposes to leave it.
        case jointExplicit = 2
    }

    /// The change to one member.
    package enum StepKind: UInt8, Sendable, Equatable {
        case addVoter = 0
        case addLearner = 1
        case remove = 2
    }

    /// One member's step in a change.
    package struct Step: Sendable, Equatable {
        package var kind: StepKind
        package var id: MemberID

        package init(_ kind: StepKind, _ id: MemberID) {
            self.kind = kind
            self.id = id
        }
    }

    package var transition: Transition
    package var changes: [Step]
    /// Data for the host, for example the new member's addresses. Raft does not interpret it.
    package var context: [UInt8]

    package init(_ changes: [Step], transition: Transition = .automatic, context: [UInt8] = []) {
        self.transition = transition
        self.changes = changes
        self.context = context
    }

    /// The change that leaves a joint configuration.
    package static let leaveJoint = ConfigChange([])

    /// Whether this change leaves a joint configuration.
    package var isLeaveJoint: Bool { changes.isEmpty }

    /// Whether the change needs a joint configuration.
    package var needsJoint: Bool { transition != .automatic || changes.count > 1 }
}

/// Why bytes are not a valid membership change.
package enum ConfigChangeDecodingError: Error, Sendable, Equatable {
    case truncated
    case unknownVersion(UInt8)
    case unknownTransition(UInt8)
    case unknownStep(UInt8)
    case tooManyChanges(Int)
}

extension ConfigChange {
    private static let version: UInt8 = 1
    private static let headerBytes = 3
    private static let stepBytes = 9

    /// The encoding for the log. A change may have at most `maxChanges` steps.
    package func encoded() -> [UInt8] {
        precondition(changes.count <= Self.maxChanges, "change has \(changes.count) steps")
        var bytes: [UInt8] = []
        bytes.reserveCapacity(Self.headerBytes + changes.count * Self.stepBytes + context.count)
        bytes += [Self.version, transition.rawValue, UInt8(changes.count)]
        for step in changes {
            bytes.append(step.kind.rawValue)
            for shift in stride(from: UInt64(0), to: 64, by: 8) {
                bytes.append(UInt8(truncatingIfNeeded: step.id.rawValue >> shift))
            }
        }
        return bytes + context
    }

    /// Decodes the bytes of a log entry. They may come from a peer, so everything is checked.
    package init(decoding bytes: [UInt8]) throws(ConfigChangeDecodingError) {
        guard bytes.count >= Self.headerBytes else { throw .truncated }
        guard bytes[0] == Self.version else { throw .unknownVersion(bytes[0]) }
        guard let transition = Transition(rawValue: bytes[1]) else {
            throw .unknownTransition(bytes[1])
        }
        let count = Int(bytes[2])
        guard count <= Self.maxChanges else { throw .tooManyChanges(count) }
        let end = Self.headerBytes + count * Self.stepBytes
        guard bytes.count >= end else { throw .truncated }
        var changes: [Step] = []
        for start in stride(from: Self.headerBytes, to: end, by: Self.stepBytes) {
            guard let kind = StepKind(rawValue: bytes[start]) else { throw .unknownStep(bytes[start]) }
            var id: UInt64 = 0
            for offset in (1...8).reversed() { id = id << 8 | UInt64(bytes[start + offset]) }
            changes.append(Step(kind, MemberID(id)))
        }
        self.init(changes, transition: transition, context: Array(bytes[end...]))
    }
}
