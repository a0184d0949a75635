// The clients and the operator. Each makes one request at a time, to any member, and stops waiting after a while
// without knowing the outcome.

import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    private static let allKeys: [UInt8] = [0]
    private static let maxSpareMembers = 2

    // MARK: Clients

    func clientTurn(_ client: Int) {
        if issued >= knobs.operations { return }
        let candidates = members.filter(\.servesClients)
        guard !candidates.isEmpty else { return rest(client) }
        // Often choose a member that considers itself the leader, rightly or not.
        let leaders = candidates.filter { $0.process?.replica.role == .leader }
        let member =
            !leaders.isEmpty && workRandom.chance(350) ? workRandom.pick(leaders) : workRandom.pick(candidates)
        issue(mistake == nil ? kind(member) : nextOperationOfLedger(), client: client, to: member, by: nextUser())
    }

    private func rest(_ client: Int?) {
        if let client { schedule(.client(client), after: workRandom.within(knobs.thinkTime) + microsecond) }
    }

    /// - Parameter user: the caller; by default none while there are no users.
    func issue(_ kind: Operation.Kind, client: Int?, to member: SimulatedMember, by user: AuthName? = nil) {
        let number = nextOperation
        nextOperation += 1
        issued += client == nil ? 0 : 1
        let operation = Operation(
            number: number, client: client, kind: kind, member: member.id, invoked: now,
            floor: checker.acknowledgedRevision, committedIndex: checker.committedIndex,
            committedTerm: checker.committedTerm, promisedUntil: promise(of: kind))
        trace.note(now, 8, number, member.id.rawValue)
        trace.write(now, "c\(client ?? -1) #\(number) \(kind.name) -> m\(member.id) floor \(operation.floor)")
        active[number] = operation
        // Some deadlines end before a failover does.
        let isImpatient = client != nil && mistake == nil && number.isMultiple(of: 4)
        schedule(.clientTimeout(number), after: isImpatient ? knobs.electionTimeout : knobs.clientTimeout)
        func waiter<Value: Sendable>(_ outcome: @escaping @Sendable (Value) -> ResponseInbox.Outcome)
            -> any ResponseWaiter<Value>
        {
            inbox.waiter(for: number, outcome)
        }
        if let plain = kind.command(number) {
            let (command, caller) = entry(plain, by: user, at: member)
            // The plugins that the member has at this moment evaluate the request.
            let activation = member.process?.replica.machine.plugins.activation ?? 0
            checker.asked[number] = (kind, caller, activation)
            var evaluated = Command.evaluated(command, under: activation)
            if Command.kind(of: command)?.writesKeys == true {
                let level = member.process?.replica.machine.featureLevel ?? .oldest
                let signature = checker.authors.sign(number, mustBeKept: level >= .release09)
                evaluated = Command.signing(evaluated, with: signature)
            }
            return post(.propose(Proposal(entry: evaluated, waiter: waiter { .applied($0) })), to: member)
        }
        switch kind {
        case .keepAlive(let lease): post(.leaseRenew(lease, waiter { .leaseRenewed($0) }), to: member)
        case .timeToLive(let lease):
            post(.leaseTimeToLive(lease, withKeys: false, waiter { .leaseTimeToLive($0) }), to: member)
        case .members: post(.members(waiter { _ in .unchecked }), to: member)
        case .change(let changes): post(.changeMembership(changes, waiter { .membershipChanged($0) }), to: member)
        case .transfer(let target): post(.transferLeadership(to: target, waiter { _ in .unchecked }), to: member)
        case .read(_, let isSerializable, _):
            guard isSerializable else { return post(.read(waiter { .readReady($0) }), to: member) }
            if let process = member.process, !process.isPaused { serve(operation, member, process) }
        case .put, .add, .delete, .swap, .grant, .revoke, .compact, .users, .plugins, .script: break
        }
    }

    private func promise(of kind: Operation.Kind) -> Nanoseconds {
        if case .timeToLive(let lease) = kind { return checker.leases[lease]?.promisedUntil ?? 0 }
        return 0
    }

    private func key() -> [UInt8] { Array("k\(workRandom.below(knobs.keys))".utf8) }

    private func kind(_ member: SimulatedMember) -> Operation.Kind {
        let value = Array("v\(nextOperation)".utf8)
        let current = checker.acknowledgedRevision
        switch workRandom.below(100) {
        case 0..<34:
            let lease = !liveLeases.isEmpty && workRandom.chance(250) ? workRandom.pick(liveLeases) : 0
            if usesPreconditions && nextOperation.isMultiple(of: 2) {
                return .add(key: key(), value: value, limit: knobs.keys / 2)
            }
            return .put(key: key(), value: value, lease: lease)
        case 34..<41: return .delete(key: key())
        case 41..<51:
            let key = key()
            let seen = checker.history.version(of: key, at: current)?.revision ?? 0
            return .swap(key: key, expected: seen, value: value)
        case 51..<75:
            return .read(key: workRandom.chance(700) ? key() : nil, isSerializable: false, revision: 0)
        case 75..<83:
            return .read(key: workRandom.chance(500) ? key() : nil, isSerializable: true, revision: 0)
        case 83..<85:
            return .read(key: nil, isSerializable: false, revision: max(1, current - Int64(workRandom.below(30))))
        case 85..<88 where liveLeases.count < knobs.leases:
            nextLease += 1
            return .grant(lease: nextLease, seconds: Int64(workRandom.within(1...12)))
        case 88..<95 where !liveLeases.isEmpty:
            return .keepAlive(lease: workRandom.pick(liveLeases))
        case 95..<96 where !liveLeases.isEmpty:
            return .revoke(lease: workRandom.pick(liveLeases))
        case 96..<97 where !liveLeases.isEmpty:
            return .timeToLive(lease: workRandom.pick(liveLeases))
        case 97..<99:
            return .compact(revision: max(1, current - Int64(workRandom.below(20))))
        case 99: return .members
        default: return .put(key: key(), value: value, lease: 0)
        }
    }

    func clientTimeout(_ number: UInt64) {
        guard let operation = active.removeValue(forKey: number) else { return }
        trace.write(now, "#\(number) is given up")
        inbox.abandon(number)
        checker.abandon(number)
        finish(operation)
    }

    /// Ends the requests to a process that has ended. The connection breaks, and the outcome is unknown.
    func abandonOperations(of member: MemberID) {
        for number in active.keys.sorted() {
            guard let operation = active[number], operation.member == member else { continue }
            active[number] = nil
            finish(operation)
        }
    }

    private func finish(_ operation: Operation) {
        if case .change = operation.kind { isChangingMembership = false }
        rest(operation.client)
    }

    // MARK: Responses

    func responded(
        _ number: UInt64, _ response: Result<ResponseInbox.Outcome, NodeError>, _ member: SimulatedMember,
        _ process: MemberProcess
    ) {
        guard let operation = active[number] else { return }
        checker.operationsAnswered += 1
        trace.note(now, 9, number)
        switch response {
        case .success(.applied(let applied)):
            let result = applied.result
            strict?.acknowledged(operation, result, index: applied.index, term: applied.term)
            if mistake != nil, result.error == nil, !operation.kind.isDelete {
                checkWrite(operation, revision: result.revision, on: member)
            }
            noteLeases(operation, result)
            if result.error == nil { member.lastWrite = max(member.lastWrite, number) }
            trace.write(now, "#\(number) applied at \(applied.index), revision \(result.revision)")
            if result.error == .conflict, !isQuiet, scriptRandom.chance(700) { count(on: member) }
        case .success(.readReady(let term)):
            checkRead(on: member, process)
            member.lastRead = max(member.lastRead, number)
            strict?.confirmed(operation, term: term, applied: process.replica.machine.appliedIndex)
            return serve(operation, member, process)
        case .success(.leaseRenewed(let seconds)):
            if case .keepAlive(let lease) = operation.kind {
                checker.renewed(operation, lease: lease, seconds: seconds)
                if seconds == nil { liveLeases.removeAll { $0 == lease } }
            }
            trace.write(now, "#\(number) renewed for \(String(describing: seconds))")
        case .success(.leaseTimeToLive(let status)):
            if case .timeToLive(let lease) = operation.kind {
                checker.reportedTimeToLive(operation, lease: lease, status)
            }
        case .success(.membershipChanged(let list)): membershipChanged(operation, list)
        case .failure(let error):
            strict?.rejected(operation, error)
            trace.write(now, "#\(number) rejected: \(error)")
        case .success(.unchecked): break
        }
        active[number] = nil
        finish(operation)
    }

    private func noteLeases(_ operation: Operation, _ result: ApplyResult) {
        switch operation.kind {
        case .grant(let lease, _) where result.error == nil: liveLeases.append(lease)
        case .revoke(let lease): liveLeases.removeAll { $0 == lease }
        case .put(_, _, let lease) where result.error == .leaseNotFound:
            liveLeases.removeAll { $0 == lease }
        default: break
        }
    }

    /// Reads the store after the replica has allowed it, like an event loop.
    private func serve(_ operation: Operation, _ member: SimulatedMember, _ process: MemberProcess) {
        guard case .read(let key, let isSerializable, let asked) = operation.kind else { return }
        active[operation.number] = nil
        defer { finish(operation) }
        let first = key ?? Self.allKeys
        let end = key == nil ? Self.allKeys : []
        var writer = ByteWriter()
        let outcome = first.withUnsafeBytes { first in
            end.withUnsafeBytes { end -> Result<RangeResult, MVCCError> in
                var query = RangeQuery(key: first, rangeEnd: end)
                query.revision = asked
                return Result { () throws(MVCCError) in
                    try process.replica.machine.store.range(query, reader: process.reader, into: &writer)
                }
            }
        }
        switch outcome {
        case .success(let result):
            strict?.responded(
                operation, key: key, isSerializable: isSerializable, asked: asked, response: writer.bytes,
                revision: result.revision)
            trace.write(now, "#\(operation.number) read at \(result.revision)")
        case .failure(.compacted(let compacted)):
            checker.require(
                asked > 0 && asked < compacted && compacted <= checker.compactRevision,
                "read \(operation.number) at \(asked) is rejected as compacted at \(compacted)")
        case .failure(.corruptRecord) where member.backend.state.needsRepair: break
        case .failure(let error):
            checker.fail("read \(operation.number) at \(asked) on member \(member.id): \(error)")
        }
    }

    // MARK: The operator

    func operatorTurn() {
        schedule(.operatorTurn, after: workRandom.within(200 * millisecond...2 * second))
        guard knobs.changesMembership, !isQuiet, issued < knobs.operations else { return }
        // Usually one change after the other; sometimes the next one starts before the last has completed.
        if isChangingMembership, !workRandom.chance(300) { return }
        // An operator who removed healthy members now might leave no good copy.
        if members.contains(where: { $0.fate == .alive && $0.backend.state.needsRepair }) { return }
        let running = members.filter(\.servesClients)
        guard !running.isEmpty else { return }
        let asked = workRandom.pick(running)
        guard let process = asked.process else { return }
        let known = process.replica.machine.members
        stopSpareMembers(listed: known)
        let voters = known.filter { !$0.isLearner }
        let learners = known.filter(\.isLearner)
        let lost = known.first { listed in member(listed.id)?.fate == .lost }
        let change: [MembershipChange]
        switch workRandom.below(10) {
        case 0..<5 where lost != nil && voters.count > 3:
            change = [.remove(lost?.id ?? 0)]
        case 6..<8 where lost != nil: return
        case 0..<3 where !learners.isEmpty:
            change = [.promote(workRandom.pick(learners).id)]
        case 3..<6 where known.count < 7:
            change = [.add(newMember(isLearner: workRandom.chance(700)))]
        case 6..<8 where voters.count > 3:
            change = [.remove(workRandom.pick(voters).id)]
        case 8..<10 where known.count < 6 && voters.count >= 3:
            // Several changes at once go through a joint configuration. Few members should be in both halves.
            let first = workRandom.below(voters.count)
            change = [
                .add(newMember(isLearner: false)), .add(newMember(isLearner: false)),
                .remove(voters[first].id), .remove(voters[(first + 1) % voters.count].id),
            ]
        case 6..<10 where !learners.isEmpty:
            change = [.remove(workRandom.pick(learners).id)]
        default: return
        }
        isChangingMembership = true
        trace.write(now, "operator: \(change)")
        issue(.change(change), client: nil, to: asked)
    }

    /// Each addition that fails leaves a process behind. Dozens of them would take most of a run's faults and time, so the older
    /// ones stay down until they are listed or the faults end.
    private func stopSpareMembers(listed: [Member]) {
        let ids = listed.map(\.id)
        let new = current.filter { $0.initialMembers.isEmpty && $0.mirror.lastIndex == 0 }
        hold(new.filter { !ids.contains($0.id) }.dropLast(Self.maxSpareMembers))
        release(new.filter { $0.isHeldDown && ids.contains($0.id) })
    }

    /// A new member. Its process starts at once and waits until it has been added.
    func newMember(isLearner: Bool) -> Member {
        let member = SimulatedMember(id: nextMember, initialMembers: [], isLearner: isLearner)
        nextMember = nextMember.advanced(by: 1)
        members.append(member)
        start(member)
        return Self.describe(member.id, isLearner: isLearner)
    }

    private func membershipChanged(_ operation: Operation, _ list: [Member]) {
        guard case .change(let changes) = operation.kind else { return }
        trace.write(now, "#\(operation.number) members are now \(list.map(\.id))")
        for change in changes {
            let isThere = list.contains { $0.id == change.memberID }
            if case .remove(let id) = change {
                checker.require(!isThere, "member \(id) was removed and is listed")
            } else {
                checker.require(isThere, "member \(change.memberID) was added or promoted and is not listed")
            }
        }
    }
}
