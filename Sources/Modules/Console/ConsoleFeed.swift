import MoonraftAPI
import MoonraftBase
import MoonraftModuleKit
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads
import MoonraftWire
import Synchronization

/// The thread that sends open consoles their messages.
final class ConsoleFeed: Sendable {
    private static let interval = Duration.seconds(2)

    let viewers: ConsoleViewers
    private let member: MemberHandle
    private let wakeUps = Mailbox<Void>(capacity: 1)
    private let isStopping = Atomic(false)
    private let thread = Mutex<OwnedThread?>(nil)

    init(_ member: MemberHandle) {
        self.member = member
        viewers = ConsoleViewers { [wakeUps] in _ = wakeUps.offer(()) }
    }

    func start() { thread.withLock { $0 = OwnedThread(name: "console") { [self] in run() } } }

    /// Lets the consoles see a new leader at once.
    func wake() { _ = wakeUps.offer(()) }

    func stop() {
        isStopping.store(true, ordering: .releasing)
        wake()
        thread.withLock { $0.take() }?.join()
    }

    private func run() {
        var statistics = StatisticsSampler(member.metrics)
        let activity = ConsoleActivity(policy: member.plugins)
        var sampledAt = Instant.distantPast
        while !isStopping.load(ordering: .acquiring) {
            let hasOtherLeader = statistics.message.leader != member.status.leader.rawValue
            let isDue = hasOtherLeader || Instant.now - sampledAt >= Self.interval
            if isDue {
                let loops = member.metrics.sampleLoops { _ in }
                sampledAt = .now
                statistics.update(loops.map(\.statistics), now: sampledAt)
                viewers.deliver(.statistics, toNew: false) { statistics.message.encoded }
            }
            viewers.deliver(.statistics, toNew: true) { statistics.message.encoded }
            // This comes last, because the disk of the audit records can delay it.
            send(activity, isDue: isDue)
            var taken: [Void] = []
            wakeUps.take(into: &taken, deadline: sampledAt + Self.interval)
        }
    }

    private func send(_ activity: ConsoleActivity, isDue: Bool) {
        guard viewers.isWatched(.activity) else { return activity.end() }
        if isDue {
            activity.update()
            viewers.deliver(.activity, toNew: false) { activity.changes }
        }
        viewers.deliver(.activity, toNew: true) {
            activity.begin()
            return activity.everything
        }
    }
}

// moonraftpb.Console: what the console shows beyond etcd's API.

/// One console call. Like every request, it is authorized by users and roles, then by the plugins.
final class ConsoleCall: CallHandler, ReviewedStream {
    private let path: RequestPath
    /// Nil while the console is switched off.
    private let viewers: ConsoleViewers?
    private let method: Method
    private var hasRequest = false
    private var isClosed = false
    private var viewer: ConsoleViewers.ViewerID?
    private var caller: Caller?

    init(_ path: RequestPath, _ viewers: ConsoleViewers?, _ method: Method) {
        self.path = path
        self.viewers = viewers
        self.method = method
    }

    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {
        guard !hasRequest else { return }
        hasRequest = true
        guard let viewers else { return call.finish(.consoleIsOff) }
        // Only administrators see what other clients do.
        let checks: [AdmissionCheck] = method == .consoleActivity ? .message + [.administrator] : .message
        path.admit(call, method, message, checks: checks) { [self] request, rejection, _ in
            if let rejection { return request.rejectStream(rejection) }
            request.trail?.completed(.ok)
            caller = request.caller
            path.accessReview?.add(self, call, admittedAs: caller)
            follow(viewers, call)
        }
    }

    private func follow(_ viewers: ConsoleViewers, _ call: ServerCall) {
        if isClosed { return }
        let back = LoopContinuation(on: call.loop) { [weak self] (message: [UInt8]) in self?.send(message, call) }
        let loop = path.context.loop
        viewer = viewers.join(method == .consoleActivity ? .activity : .statistics) { message in
            loop.eventLoop.execute { loop.batch { back.body(message) } }
        }
        if viewer == nil {
            call.finish(RPCStatus(.resourceExhausted, "moonraft: too many consoles are open"))
        }
    }

    private func send(_ message: [UInt8], _ call: ServerCall) {
        guard call.isOpen else { return }
        // Permissions may have changed since the call began.
        if path.access.isAuthEnabled {
            guard let caller, let user = path.access.user(caller) else { return call.finish(.invalidToken) }
            let denial = user.rejection(method, UnsafeRawBufferPointer(start: nil, count: 0))
            if let denial { return call.finish(denial) }
        }
        // A browser that does not read misses messages. The next one has the current state.
        if call.isWritable { call.send(message) }
    }

    func review(_ access: Result<CurrentAccess, RPCStatus>, _ call: ServerCall) {
        if case .success(let access) = access { access.update(&caller) }
        path.decide(for: call) { [self] in
            var status: RPCStatus?
            if let user = try? access.get().user {
                status = user.rejection(method, UnsafeRawBufferPointer(start: nil, count: 0))
            } else if !path.access.isAuthEnabled, method == .consoleActivity {
                status = path.administratorRejection(call, isOnlyAsking: true)
            }
            return status ?? access.rejection(of: PluginRequest(rpc: .status))
        } then: { status in
            if let status { call.finish(status) }
        }
    }

    func draining(_ call: ServerCall) { call.finish(.serverStopped) }

    func closed(_ call: ServerCall) {
        isClosed = true
        path.accessReview?.remove(call)
        if let viewer { viewers?.leave(viewer) }
        viewer = nil
    }
}
