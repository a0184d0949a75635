// Collects what consoles show, once for all of them.

import MoonraftAPIOptions
import MoonraftBase
import MoonraftNode
import MoonraftPeering
import MoonraftPluginHost
import MoonraftRPC
import MoonraftThreads
import NIOCore
import Synchronization

/// Sends the state of this member to all open consoles. Its thread exists only while there are any.
final class ConsoleFeed: Sendable {

    enum Topic { case statistics, activity }
    typealias ViewerID = UInt64

    private struct Viewer {
        let id: ViewerID
        let topic: Topic
        /// Called on the thread of the feed.
        let deliver: @Sendable ([UInt8]) -> Void
        /// Whether it has not received anything yet.
        var isNew = true
    }

    private struct State {
        var viewers: [Viewer] = []
        var newestID: ViewerID = 0
        /// Nil while there are no viewers.
        var thread: OwnedThread?
        var isStopped = false
    }

    private static let maxViewers = 200
    private static let interval: Duration = .seconds(2)

    private let node: Node
    private let options: APIOptions
    private let policy: PolicyEngine?
    private let collector: MetricsCollector
    private let state = Mutex(State())
    private let wake = Mailbox<Void>(capacity: 1)

    init(
        node: Node, options: APIOptions, policy: PolicyEngine?, collector: MetricsCollector
    ) {
        self.node = node
        self.options = options
        self.policy = policy
        self.collector = collector
    }

    /// - Returns: nil if there are too many viewers.
    func join(_ topic: Topic, _ deliver: @escaping @Sendable ([UInt8]) -> Void) -> ViewerID? {
        let id = state.withLock { state -> ViewerID? in
            if state.isStopped || state.viewers.count >= Self.maxViewers { return nil }
            state.newestID += 1
            state.viewers.append(Viewer(id: state.newestID, topic: topic, deliver: deliver))
            if state.thread == nil { state.thread = OwnedThread(name: "console") { [self] in run() } }
            return state.newestID
        }
        _ = wake.offer(())
        return id
    }

    func leave(_ id: ViewerID) { state.withLock { state in state.viewers.removeAll { $0.id == id } } }

    /// Ends the thread. Call it before the event loops stop.
    func stop() {
        let thread = state.withLock { state -> OwnedThread? in
            state.isStopped = true
            state.viewers = []
            return state.thread
        }
        _ = wake.offer(())
        thread?.join()
    }

    // MARK: The thread

    private func run() {
        var statistics = ConsoleStatistics(node: node, options: options, peers: collector.peers)
        let activity = ConsoleActivity(policy: policy)
        var nextSample: Instant = .distantPast
        var woken: [Void] = []
        while true {
            let topics = state.withLock { Set($0.viewers.map(\.topic)) }
            // Do this before another thread can start, because both toggle the collection of decisions.
            if !topics.contains(.activity) { activity.end() }
            if topics.isEmpty && isOver() { return }
            let now = Instant.now
            if now >= nextSample {
                nextSample = now + Self.interval
                statistics.update(collector.sampleLoops { _ in }.map(\.statistics), now: now)
                deliver(.statistics, toNew: false) { statistics.latest }
                if topics.contains(.activity) {
                    activity.update()
                    deliver(.activity, toNew: false) { activity.changes }
                }
            }
            deliver(.statistics, toNew: true) { statistics.latest }
            deliver(.activity, toNew: true) {
                activity.begin()
                return activity.everything
            }
            wake.take(into: &woken, deadline: nextSample)
            woken.removeAll(keepingCapacity: true)
        }
    }

    /// Releases the thread if there are no viewers. The thread must then exit.
    private func isOver() -> Bool {
        state.withLock { state in
            guard state.viewers.isEmpty else { return false }
            // `stop` joins the thread itself.
            if !state.isStopped {
                state.thread?.detach()
                state.thread = nil
            }
            return true
        }
    }

    /// - Parameter message: nil if there is nothing to report.
    private func deliver(_ topic: Topic, toNew isNew: Bool, _ message: () -> [UInt8]?) {
        let receivers = state.withLock { state -> [Viewer] in
            let found = state.viewers.filter { $0.topic == topic && $0.isNew == isNew }
            if isNew {
                for index in state.viewers.indices where state.viewers[index].topic == topic {
                    state.viewers[index].isNew = false
                }
            }
            return found
        }
        if receivers.isEmpty { return }
        guard let message = message() else { return }
        for receiver in receivers { receiver.deliver(message) }
    }

}
