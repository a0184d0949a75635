import FoundationEssentials
import MoonraftAPI
import MoonraftModuleKit
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import MoonraftWire
import Synchronization

/// The open streams of consoles. Any thread may join and leave; the ``ConsoleFeed`` sends the messages.
final class ConsoleViewers: Sendable {
    enum Topic { case statistics, activity }
    typealias ViewerID = UInt64

    private struct Viewer {
        let id: ViewerID
        let topic: Topic
        /// Called on the feed's thread.
        let deliver: @Sendable ([UInt8]) -> Void
        /// Whether it has not received anything yet.
        var isNew = true
    }

    private struct State {
        var viewers: [Viewer] = []
        var newestID: ViewerID = 0
    }

    private static let maxViewers = 200

    private let state = Mutex(State())
    private let wakeFeed: @Sendable () -> Void

    init(wakeFeed: @escaping @Sendable () -> Void) { self.wakeFeed = wakeFeed }

    /// - Returns: nil if there are too many viewers.
    func join(_ topic: Topic, _ deliver: @escaping @Sendable ([UInt8]) -> Void) -> ViewerID? {
        state.withLock { state in
            if state.viewers.count >= Self.maxViewers { return nil }
            wakeFeed()
            state.newestID += 1
            state.viewers.append(Viewer(id: state.newestID, topic: topic, deliver: deliver))
            return state.newestID
        }
    }

    func leave(_ id: ViewerID) { state.withLock { state in state.viewers.removeAll { $0.id == id } } }

    func isWatched(_ topic: Topic) -> Bool { state.withLock { $0.viewers.contains { $0.topic == topic } } }

    /// - Parameters:
    ///   - isNew: selects either the viewers that have received nothing yet, or the others.
    ///   - message: called only if there is such a viewer; nil if there is nothing to report.
    func deliver(_ topic: Topic, toNew isNew: Bool, _ message: () -> [UInt8]?) {
        let receivers = state.withLock { state -> [Viewer] in
            let found = state.viewers.indices.filter {
                state.viewers[$0].topic == topic && state.viewers[$0].isNew == isNew
            }
            for index in found { state.viewers[index].isNew = false }
            return found.map { state.viewers[$0] }
        }
        guard !receivers.isEmpty, let message = message() else { return }
        for receiver in receivers { receiver.deliver(message) }
    }
}

/// `Console.Viewer`: what the caller may see. The console then makes no call that is sure to be denied.
enum ConsoleViewer {
    static func serve(_ request: Request, _ message: UnsafeRawBufferPointer, _ status: MemberStatus) {
        request.admit(.consoleViewer, message) { request, _ in
            func ranges(_ access: Access) -> [Moonraftpb_ConsoleRange] {
                (request.user?.permissions.ranges(access) ?? [([0], [0])]).map { range in
                    .with {
                        $0.key = Data(range.key)
                        $0.rangeEnd = Data(range.rangeEnd)
                    }
                }
            }
            var response = Moonraftpb_ConsoleViewerResponse()
            response.readable = ranges(.read)
            response.readOnly = status.serving == .readOnly
            response.writable = response.readOnly ? [] : ranges(.write)
            let readable = response.readable.map { (key: Array($0.key), end: Array($0.rangeEnd)) }
            response.secretPrefixes = (request.path.gate?.secrets.prefixes ?? [])
                .filter { prefix in readable.contains { KeyMatch.touches($0.key, $0.end, prefix) } }.map { Data($0) }
            request.path.decide(for: request.call) {
                request.isFromAdministrator
            } then: { isAdministrator in
                response.administrator = isAdministrator
                request.respond(response.encoded)
            }
        }
    }
}
