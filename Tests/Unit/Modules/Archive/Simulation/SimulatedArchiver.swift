import MoonraftBase
import MoonraftNode
import MoonraftStateMachine
import Synchronization

@testable import MoonraftArchive

/// What the simulated members can observe.
final class SimulatedWorld: Sendable {
    struct State {
        /// The true time, in seconds since 1970.
        var second: Int64
        var leader: MemberID = 1
        /// How many seconds each wrong clock is ahead.
        var clockErrors: [MemberID: Int64] = [:]
        /// This member has no connection to the other follower.
        var isolated: MemberID?
        var running: Set<MemberID> = []

        func wallSecond(of member: MemberID) -> Int64 { second + clockErrors[member, default: 0] }

        func peers(of member: MemberID) -> [MemberID] {
            running.sorted().filter { peer in
                peer != member && ([peer, member].contains(leader) || (peer != isolated && member != isolated))
            }
        }
    }

    static let voters: [MemberID] = [1, 2, 3]

    private let current: Mutex<State>

    init(second: Int64) { current = Mutex(State(second: second)) }

    /// Only one thread of the simulation runs at a time, so no update is lost.
    var state: State {
        get { current.withLock { $0 } }
        set { current.withLock { $0 = newValue } }
    }
}

/// One run of a member's `Archiver`. The simulation takes the place of its threads.
final class SimulatedArchiver {
    enum Thread: CaseIterable { case changes, bases, merges }

    private let propose: ([UInt8]) -> Void
    private let context: ArchiveContext
    private let bases: BaseBackups
    private lazy var changes = ChangeShipper(
        context, wakeBases: {}, swap: { [propose] in propose(Command.record(replacing: $0, with: $1)) },
        runInBackground: { [unowned self] in backgroundWork.append($0) })
    private var backgroundWork: [@Sendable () -> Void] = []
    /// The threads that wait for a call of the store.
    private var busy: Set<Thread> = []

    init(
        _ id: MemberID, _ options: BackupOptions, store: any ObjectStore, node: Node, world: SimulatedWorld,
        propose: @escaping ([UInt8]) -> Void
    ) {
        self.propose = propose
        world.state.running.insert(id)
        let clock = ArchiveClock(
            now: { Instant.distantPast + .seconds(world.state.second) },
            wallTime: { .seconds(world.state.wallSecond(of: id)) })
        context = ArchiveContext(options, store: store, member: ArchivedMember(node), clock: clock) {
            var view = BackupView(
                member: id, leader: world.state.leader, voters: SimulatedWorld.voters,
                reachable: Set(world.state.peers(of: id)), peerInfo: node.peerInfo)
            view.writer = UInt32(id.rawValue)
            view.writers = Set(SimulatedWorld.voters.map { UInt32($0.rawValue) })
            view.firstTimelineID = 1
            return view
        }
        bases = BaseBackups(context)
    }

    var options: BackupOptions { context.options }

    var statistics: BackupStatistics { context.statistics.withLock { $0 } }

    func step(_ thread: Thread) {
        guard busy.insert(thread).inserted else { return }
        defer { busy.remove(thread) }
        switch thread {
        case .changes: _ = changes.step()
        case .bases: _ = bases.step()
        case .merges: for work in exchange(&backgroundWork, with: []) { work() }
        }
    }

    /// The last step before a clean stop.
    func finish() {
        busy.insert(.changes)
        changes.finish()
    }
}
