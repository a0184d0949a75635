// Turns applied entries into log events for the operator.

import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    func name(_ id: NodeID) -> MemberName {
        MemberName(id: id, name: machine.member(id)?.name ?? "")
    }

    /// Reports what an entry changed, if such changes are rare enough for the log.
    func tell(_ effect: ApplyEffect, of entry: Entry, by waiter: (any ReplyWaiter)?, _ now: UInt64) {
        switch effect {
        case .none, .leaseGranted, .leaseRevoked, .leasesCheckpointed, .clusterVersionChanged,
            .membershipChanged, .authenticated, .pluginsStored, .imported,
            .usersImported, .importEnded:
            break
        case .pluginsProposed(let activation):
            effects.facts.append(.pluginsProposed(set: activation.set, by: asker(of: entry, waiter)))
        case .pluginsDecided(let activation):
            effects.facts.append(.pluginsDecided(activation, name(activation.member)))
        case .authChanged(let change): effects.facts.append(.usersChanged(change, by: asker(of: entry, waiter)))
        case .compactionStarted(let revision, _):
            let by = asker(of: entry, waiter)
            guard var earlier = backend.compaction else {
                backend.compaction = CompactionUnderWay(revision: revision, by: by, since: now)
                return
            }
            earlier.revision = revision
            earlier.by = by
            earlier.requests += 1
            earlier.isCommitting = false
            backend.compaction = earlier
        case .alarmChanged(let member, let type, let isRaised):
            let by = asker(of: entry, waiter)
            guard isRaised else {
                effects.facts.append(.alarmCleared(type, name(member), by: by))
                return
            }
            // A member only knows the size of its own backend.
            let quota = member == raft.id && type == .noSpace ? machine.configuration.effectiveQuotaBytes : nil
            let bytes = machine.storageBytes &+ Int64(backend.pendingBytes)
            effects.facts.append(
                .alarmRaised(
                    type, name(member), by: by, use: quota.map { StorageUse(bytes: bytes, quota: $0) }))
        case .memberUpdated(let id):
            guard let member = machine.member(id) else { return }
            let position = toldMembers.firstIndex { $0.id == id }
            let was = position.map { toldMembers[$0] }
            if let position { toldMembers[position] = member } else { toldMembers.append(member) }
            // The first publication of a new member is not a change.
            guard let was, was != member, !was.clientURLs.isEmpty || was.peerURLs != member.peerURLs
            else { return }
            effects.facts.append(.memberUpdated(member, was: was, by: asker(of: entry, waiter)))
        }
    }

    /// Reports a membership change that has taken effect.
    func tell(_ changes: [MembershipChange], by waiter: (any ReplyWaiter)?) {
        let by = waiter?.asker.map(Asker.client) ?? .remoteClient
        for change in changes {
            let id = change.memberID
            let known =
                machine.member(id) ?? toldMembers.first { $0.id == id }
                ?? Member(id: id, name: "", peerURLs: [], clientURLs: [])
            switch change {
            case .add: effects.facts.append(.memberAdded(known, by: by))
            case .promote: effects.facts.append(.memberPromoted(known, by: by))
            case .remove: effects.facts.append(.memberRemoved(known, by: by))
            }
        }
        toldMembers = machine.members
    }

    /// Reports a compaction whose records are all deleted.
    func tellCompacted(_ now: UInt64) {
        guard let done = backend.compaction else { return }
        backend.compaction = nil
        effects.facts.append(
            .compacted(
                revision: done.revision, records: done.records, requests: done.requests,
                took: now &- min(now, done.since), by: done.by))
    }

    /// Reports a slow proposal to its waiter.
    func tellSlow(_ queued: QueuedProposal, until: UInt64) {
        queued.proposal.waiter?.isLate(
            SlowProposal(
                entry: queued.proposal.entry, since: queued.since, until: max(until, queued.since),
                lackedLeader: raft.leader == nil || waiting.leaderLostAt > queued.since))
    }

    private func asker(of entry: Entry, _ waiter: (any ReplyWaiter)?) -> Asker {
        // The third byte of a command names its origin (StateMachine/Command.swift).
        switch entry.data.count > 2 ? Command.Origin(rawValue: entry.data[2]) : nil {
        case .core?: .automatic
        case .plugin?: .plugin
        case .client?, nil: waiter?.asker.map(Asker.client) ?? .remoteClient
        }
    }
}
