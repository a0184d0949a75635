// Three members write one archive while a seed chooses the writes, the faults and the order of their steps
// (`ArchiveChecker` has the rules). They read the log of one real node, because all members apply the same entries.
//
// A failure prints its seed. `MOONRAFT_ARCHIVE_SEEDS=42 make check SUITE=ArchiveSimulationTests` repeats it, although
// the node commits its database by the real clock, so a seed can occasionally take another course.

import MoonraftBase
import MoonraftKVCodec
import MoonraftStateMachine
import MoonraftThreads

@testable import MoonraftArchive
@testable import MoonraftCryptography
@testable import MoonraftRaftCore

final class ArchiveSimulation {
    /// Each has faults of the store, crashes and changes of the leader.
    enum Scenario: CaseIterable { case rightClocks, wrongClocks, lostObjects }

    /// What has happened, for the report of a failure.
    private(set) var trace: [String] = []

    private let scenario: Scenario
    private let log: ArchivingMember
    private let world: SimulatedWorld
    private let store: FaultyStore
    private let usesBucket: Bool
    private var options = BackupOptions()
    /// This member has a stray file at every second start, on average.
    private var careless: MemberID?
    private var random: SeededGenerator
    private var checker: ArchiveChecker
    private var members: [MemberID: SimulatedArchiver] = [:]
    private var lastStamp: Int64
    private var allowsSlowCalls = true
    private var errorInSlowCall: (any Error)?

    init(_ scenario: Scenario, seed: UInt64) throws {
        self.scenario = scenario
        random = SeededGenerator(seed: seed)
        log = try ArchivingMember()
        lastStamp = log.second
        world = SimulatedWorld(second: log.second)
        store = FaultyStore(seed: random.next())
        usesBucket = seed.isMultiple(of: 2)
        let identities = Bool.random(using: &random) ? [AgeIdentity()] : []
        options.recipients = identities.map { AgeRecipient(of: $0) }
        options.intervalSeconds = 40
        options.keep = .random(in: 1...3, using: &random)
        options.retentionSeconds = Bool.random(using: &random) ? 100 : 0
        checker = ArchiveChecker(identities: identities, usesBucket: usesBucket, seed: random.next())
        careless = pick(SimulatedWorld.voters)
    }

    func run(rounds: Int) throws {
        // The simulation's thread waits while a worker calls the store.
        nonisolated(unsafe) let simulation = self
        store.beforeCall.set { _ in simulation.delayCall() }
        defer { store.beforeCall.set { _ in } }
        try startMembers()
        try write()
        for round in 1...rounds {
            if chance(oneIn: 3) { try disturb() }
            try advance()
            if let errorInSlowCall { throw errorInSlowCall }
            try check(restoring: round.isMultiple(of: 10))
        }
        try recover()
    }

    var objectNames: [String] { store.snapshot().objects.keys.sorted() }

    // MARK: Steps

    /// Some seconds pass, clients write, and most threads take a step.
    private func advance() throws {
        world.state.second += .random(in: 1...6, using: &random)
        for _ in 0..<Int.random(in: 0...2, using: &random) { try write() }
        for id in members.keys.sorted().shuffled(using: &random) {
            for thread in SimulatedArchiver.Thread.allCases where !chance(oneIn: 4) { members[id]?.step(thread) }
        }
    }

    private func delayCall() {
        guard allowsSlowCalls, chance(oneIn: 25) else { return }
        allowsSlowCalls = false
        defer { allowsSlowCalls = true }
        note("a call is slow")
        do { try advance() } catch { errorInSlowCall = error }
    }

    private func write() throws {
        var keys = checker.newest.keys
        let key = "key/\(Int.random(in: 0..<8, using: &random))"
        keys[key] = keys[key] != nil && chance(oneIn: 4) ? nil : "\(checker.newest.revision + 1)"
        var request = ByteWriter()
        request.string(1, key)
        if let value = keys[key] { request.string(2, value) }
        let revision = try apply(Command.encode(kind: keys[key] == nil ? .deleteRange : .put, body: request.bytes))
        checker.record(.init(revision: revision, second: world.state.second, keys: keys))
        if chance(oneIn: 20) { _ = try apply(Command.compact(revision: revision)) }
    }

    private func apply(_ command: [UInt8]) throws -> Int64 {
        let state = world.state
        var entry = command
        Command.stamp(&entry, second: state.wallSecond(of: state.leader), elapsed: state.second - lastStamp)
        lastStamp = state.second
        return try log.apply(entry)
    }

    // MARK: Faults

    private func disturb() throws {
        let id = pick(SimulatedWorld.voters)
        switch Int.random(in: 0..<20, using: &random) {
        case 0..<7:
            let fault = chance(oneIn: 3) ? nil : pick(FaultyStore.Fault.allCases)
            note("the store's fault is \(fault.map { "\($0)" } ?? "gone")")
            store.setFault(fault)
        case 7..<10:
            world.state.leader = pick(members.keys.sorted())
            note("m\(world.state.leader) leads")
        case 10..<14:
            if members.count < SimulatedWorld.voters.count { return try startMembers() }
            stop(id, isClean: chance(oneIn: 2))
        case 14:
            world.state.isolated = world.state.isolated == nil ? id : nil
            note(world.state.isolated == nil ? "all members are connected" : "m\(id) reaches only the leader")
        case 15:
            for id in members.keys.sorted() { stop(id, isClean: false) }
            try log.restart()
            try startMembers()
        case _ where scenario == .wrongClocks:
            let error: Int64 = pick([0, 0, -7_200, 3_600])
            note("the clock of m\(id) is \(error) s ahead")
            world.state.clockErrors[id] = error
        case _ where scenario == .lostObjects:
            guard let name = objectNames.randomElement(using: &random) else { return }
            note("\(name) is lost")
            store.lose(name)
        default: break
        }
    }

    private func stop(_ id: MemberID, isClean: Bool) {
        note("m\(id) \(isClean ? "stops" : "crashes")")
        if isClean { members[id]?.finish() }
        members[id] = nil
        world.state.running.remove(id)
        if world.state.leader == id, let next = members.keys.min() { world.state.leader = next }
    }

    private func startMembers() throws {
        for id in SimulatedWorld.voters where members[id] == nil {
            let isStray = id == careless && chance(oneIn: 2)
            let options = isStray ? strayOptions() : options
            note("m\(id) starts\(isStray ? " with a stray file" : "")")
            let archive: any ObjectStore = usesBucket ? try SimulatedBucket.store(for: store) : store
            members[id] = try SimulatedArchiver(id, options, store: archive, node: log.node, world: world) {
                [unowned self] in _ = try? apply($0)
            }
        }
    }

    /// They would delete backups early, or write ones that the checker cannot read, or that anybody can.
    private func strayOptions() -> BackupOptions {
        var stray = options
        switch Int.random(in: 0..<3, using: &random) {
        case 0: (stray.keep, stray.retentionSeconds) = (1, 1)
        case 1: stray.recipients = [AgeRecipient(of: AgeIdentity())]
        default: stray.recipients = []
        }
        return stray
    }

    // MARK: Checks

    private func check(restoring: Bool) throws {
        try checker.look(at: store.snapshot())
        if restoring { try checker.checkRevisions() }
        if restoring, scenario != .wrongClocks { try checker.checkTimes(mayBeAmbiguous: false) }
        if scenario != .lostObjects, options.retentionSeconds > 0 {
            try checker.checkRetention(since: world.state.second - options.retentionSeconds)
        }
        // A member learns of a loss only from its next list.
        if scenario == .lostObjects { return }
        for (id, member) in members where world.state.clockErrors[id] == nil {
            try checker.checkStatus(member.statistics, of: id)
        }
    }

    /// Ends all faults. The archive must then catch up, and all members must say so.
    private func recover() throws {
        note("all faults end")
        allowsSlowCalls = false
        store.setFault(nil)
        world.state.isolated = nil
        world.state.clockErrors = [:]
        if let id = careless.take(), let member = members[id], member.options != options { stop(id, isClean: true) }
        try startMembers()
        try write()
        for _ in 0..<24 {
            world.state.second += 10
            for id in SimulatedWorld.voters {
                for thread in SimulatedArchiver.Thread.allCases { members[id]?.step(thread) }
            }
        }
        try checker.look(at: store.snapshot())
        try checker.checkRevisions()
        try checker.checkTimes(mayBeAmbiguous: scenario == .wrongClocks)
        for (id, member) in members { try checker.checkRecovery(member.statistics, of: id) }
    }

    private func note(_ event: String) {
        trace.append("\(CompactTime.text(world.state.second)) r\(checker.newest.revision): \(event)")
    }

    private func chance(oneIn count: Int) -> Bool { Int.random(in: 0..<count, using: &random) == 0 }

    private func pick<Choice>(_ choices: [Choice]) -> Choice { choices[.random(in: choices.indices, using: &random)] }
}
