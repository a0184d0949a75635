// A run has three phases. In the first, all faults may occur, and no guarantee may be violated. In the second, only a
// majority is healthy, and it must serve (LivenessCheck.swift). In the third there are no faults, and the cluster must
// settle: one leader, equal members, no leases left, and new writes accepted.
// The later phases find what the first cannot: a cluster that is safe only because it makes no progress.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

/// The result of one seed.
package struct SimulationResult: Sendable {
    package var seed: UInt64
    /// The violation; nil when the seed passed.
    package var failure: String?
    package var digest: UInt64
    package var knobs: String
    package var operations: Int
    package var answered: Int
    package var writes: Int
    /// Commands that members rejected because of the client's user.
    package var denied: Int
    package var reads: Int
    package var events: Int
    package var faults: Int
    package var compared: Int
    package var snapshots: Int
    package var repairs: Int
    package var simulatedSeconds: Int
    package var marks: MarkCounts
}

extension Simulation {
    /// Once there are no faults, nothing takes this long: a replica's longest retry is a few election timeouts, the
    /// longest request timeout is 7 s, and the longest lease is 12 s.
    var restLimit: Nanoseconds { 60 * second + 60 * roundTime }

    /// An election timeout and a sync of the slowest disk.
    var roundTime: Nanoseconds { knobs.electionTimeout + hardware.maxSyncTime(knobs) }

    /// Runs all phases.
    package static func run(seed: UInt64, operations: Int = 400, trace: Bool = false) -> SimulationResult {
        let simulation = Simulation(seed: seed, operations: operations, isTraced: trace)
        simulation.run()
        return simulation.result
    }

    /// The conditions of a seed, without running it.
    package static func conditions(ofSeed seed: UInt64) -> String {
        Simulation(seed: seed, operations: 0, isTraced: false).conditions
    }

    private func run() {
        for member in members { start(member) }
        for client in 0..<knobs.clients { schedule(.client(client), after: workRandom.within(knobs.thinkTime)) }
        for pod in pods { schedule(.podTurn(pod), after: 0) }
        if mistake == nil { schedule(pods.isEmpty ? .operatorTurn : .resize, after: second) }
        schedule(.compareStates, after: second)
        if usesUsers { schedule(.administratorTurn, after: 0) }
        if usesScripts { schedule(.scriptTurn, after: 0) }
        if usesPlugins {
            schedule(.pluginTurn, after: 0)
            schedule(.voteTurn, after: 0)
        }
        scheduleFault()
        if let mistake { make(mistake) } else { serveClients() }
        hardware.volumes?.endFaults(of: members)
        guard checker.failure == nil else { return }
        trace.write(now, "the faults end")
        endAllFaults()
        guard strict != nil else { return settleAfterFork() }
        issued = max(issued, knobs.operations)
        LivenessCheck(choosingCoreOf: self)?.run()
        comeToRest()
    }

    private func serveClients() {
        // This limit also applies when no request ever gets a response.
        let limit = 120 * second
        // Managed members change slowly, so their faults last longer than the clients.
        let minimum = pods.isEmpty ? 0 : 60 * knobs.electionTimeout
        while issued < knobs.operations || now < minimum, now < limit {
            guard step() else { return }
        }
    }

    private func comeToRest() {
        let limit = now + restLimit
        while true {
            guard step() else { return }
            if isAtRest { break }
            // A late membership change may have left too few members with data.
            if now > limit, !members.isEmpty, !hasQuorum { return trace.write(now, "too many members are lost") }
            if now > limit { return checker.fail("no rest after \(restLimit / second) s: \(restReport)") }
        }
        checker.require(
            restIndex >= checker.acknowledgedIndex && restIndex >= checker.committedIndex,
            "the cluster rests at entry \(restIndex), acknowledged was \(checker.acknowledgedIndex), committed "
                + "\(checker.committedIndex)")
        for member in voters { takeStateHash(member) }
        writeAgain(limit: limit)
        SettledCluster(self)?.runScenarios()
    }

    /// Checks that every member accepts a write.
    private func writeAgain(limit: Nanoseconds) {
        for member in voters {
            let before = checker.writesAcknowledged
            var nextAttempt = now
            while checker.writesAcknowledged == before {
                // If the log keeps no entries, each attempt during a snapshot makes another snapshot necessary.
                if active.isEmpty, now >= nextAttempt {
                    issue(.put(key: Array("last".utf8), value: [1], lease: 0), client: nil, to: member, by: "root")
                    nextAttempt = now + 2 * second
                }
                guard step() else { return }
                if now > limit { return checker.fail("member \(member.id) accepts no write: \(restReport)") }
            }
        }
    }

    /// The members of the current membership that are not lost.
    private var voters: [SimulatedMember] {
        let newest = members.compactMap(\.process).max {
            $0.replica.machine.appliedIndex < $1.replica.machine.appliedIndex
        }
        let conf = newest?.replica.raft.confState
        return members.filter { $0.fate == .alive && conf?.contains($0.id) == true }
    }

    /// Whether the members that are not lost can commit anything.
    private var hasQuorum: Bool {
        let newest = members.compactMap(\.process).max {
            $0.replica.machine.appliedIndex < $1.replica.machine.appliedIndex
        }
        guard let conf = newest?.replica.raft.confState, !conf.voters.isEmpty else { return false }
        func isQuorum(_ voters: [MemberID]) -> Bool {
            voters.isEmpty || voters.count(where: canVote) > voters.count / 2
        }
        return isQuorum(conf.voters) && isQuorum(conf.votersOutgoing)
    }

    /// A member with an incomplete log must not vote while a voter that may have the only copy is gone.
    private func canVote(_ id: MemberID) -> Bool {
        guard let voter = member(id), voter.fate == .alive else { return false }
        // A new member that no other has met waits for all initial members, also for one that is lost.
        let isKnown = members.contains { $0.process?.replica.peerInfo.incarnations[id] != nil }
        if voter.process?.replica.peerInfo.isWaiting == true, !isKnown, checker.committedIndex < Checker.firstCommitted
        {
            return !members.contains { $0.fate == .lost }
        }
        return voter.process?.replica.raft.awaitedVoters.allSatisfy { member($0)?.fate == .alive } ?? true
    }

    private var restIndex: LogIndex {
        voters.compactMap { $0.process?.replica.machine.appliedIndex }.min() ?? 0
    }

    /// Whether the cluster has settled: all members know the same leader and have applied everything, no lease is
    /// left, and no request is open.
    private var isAtRest: Bool {
        guard active.isEmpty, checker.failure == nil else { return false }
        let voters = voters
        guard let first = voters.first?.process else { return false }
        guard let leader = first.replica.leader, hasWantedMembers(first.replica) else { return false }
        var leaders = 0
        for member in voters {
            guard let process = member.process else { return false }
            let replica = process.replica
            if replica.role == .leader { leaders += 1 }
            guard !member.backend.state.needsRepair, !replica.isRepairing, replica.leader == leader,
                replica.term == first.replica.term,
                replica.machine.appliedIndex == first.replica.machine.appliedIndex,
                replica.machine.appliedIndex == replica.lastIndex,
                replica.machine.leaseCount == 0, replica.pendingRequests == 0, replica.machine.plugins.pending == nil
            else { return false }
        }
        return leaders == 1
    }

    var restReport: String {
        members.map { member in
            guard let process = member.process else { return "m\(member.id) \(member.fate)" }
            let replica = process.replica
            return
                "m\(member.id) \(replica.serving) \(replica.role) term \(replica.term) leader \(replica.leader ?? 0) applied "
                + "\(replica.machine.appliedIndex) commit \(replica.commitIndex) last \(replica.lastIndex) leases "
                + "\(replica.machine.leaseCount) waiting \(replica.pendingRequests) voters "
                + "\(replica.raft.confState.voters)"
        }.joined(separator: "; ") + "; open \(active.keys.sorted())"
    }

    private var result: SimulationResult {
        SimulationResult(
            seed: seed, failure: checker.failure.map { "at \(now / microsecond) µs: \($0)" },
            digest: trace.digest, knobs: conditions, operations: Int(nextOperation) - 1,
            answered: checker.operationsAnswered, writes: checker.writesAcknowledged,
            denied: checker.writesDenied, reads: checker.readsChecked, events: eventsHandled,
            faults: faults.values.reduce(0, +),
            compared: checker.stateHashesCompared, snapshots: snapshotsInstalled, repairs: repairs,
            simulatedSeconds: Int(now / second), marks: marks)
    }
}
