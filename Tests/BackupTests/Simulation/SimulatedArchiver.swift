import MoonraftBase
import MoonraftNode
import Synchronization

@testable import MoonraftBackup

/// What the simulated members can observe.
final class SimulatedWorld: Sendable {
    struct State {
        /// The true time, in seconds since 1970.
        var second: Int64
        var leader: MemberID = 1
        /// How many seconds each wrong clock is ahead.
        var clockErrors: [MemberID: Int64] = [:]
        /// This member has no connection to the other follower, so both may write.
        var isolated: MemberID?
        /// The last report of each running member.
        var reports: [MemberID: [String]] = [:]

        func wallSecond(of member: MemberID) -> Int64 { second + clockErrors[member, default: 0] }

        func peers(of member: MemberID) -> [MemberID] {
            reports.keys.sorted().filter { peer in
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

    private let id: MemberID
    private let world: SimulatedWorld
    private let context: ArchiveContext
    private let bases: BaseBackups
    private lazy var changes = ChangeShipper(
        context, wakeBases: {}, runInBackground: { [unowned self] in backgroundWork.append($0) })
    private var backgroundWork: [@Sendable () -> Void] = []
    /// The threads that wait for a call of the store.
    private var busy: Set<Thread> = []

    init(_ id: MemberID, _ options: BackupOptions, store: any ObjectStore, node: Node, world: SimulatedWorld) {
        self.id = id
        self.world = world
        let shared = SharedBackups()
        world.state.reports[id] = []
        shared.send { world.state.reports[id] = $0 }
        let clock = ArchiveClock(
            now: { Instant.distantPast + .seconds(world.state.second) },
            wallTime: { .seconds(world.state.wallSecond(of: id)) })
        context = ArchiveContext(options, store: store, node: node, shared: shared, clock: clock) {
            var view = BackupView(
                member: id, leader: world.state.leader, voters: SimulatedWorld.voters,
                reachable: Set(world.state.peers(of: id)), peerInfo: node.peerInfo, reported: shared.news,
                archived: shared.archived)
            view.writer = UInt32(id.rawValue)
            view.writers = Set(SimulatedWorld.voters.map { UInt32($0.rawValue) })
            view.firstTimelineID = 1
            return view
        }
        bases = BaseBackups(context)
    }

    var statistics: BackupStatistics { context.statistics.withLock { $0 } }

    func step(_ thread: Thread) {
        guard busy.insert(thread).inserted else { return }
        defer { busy.remove(thread) }
        let state = world.state
        for peer in state.peers(of: id) {
            context.shared.received(state.reports[peer] ?? [], from: peer, at: state.wallSecond(of: id))
        }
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
