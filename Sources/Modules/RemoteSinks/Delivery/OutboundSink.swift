import MoonraftBase
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftText
import MoonraftThreads
import NIOCore
import Synchronization

/// The queues of one sink to another system. They outlive a reload. Any thread but that of the exporters.
///
/// Replayed records have a queue of their own. In the live one they would delay new records, and fill the outbox on
/// which requests depend. That of a feed would also lose them at a crash or a change of the leader.
final class OutboundSink: Sendable {
    /// How long a closed sink continues to send what is on disk. The record of the reload itself is always there.
    static let lingerTime = Duration.seconds(5)
    /// No replay begins while more than this waits from earlier ones.
    static let maxReplayBytes = 1 << 30
    /// Replayed records that the receiver never takes must end somewhere, even if the sink never gives up. Seconds.
    private static let replayPatience = 600.0

    private struct State {
        /// Nil while nothing is sent.
        var route: SinkRoute?
        var closedAt: Instant?
        var replay: Exporter?
    }

    let id: SinkID
    let live: Exporter
    let deadLetters: DeadLetters
    private let kind: String?
    private let directory: String
    private let loop: any EventLoop
    private let log: Exporter.Log
    private let state = Mutex(State())

    init(for route: SinkRoute, in directory: String, log: @escaping Exporter.Log) throws(SinkError) {
        id = route.id
        kind = route.kind
        loop = route.loop
        self.directory = directory
        self.log = log
        deadLetters = DeadLetters(directory: directory, path: id.deadLetterPath)
        let delivery = SinkDelivery(name: id.name, isVolatile: !route.delivery.isSpooled)
        if !delivery.isVolatile { try AtomicFile.createDirectory(directory) }
        let backlog: any Backlog =
            delivery.isVolatile ? MemoryBacklog() : try Self.openSpool("\(directory)/\(route.id.outboxPath)", delivery)
        live = Exporter(backlog: backlog, delivery: delivery, deadLetters: deadLetters, on: loop, log: log)
    }

    /// Counts the lines of an earlier run in `delivery`.
    private static func openSpool(_ path: String, _ delivery: SinkDelivery) throws(SinkError) -> SpoolBacklog {
        let spool = try SpoolBacklog(directory: path, maxBytes: .max)
        let contents = try SpoolBacklog.contents(of: path)
        delivery.update(at: min(contents.oldest ?? .infinity, timeSince1970().inSeconds)) {
            $0.accepted = contents.lines
        }
        return spool
    }

    var route: SinkRoute? { state.withLock { $0.route } }
    var replay: Exporter? { state.withLock { $0.replay } }
    var exporters: [Exporter] { [live, replay].compactMap(\.self) }
    /// When its plugin has closed it; nil while it is open.
    var closedAt: Instant? { state.withLock { $0.closedAt } }

    var backlogsOnDisk: [SinkDelivery.State] {
        exporters.map(\.delivery).filter { !$0.isVolatile }.map(\.state).filter { $0.waiting > 0 }
    }

    /// Lines of another kind would mean nothing to the receiver. An outbox that has lost files begins anew.
    func canUse(_ route: SinkRoute) -> Bool {
        route.kind == kind && route.delivery.isSpooled != live.delivery.isVolatile && !live.hasLostFiles
    }

    /// Sends with these settings from now on, and continues an unfinished replay.
    func start(_ route: SinkRoute) throws(SinkError) {
        try state.withLock { state throws(SinkError) in
            if state.replay == nil, SpoolBacklog.mayHaveLines(in: "\(directory)/\(id.replayPath)") {
                state.replay = try makeReplayQueue()
            }
            state.route = route
            state.closedAt = nil
            (live.backlog as? SpoolBacklog)?.maxBytes = route.delivery.maxSpool
            live.start(route.makeTransport, most: route.maxLines, patience: route.delivery.patience)
            if let replay = state.replay { Self.start(replay: replay, route) }
        }
    }

    func openReplayQueue() throws(SinkError) -> Exporter {
        try state.withLock { state throws(SinkError) in
            guard let route = state.route, state.closedAt == nil else { throw SinkError.notOpen(id) }
            if let replay = state.replay {
                if replay.backlog.size > Self.maxReplayBytes {
                    throw SinkError("an earlier replay of \(id) still waits")
                }
                return replay
            }
            let replay = try makeReplayQueue()
            Self.start(replay: replay, route)
            state.replay = replay
            return replay
        }
    }

    private func makeReplayQueue() throws(SinkError) -> Exporter {
        let delivery = SinkDelivery(name: id.name, isVolatile: false)
        let spool = try Self.openSpool("\(directory)/\(id.replayPath)", delivery)
        return Exporter(backlog: spool, delivery: delivery, deadLetters: deadLetters, on: loop) { [log] in
            log($0, $1, $2 + [("queue", "replay")])
        }
    }

    private static func start(replay: Exporter, _ route: SinkRoute) {
        let patience = route.delivery.patience
        replay.start(route.makeTransport, most: route.maxLines, patience: patience > 0 ? patience : replayPatience)
    }

    /// The plugin has closed the sink. A feed stops at once, because another member may continue it.
    func close() {
        state.withLock { $0.closedAt = .now }
        if live.delivery.isVolatile { live.stop() }
    }

    /// Afterwards the exporters no longer touch their files, which say exactly what is left.
    func stop() {
        let exporters = exporters
        state.withLock { state in
            state.route = nil
            state.replay = nil
        }
        for exporter in exporters { exporter.stop() }
        try? loop.submit {}.wait()
        for exporter in exporters { exporter.backlog.save() }
    }
}

extension Exporter {
    var hasLostFiles: Bool { (backlog as? SpoolBacklog)?.hasLostFiles == true }
}

extension SinkError {
    static func notOpen(_ id: SinkID) -> SinkError { SinkError("no plugin has the sink \(id) open") }
}

/// A sink whose lines go to another system. Confined to the plugin thread, which it never blocks on the network.
final class RemoteSink: PluginSink {
    private static let keptBatch = 1 << 20
    private let exporter: Exporter
    private let onClose: () -> Void
    private let batch = TextBuffer(capacity: 16 << 10)
    private var count = 0

    init(_ exporter: Exporter, onClose: @escaping () -> Void = {}) {
        self.exporter = exporter
        self.onClose = onClose
    }

    var delivery: SinkDelivery? { exporter.delivery }
    var hasLostFiles: Bool { exporter.hasLostFiles }

    func write(_ line: UnsafeRawBufferPointer, now: Double) throws(SinkError) {
        batch.add(line)
        batch.add(byte: 0x0A)
        count += 1
    }

    func flush(now: Double) throws(SinkError) {
        guard count > 0 else { return }
        defer {
            batch.clear(keeping: Self.keptBatch)
            count = 0
        }
        try exporter.accept(batch.bytes(), count: count)
    }

    /// Lines that a crash would lose hold back the position of their feed instead (``SinkTicket``).
    func makeDurable() throws(SinkError) {}
    func tick(now: Double) throws(SinkError) {}
    func close() { onClose() }
}

/// Certificates for connections to the receiver. An empty path means that there is none.
struct SinkTLS: Sendable, Equatable {
    var authorities = ""
    var certificate = ""
    var key = ""
}

/// How lines are sent to another system, whatever the protocol.
struct DeliveryOptions: Sendable, Equatable {
    static let optionTypes =
        "timeout: number?, give_up: number?, max_bytes: integer?, ca: moonraft.file?, certificate: moonraft.file?, "
        + "key: moonraft.file?"

    /// The timeout in seconds for connecting, sending and the response.
    var timeout = 10.0
    /// Seconds after which undelivered lines become dead letters; 0: never.
    var patience = 0.0
    /// Whether lines wait in files instead of in memory. Events can be read from the store's history again, audit
    /// records cannot.
    var isSpooled = false
    /// Bytes that may wait in files.
    var maxSpool = 256 << 20
    var tls = SinkTLS()

    /// Takes an option that is not a kind's own.
    mutating func read(_ pair: LuaValue.Pair, _ context: any OptionContext) throws(HostError) {
        switch pair.key.string {
        case "timeout": timeout = try pair.seconds(in: 0.1...300)
        case "give_up": patience = try pair.seconds(in: 0...1e9)
        case "max_bytes": maxSpool = Int(try pair.integer(in: 1 << 20...1 << 40))
        case "ca": tls.authorities = try context.file(pair)
        case "certificate": tls.certificate = try context.file(pair)
        case "key": tls.key = try context.file(pair)
        default: throw HostError("unknown option \(pair.key.described)")
        }
    }

    /// Call it after the last option.
    mutating func finish(isSecure: Bool, _ context: any OptionContext) throws(HostError) {
        isSpooled = context.hooks.contains(.audit)
        guard isSecure || tls == SinkTLS() else { throw HostError("ca, certificate and key need a receiver with TLS") }
        guard tls.certificate.isEmpty == tls.key.isEmpty else { throw HostError("certificate and key belong together") }
    }
}
