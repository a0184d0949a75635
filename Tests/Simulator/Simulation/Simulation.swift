// One run: a cluster of real replicas, with time, network and disks simulated from a seed.
//
// All events happen on one thread, one after the other, and every choice comes from the seed. The same seed
// therefore gives the same run in every process. Files: Host (a member's process), Workload (clients), Faults, Pods
// (managed membership), Mistakes (of the operator), Rules (what holds after them), Liveness (progress with a
// bare majority), Run (the phases and the result).

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

/// The events of the simulation.
enum SimulationEvent {
    /// A member's replica handles its mailbox.
    case turn(MemberID, run: Int)
    /// The time at which a replica asked to be woken.
    case wake(MemberID, run: Int)
    /// `run` identifies the sender's process.
    case deliver(PeerMessage, run: Int)
    /// A process tries to connect to another member.
    case dial(from: MemberID, run: Int, to: MemberID)
    /// A process looks after its connections.
    case checkLinks(MemberID, run: Int)
    case deathNotice(about: MemberID, to: MemberID)
    /// A process may ask the peers that its settings name.
    case survey(MemberID, run: Int)
    case logDone(MemberID, run: Int)
    case backendDone(MemberID, run: Int)
    case snapshotArrives(SnapshotTransfer)
    case snapshotEnds(SnapshotTransfer, succeeded: Bool)
    /// A client makes its next request.
    case client(Int)
    case clientTimeout(UInt64)
    case operatorTurn
    /// With managed membership: a pod reads its configuration, or asks to join.
    case podTurn(SimulatedPod)
    case joinRequest(JoinRequest, to: MemberID)
    case resize
    case administratorTurn
    /// The operator pushes or activates plugins.
    case pluginTurn
    /// The members vote on an activation of plugins.
    case voteTurn
    /// Members run scripts that write.
    case scriptTurn
    case fault
    case endFault(FaultEnd)
    case compareStates
}

/// A snapshot transfer in progress.
struct SnapshotTransfer {
    var from: MemberID
    var fromRun: Int
    var to: MemberID
    var message: Message
    var file: SimulatedSnapshot
}

/// A simulated cluster with faults.
package final class Simulation {
    /// About twenty times what a long run needs. Ends runs in which time no longer advances.
    private static let maxEvents = 20_000_000

    let seed: UInt64
    let knobs: Knobs
    var hardware: Hardware
    /// Nil if the operator makes no mistake.
    let mistake: Mistake?
    /// Holds the failure of the run.
    let checker = Checker()
    /// The checker, as long as there must be a single lineage.
    var strict: Checker?
    var ledger = Ledger()
    var marks = MarkCounts()
    var trace: Trace

    var now: Nanoseconds = 0
    var queue = EventQueue<SimulationEvent>()
    var network: SimulatedNetwork
    /// In the order in which they were created.
    var members: [SimulatedMember] = []
    /// Empty unless this run has managed membership.
    var pods: [SimulatedPod] = []
    /// The size that the configuration of every pod will have.
    var wantedSize = 3

    var hostRandom: SimulationRandom
    var workRandom: SimulationRandom
    var faultRandom: SimulationRandom
    var authRandom: SimulationRandom
    var pluginRandom: SimulationRandom
    var scriptRandom: SimulationRandom
    /// Whether there are users and roles in this run.
    let usesUsers: Bool
    /// Whether the cluster has plugins in this run.
    let usesPlugins: Bool
    /// Whether some commands have preconditions.
    var usesPreconditions: Bool { mistake == nil && seed % 4 == 3 }
    /// Whether scripts add writes, and timers run.
    var usesScripts: Bool { mistake == nil && seed % 4 == 2 }
    /// How many changes of users and roles the administrator has asked for.
    var changesMade = 0

    // Workload.
    var active: [UInt64: Operation] = [:]
    let inbox = ResponseInbox()
    var nextOperation: UInt64 = 1
    var issued = 0
    var nextLease: Int64 = 1
    var liveLeases: [Int64] = []
    var nextMember: MemberID = 1
    var nextHandshake: UInt64 = 1
    /// Whether the operator has requested a membership change that is not complete.
    var isChangingMembership = false

    // Faults.
    var isQuiet = false
    var breaksTransfers = false
    /// Whether every snapshot transfer fails.
    var holdsTransfers = false
    var faults: [FaultKind: Int] = [:]
    var eventsHandled = 0
    var snapshotsInstalled = 0
    var repairs = 0

    init(seed: UInt64, operations: Int, isTraced: Bool) {
        self.seed = seed
        var random = SimulationRandom(seed: seed)
        mistake = Mistake(seed: seed)
        strict = checker
        var knobs = Knobs(random: &random, operations: operations)
        knobs.isManaged = seed % 7 == 6
        knobs.offersCommits = seed % 5 != 4
        mistake?.adapt(&knobs, random: &random)
        hardware = Hardware(random: &random, isScripted: mistake != nil)
        hardware.adapt(&knobs)
        if hardware.slowDisks == .none { hardware.volumes = SimulatedVolumes(seed: seed) }
        checker.maxDriftPerMille = hardware.maxDriftPerMille
        self.knobs = knobs
        network = SimulatedNetwork(knobs: knobs, random: random.fork())
        hostRandom = random.fork()
        workRandom = random.fork()
        faultRandom = random.fork()
        authRandom = random.fork()
        pluginRandom = random.fork()
        scriptRandom = random.fork()
        usesUsers = authRandom.chance(mistake == nil ? 500 : 0)
        usesPlugins = pluginRandom.chance(mistake == nil ? 500 : 0)
        trace = Trace(isOn: isTraced)
        trace.write(0, "seed \(seed): \(conditions)")
        let size = mistake == .rollBackBeforeGrowth ? 1 : knobs.initialMembers
        if mistake != nil { wantedSize = size }
        if knobs.isManaged {
            pods = (0..<SimulatedPod.count).map { SimulatedPod(index: $0, size: wantedSize) }
            return
        }
        let ids = (1...MemberID(UInt64(size))).map { $0 }
        let initialMembers = ids.map { Self.describe($0) }
        members = ids.map { SimulatedMember(id: $0, initialMembers: initialMembers) }
        nextMember = MemberID(UInt64(size + 1))
    }

    /// One line for the trace and for a failing seed.
    var conditions: String { (mistake.map { "mistake=\($0) " } ?? "") + "\(knobs.summary) \(hardware.summary)" }

    /// The true time of day, in microseconds since 1970.
    var wallClockMicroseconds: UInt64 { (SimulatedClock.startOfRun + now) / microsecond }

    func url(of address: Address) -> String { pods.isEmpty ? "http://m\(address)" : "http://p\(address - 1)" }

    static func describe(_ id: MemberID, isLearner: Bool = false) -> Member {
        Member(
            id: id, name: "", peerURLs: ["http://m\(id.rawValue)"], clientURLs: [], isLearner: isLearner)
    }

    func member(_ id: MemberID) -> SimulatedMember? { members.first { $0.id == id } }

    /// The member's process, if `run` is still running.
    func process(_ id: MemberID, _ run: Int) -> (SimulatedMember, MemberProcess)? {
        guard let member = member(id), member.run == run, let process = member.process else { return nil }
        return (member, process)
    }

    func schedule(_ event: SimulationEvent, after delay: Nanoseconds) {
        queue.schedule(event, at: now + delay)
    }

    /// Handles the next event. Returns false when there is none or the run has failed.
    func step() -> Bool {
        guard checker.failure == nil, let (time, event) = queue.next() else { return false }
        now = time
        checker.now = time
        eventsHandled += 1
        if eventsHandled > Self.maxEvents { checker.fail("no end after \(eventsHandled) events") }
        handle(event)
        return checker.failure == nil
    }

    private func handle(_ event: SimulationEvent) {
        switch event {
        case .turn(let id, let run): turn(id, run)
        case .wake(let id, let run): wake(id, run)
        case .deliver(let message, let run): deliver(message, run)
        case .dial(let from, let run, let to): dial(from: from, run: run, to: to)
        case .deathNotice(let peer, let id): DeathNotices(simulation: self).deliver(about: peer, to: id)
        case .checkLinks(let id, let run): checkLinks(id, run)
        case .survey(let id, let run): repeatSurvey(id, run)
        case .logDone(let id, let run): logDone(id, run)
        case .backendDone(let id, let run): backendDone(id, run)
        case .snapshotArrives(let transfer): snapshotArrives(transfer)
        case .snapshotEnds(let transfer, let succeeded): snapshotEnds(transfer, succeeded)
        case .client(let client): clientTurn(client)
        case .clientTimeout(let number): clientTimeout(number)
        case .operatorTurn: operatorTurn()
        case .podTurn(let pod): podTurn(pod)
        case .joinRequest(let request, let id): if let member = member(id) { post(.joinRequest(request), to: member) }
        case .resize: resizeOrLoseVolume()
        case .administratorTurn: administratorTurn()
        case .pluginTurn: pluginTurn()
        case .voteTurn: voteTurn()
        case .scriptTurn: scriptTurn()
        case .fault: nextFault()
        case .endFault(let end): endFault(end)
        case .compareStates: compareStates()
        }
    }

    /// Hashes every member's state. States at the same index must have the same hash.
    func compareStates() {
        for member in members { takeStateHash(member) }
        schedule(.compareStates, after: 700 * millisecond)
    }

    func takeStateHash(_ member: SimulatedMember) {
        guard let strict, let process = member.process, !member.backend.state.needsRepair, !process.replica.isRepairing
        else {
            return
        }
        // During an installation, the backend can already be the snapshot while the rest of the state is not.
        guard process.replica.raft.snapshotBeingInstalled == nil else { return }
        let machine = process.replica.machine
        strict.stateHash(machine.stateHash(), at: machine.appliedIndex, of: member.id)
    }
}

/// Prints events if requested, and always computes a hash of them.
struct Trace {
    let isOn: Bool
    private(set) var digest: UInt64 = 0xCBF2_9CE4_8422_2325

    init(isOn: Bool) { self.isOn = isOn }

    /// Prints a line.
    mutating func write(_ time: Nanoseconds, _ line: @autoclosure () -> String) {
        guard isOn else { return }
        print("\(time / 1_000) \(line())")
    }

    /// Adds an event to the hash, even if nothing is printed.
    mutating func note(_ time: Nanoseconds, _ numbers: UInt64...) {
        digest = (digest ^ time) &* 0x100_0000_01B3
        for number in numbers { digest = (digest ^ number) &* 0x100_0000_01B3 }
        digest ^= digest >> 31
    }
}
