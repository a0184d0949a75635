import MoonraftBase

/// Computes majorities for one set of voters, or for the two sets of a joint configuration.
///
/// An empty set agrees to everything. A configuration that is not joint therefore needs no special case.
enum Quorum {
    /// The result of an election with the votes so far.
    enum Outcome: Equatable {
        case pending, won, lost
    }

    /// The highest number that a majority of both sets has reached.
    static func reached(_ conf: ConfState, _ value: (MemberID) -> UInt64) -> UInt64 {
        let incoming = reached(conf.voters, value)
        return conf.isJoint ? min(incoming, reached(conf.votersOutgoing, value)) : incoming
    }

    /// The highest number that a majority of `voters` has reached.
    static func reached(_ voters: [MemberID], _ value: (MemberID) -> UInt64) -> UInt64 {
        let count = voters.count
        guard count > 1 else { return voters.first.map(value) ?? .max }
        // This runs for every acknowledgement, so it sorts a copy on the stack without an allocation. The buffer
        // does not escape the closure, and every element is written before it is read.
        return withUnsafeTemporaryAllocation(of: UInt64.self, capacity: count) { sorted in
            for position in 0..<count {
                let new = value(voters[position])
                var slot = position
                while slot > 0, sorted[slot - 1] > new {
                    sorted[slot] = sorted[slot - 1]
                    slot -= 1
                }
                sorted[slot] = new
            }
            // At least count / 2 + 1 values are greater than or equal to this one.
            return sorted[count - (count / 2 + 1)]
        }
    }

    /// The result of an election. `vote` returns nil for a voter that has not responded.
    static func outcome(_ conf: ConfState, _ vote: (MemberID) -> Bool?) -> Outcome {
        let incoming = outcome(conf.voters, vote)
        let outgoing = outcome(conf.votersOutgoing, vote)
        if incoming == .lost || outgoing == .lost { return .lost }
        return incoming == .won && outgoing == .won ? .won : .pending
    }

    private static func outcome(_ voters: [MemberID], _ vote: (MemberID) -> Bool?) -> Outcome {
        guard !voters.isEmpty else { return .won }
        let needed = voters.count / 2 + 1
        var yes = 0
        var silent = 0
        for id in voters {
            switch vote(id) {
            case true?: yes += 1
            case false?: break
            case nil: silent += 1
            }
        }
        if yes >= needed { return .won }
        return yes + silent >= needed ? .pending : .lost
    }
}
