// Starts and stops a member's process.

import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage

extension Simulation {
    static let walDirectory = "/wal"
    /// Longer than any fault, so members that know more are always heard in time.
    static let joinWait = 40 * second

    /// Starts a member's process from the contents of its disk.
    func start(_ member: SimulatedMember) {
        guard member.fate == .alive, !member.isRunning, !member.isHeldDown else { return }
        member.run += 1
        let clock = hardware.clock(random: &hostRandom)
        let release = chooseRelease()
        // The node may also keep a file with damaged records, but that is the same as damage directly after the start.
        if !member.backend.state.damaged.isEmpty { member.loseDatabase() }
        let machine = StateMachine(
            store: MVCCStore(configuration: storeConfiguration),
            reader: BackendStateRecordReader(member.backend),
            configuration: .simulated(isPreviousRelease: release == .previous))
        do {
            let recovered = try Recovered(
                machine: machine, host: SimulatedRecoveryHost(member: member), disk: member.disk,
                options: recoveryOptions(member, release, clock))
            let process = MemberProcess(
                recovered, reader: BackendStateRecordReader(member.backend), clock: clock)
            guard process.replica.raft.id == member.id else {
                return checker.fail("machine \(member.address) runs with a copy of member \(process.replica.raft.id)")
            }
            checkRecovered(member, process)
            member.process = process
            if recovered.tornTail != nil { marks.add(.tornWriteCut) }
            trace.note(now, 1, member.id.rawValue, process.replica.lastIndex)
            trace.write(
                now,
                "m\(member.id) starts: applied \(machine.appliedIndex), log to "
                    + "\(process.replica.lastIndex), term \(process.replica.term), torn "
                    + "\(recovered.tornTail != nil), lost \(recovered.logLoss ?? "nothing")")
            takePlace(member, process)
        } catch {
            trace.write(now, "m\(member.id) cannot start: \(error)")
            if member.disk.hasFailed {
                stop(member, losesPower: false)
            } else if member.isDamaged, (ConfState(stored: machine.confState)?.voters.count ?? 0) <= 1 {
                giveUpDirectory(of: member)
            } else if mistake == .cloneVolume, member.isTampered {
                marks.add(.clonedDirectory)
                giveUpDirectory(of: member)
            } else {
                checker.fail("member \(member.id) cannot start: \(error)")
            }
        }
    }

    /// Connects a started process with its cluster, unless it no longer belongs there (Node/OpenedData.swift).
    private func takePlace(_ member: SimulatedMember, _ process: MemberProcess) {
        let replica = process.replica
        if replica.hasLeft { return evict(member, process, as: .removed) }
        if replica.machine.members.isEmpty {
            var peers = process.membership.load()?.members ?? []
            if peers.isEmpty { peers = pods.isEmpty ? lookup(for: member) : exchange(&member.joined, with: []) }
            if peers.isEmpty, !pods.isEmpty {
                marks.add(.stoppedBeforeJoining)
                return evict(member, process, as: .removed)
            }
            replica.join(peers)
            connect(member, process, to: peers)
        }
        askBeforeServing(member, process)
        scheduleTurn(member, process)
        schedule(.checkLinks(member.id, run: member.run), after: knobs.tick)
        connectOthers(to: member)
    }

    var walConfiguration: WALConfiguration { WALConfiguration(segmentBytes: knobs.segmentBytes) }

    /// A member as its settings describe it.
    func settings(of member: SimulatedMember) -> Member {
        Member(
            id: member.id, name: pod(of: member)?.entry.name ?? "m\(member.address)",
            peerURLs: [url(of: member.address)],
            clientURLs: ["http://c\(member.id.rawValue)"])
    }

    private var storeConfiguration: MVCCConfiguration {
        var configuration = MVCCConfiguration()
        // There are hundreds of small stores, so use small chunks.
        configuration.indexChunkBytes = 64 << 10
        configuration.recordChunkBytes = 1 << 10
        configuration.recentRecordBytes = hostRandom.chance(500) ? 4 << 10 : 0
        configuration.obsoleteRecords = 20
        return configuration
    }

    private func recoveryOptions(_ member: SimulatedMember, _ release: Release, _ clock: SimulatedClock)
        -> RecoveryOptions
    {
        var raft = RaftConfiguration(id: member.id)
        raft.electionTicks = knobs.electionTicks
        raft.heartbeatTicks = knobs.heartbeatTicks
        raft.preVote = knobs.preVote
        raft.maxEntriesBytesPerMessage = knobs.maxEntriesBytesPerMessage
        raft.maxInflightMessages = knobs.maxInflightMessages
        raft.maxCommittedBytesPerReady = knobs.maxCommittedBytesPerReady
        raft.maxRetainedEntries = knobs.catchUpEntries
        raft.maxCatchUpEntries = knobs.catchUpEntries * 2
        if hardware.volumes != nil { raft.maxRetainedBytes = FullDiskScenario.retainedSegments * knobs.segmentBytes }
        let wal = walConfiguration
        raft.maxEntryBytes = wal.maxEntryBytes
        var replica = ReplicaConfiguration(knobs)
        replica.wallClockOffset = .nanoseconds(clock.wallClock(at: now) - clock.uptime(at: now))
        replica.clusterVersion = "3.6.0"
        replica.activationTimeout = .seconds(3)
        replica.handOver.minWait = SimulatedRanking.minWait(in: self)
        replica.handOver.hurryFactor = 1
        replica.joinWait = .nanoseconds(Self.joinWait)
        if release == .held { replica.maxFeatureLevel = .oldest }
        replica.wantedMembers = pod(of: member)?.wanted
        var options = RecoveryOptions(
            beginning: member.initialMembers.isEmpty ? .join : .found(member.initialMembers),
            clusterID: member.clusterID,
            memberID: member.id, member: settings(of: member), walDirectory: Self.walDirectory, raft: raft,
            salt: hostRandom.next(),
            randomSeed: hostRandom.next(), run: hostRandom.next(), now: Instant(nanoseconds: clock.uptime(at: now)))
        options.wal = wal
        options.replica = replica
        return options
    }

    /// Checks that everything durable is there again, unless the log was damaged. The member must then know of its
    /// loss in every run, until it has an entry of a later term.
    private func checkRecovered(_ member: SimulatedMember, _ process: MemberProcess) {
        let old = member.mirror
        let raft = process.replica.raft
        var entries: [Entry] = []
        var index = raft.log.firstIndex
        while let entry = raft.log.entry(at: index) {
            entries.append(entry)
            index += 1
        }
        var new = LogMirror(
            snapshotIndex: raft.log.snapshotIndex, snapshotTerm: raft.log.snapshotTerm, entries: entries)
        new.durableTerm = process.wal.hardState.term
        new.durableVote = process.wal.hardState.vote
        if let loss = checker.loss(of: member.id, old: old, new: new) {
            checker.require(member.isDamaged, loss)
            member.logBeforeDamage = old
        }
        if let lost = member.logBeforeDamage, raft.log.lastTerm <= lost.durableTerm {
            checker.require(raft.isLogIncomplete, "member \(member.id) does not know that its log was damaged")
            checker.require(
                raft.term > lost.durableTerm,
                "member \(member.id) continues in term \(raft.term), in which it may have lost a vote")
        }
        member.mirror = new
    }

    /// Ends a member's process at once. With `losesPower`, data that was not synced may be lost at random.
    func stop(_ member: SimulatedMember, losesPower: Bool) {
        if let process = member.process {
            cutWrites(member, process)
            trace.write(now, "m\(member.id) ends, power \(losesPower ? "lost" : "kept")")
            if !losesPower { DeathNotices(simulation: self).spread(about: member) }
        }
        trace.note(now, 2, member.id.rawValue, losesPower ? 1 : 0)
        member.process = nil
        member.disk.crash(
            losesPower: losesPower, keepPerMille: knobs.keptSectorsPerMille, random: &hostRandom)
        abandonOperations(of: member.id)
        // Once there are no more faults, a process that ends by itself is restarted, as by an init system.
        if isQuiet, member.fate == .alive { schedule(.endFault(.restart(member.id)), after: second) }
    }

    /// Lets the process end in the middle of a log write or a commit.
    private func cutWrites(_ member: SimulatedMember, _ process: MemberProcess) {
        if process.logJobsUnderWay > 0, hostRandom.chance(500) {
            member.disk.fault = SimulatedDisk.Fault(
                after: hostRandom.within(0...4), code: SimulatedDisk.inputOutputError)
            do { try write(process.logQueue.prefix(process.logJobsUnderWay).map(\.job), process.wal) } catch {
                trace.write(now, "m\(member.id) is cut off in a write")
            }
        }
        if process.isBackendBusy, hostRandom.chance(500), case .commit(let pending)? = process.backendQueue.first {
            member.backend.state.apply(pending)
        } else if process.isBackendBusy, hostRandom.chance(500),
            case .install(let metadata)? = process.backendQueue.first,
            let file = member.snapshots.first(where: { $0.metadata == metadata })
        {
            member.backend.state = file.state
        }
    }
}

extension StateMachineConfiguration {
    fileprivate static func simulated(isPreviousRelease: Bool) -> StateMachineConfiguration {
        var configuration = StateMachineConfiguration()
        configuration.supportedFeatureLevel = isPreviousRelease ? .oldest : .next
        configuration.commandLevels = [.roleDelete: .next]
        // Short enough that leases of a few seconds get checkpoints.
        configuration.leaseCheckpointIntervalMilliseconds = 1_500
        configuration.leaseRevokeRetryMilliseconds = 1_000
        configuration.outstandingLeaseRevokes = 2
        return configuration
    }
}

extension ReplicaConfiguration {
    fileprivate init(_ knobs: Knobs) {
        self.init()
        tickInterval = .nanoseconds(knobs.tick)
        electionTicks = knobs.electionTicks
        offersCommits = knobs.offersCommits
        backendInterval = .nanoseconds(knobs.backendInterval)
        backendBatchRecords = knobs.backendBatchRecords
        requestTimeout = .nanoseconds(knobs.requestTimeout)
        compactionBatch = knobs.compactionBatch
        snapshotCount = knobs.snapshotCount
        catchUpEntries = UInt64(knobs.catchUpEntries)
        maxLogGrowthBytes = knobs.segmentBytes
        maxEntriesPerApplyBatch = knobs.maxEntriesPerApplyBatch
        if knobs.maxCommittedBytesPerReady == 500 { maxPendingDeleteBytes = 300 }
        historyComparisonInterval = knobs.historyComparison.map { .nanoseconds($0) }
    }
}
