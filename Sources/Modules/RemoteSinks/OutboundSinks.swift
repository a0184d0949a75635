import Glibc
import MoonraftBase
import MoonraftDNS
import MoonraftLogging
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftTLS
import MoonraftText
import MoonraftThreads
import NIOCore
import NIOPosix
import Synchronization

/// Opens the sinks of all plugins to other systems.
///
/// Lines are sent on a dedicated event loop. Their queues outlive the sinks, so a reload of the
/// plugins loses nothing.
package final class OutboundSinks: SinkProvider {
    /// A new kind of sink is a type that conforms to ``RemoteSinkKind``, and a line here.
    package static let kinds: [any SinkKind.Type] = [
        WebhookTarget.self,
        SyslogTarget.self,
    ]

    private struct Registry {
        var sinks: [SinkID: OutboundSink] = [:]
        /// A replay is moving records from or to these, so nobody else may open or close their files.
        var replaying: Set<SinkID> = []
        var nextOrphanSearch = Instant.now + OutboundSinks.orphanSearchInterval
    }

    /// The first search waits as long, because the plugins of the cluster are loaded after those of the member.
    static let orphanSearchInterval = Duration.seconds(5)

    let directory: String
    private let writeLog: @Sendable (PluginLogEntry) -> Void
    /// Started with the first sink that needs it.
    private let network = Mutex<(loop: any EventLoop, threads: HandshakeThreads)?>(nil)
    /// This lock is held while the disk is used, so event loops must not take it.
    private let registry = Mutex(Registry())
    private let knownOrphans = Mutex([SinkID]())
    /// One for each plugin, so its log lines name the plugin. The known addresses outlive a reload too.
    private let resolvers = Mutex([String: HostResolver]())

    package init(directory: String, log: @escaping @Sendable (PluginLogEntry) -> Void) {
        self.directory = directory
        writeLog = log
    }

    package func open(_ options: SinkOptions) throws(SinkError) -> (any PluginSink)? {
        guard let target = options.target.remote as? any RemoteSinkKind else { return nil }
        let network = network(for: options.owner)
        return try open(
            SinkRoute(
                options: options, delivery: target.delivery, receiver: target.receiver, maxLines: target.maxLines,
                loop: network.loop, makeTransport: try target.transports(on: network, format: options.batchFormat)))
    }

    private func network(for plugin: String) -> SinkNetwork {
        let (loop, threads) = network.withLock { network in
            let started =
                network ?? (MultiThreadedEventLoopGroup(numberOfThreads: 1).next(), HandshakeThreads(count: 1))
            network = started
            return started
        }
        return SinkNetwork(loop: loop, threads: threads, resolver: resolver(of: plugin))
    }

    private func resolver(of plugin: String) -> HostResolver {
        resolvers.withLock { resolvers in
            if let known = resolvers[plugin] { return known }
            let resolver = HostResolver { [writeLog] event in
                writeLog(
                    PluginLogEntry(
                        plugin: plugin, level: event.isFailure ? .warning : .info, message: event.description,
                        fields: []))
            }
            resolvers[plugin] = resolver
            return resolver
        }
    }

    func log(_ id: SinkID, _ level: PluginLogEntry.Level, _ message: String, _ fields: [(name: String, value: String)])
    {
        writeLog(
            PluginLogEntry(plugin: id.plugin, level: level, message: message, fields: [("sink", id.name)] + fields))
    }

    // MARK: - The sinks by name

    /// Continues the queues of a sink with this name, or opens them.
    func open(_ route: SinkRoute) throws(SinkError) -> RemoteSink {
        let sink = try registry.withLock { registry throws(SinkError) in
            let known = registry.sinks[route.id].flatMap { $0.canUse(route) ? $0 : nil }
            if known?.route == nil, registry.replaying.contains(route.id) {
                throw SinkError("a replay is moving the records of \(route.id)")
            }
            let sink = if let known { known } else { try makeSink(for: route, &registry) }
            try sink.start(route)
            registry.sinks[route.id] = sink
            return sink
        }
        return RemoteSink(sink.live, onClose: sink.close)
    }

    private func makeSink(for route: SinkRoute, _ registry: inout Registry) throws(SinkError) -> OutboundSink {
        let id = route.id
        let ofAnotherKind = registry.sinks.removeValue(forKey: id)
        ofAnotherKind?.stop()
        let outbox = "\(directory)/\(id.outboxPath)"
        if ofAnotherKind != nil || !route.delivery.isSpooled, SpoolBacklog.mayHaveLines(in: outbox) {
            // The new sink cannot send these lines. Under another name they are an orphan, which is reported.
            let orphan = RotatedFiles.unusedPath(for: outbox, now: timeSince1970().inSeconds)
            guard rename(outbox, orphan) == 0 else { throw SinkError("\(outbox): \(FileReading.reason(errno))") }
        }
        return try OutboundSink(for: route, in: directory) { [weak self] in self?.log(id, $0, $1, $2) }
    }

    /// Those that are open, or were closed a moment ago and still send.
    var activeSinks: [OutboundSink] { registry.withLock { $0.sinks.values.filter { $0.route != nil } } }

    func activeSink(_ id: SinkID) -> OutboundSink? { activeSinks.first { $0.id == id } }

    private static func retire(_ sink: OutboundSink, _ registry: inout Registry) {
        sink.stop()
        // An operator may now remove the outbox. Lines in memory stay for the next sink with this name.
        if !sink.live.delivery.isVolatile { registry.sinks[sink.id] = nil }
    }

    /// Reserves the files of both until ``endReplay(to:from:)``.
    func beginReplay(to id: SinkID, from orphan: SinkID?) throws(SinkError) -> OutboundSink {
        try registry.withLock { registry throws(SinkError) in
            guard let sink = registry.sinks[id], sink.closedAt == nil else { throw SinkError.notOpen(id) }
            let ids = [id, orphan ?? id]
            guard registry.replaying.isDisjoint(with: ids) else { throw SinkError("another replay is being queued") }
            if let orphan, let source = registry.sinks[orphan] {
                if source.closedAt == nil { throw SinkError("\(orphan) is open, and sends its records itself") }
                Self.retire(source, &registry)
            }
            registry.replaying.formUnion(ids)
            return sink
        }
    }

    func endReplay(to id: SinkID, from orphan: SinkID?) {
        registry.withLock { $0.replaying.subtract([id, orphan ?? id]) }
    }

    // MARK: - Orphans

    /// The outboxes with records that no sink sends, as of the last search. It does not wait for the disk.
    var orphans: [SinkID] { knownOrphans.withLock { $0 } }

    /// The directories in which the records of a sink wait, the inner one first.
    func spools(of id: SinkID) -> [String] { [id.replayPath, id.outboxPath].map { "\(directory)/\($0)" } }

    func findOrphans() -> [SinkID] {
        let active = Set(activeSinks.map(\.id))
        return SinkID.withOutbox(in: directory).sorted().filter {
            !active.contains($0) && spools(of: $0).contains(where: SpoolBacklog.mayHaveLines)
        }
    }

    /// Stops the sinks that were closed and not opened again, and reports new orphans. The plugin thread calls it.
    package func tick(now: Instant) {
        let isSearchDue = registry.withLock { registry in
            for sink in registry.sinks.values where sink.route != nil && !registry.replaying.contains(sink.id) {
                guard let closedAt = sink.closedAt, now >= closedAt + OutboundSink.lingerTime else { continue }
                Self.retire(sink, &registry)
                registry.nextOrphanSearch = now
            }
            guard now >= registry.nextOrphanSearch else { return false }
            registry.nextOrphanSearch = now + Self.orphanSearchInterval
            return true
        }
        guard isSearchDue else { return }
        let found = findOrphans()
        for id in found where !orphans.contains(id) {
            log(
                id, .warning, "an outbox has records that no sink sends",
                [
                    ("path", "\(directory)/\(id.outboxPath)"),
                    ("advice", "bind its plugin again, or run: moonctl sink replay SINK --from \(id)"),
                ])
        }
        knownOrphans.withLock { $0 = found }
    }
}

// What happens to the outboxes when the member stops.

/// How long a member that stops waits for its receivers.
enum SinkDrain: Sendable {
    /// The next start sends the rest, so the member waits only briefly, and only for receivers that work.
    case restart
    /// The member has left its cluster, and may never start again.
    case removal

    static let maxRestartWait = Duration.seconds(1)
    static let maxRemovalWait = Duration.seconds(120)
    /// Above the default timeout of a request.
    static let maxSilence = Duration.seconds(12)

    /// - Parameter silence: the time since a receiver last took a record.
    func continues(after elapsed: Duration, silence: Duration, areAllFailing: Bool) -> Bool {
        switch self {
        case .restart: elapsed < Self.maxRestartWait && !areAllFailing
        case .removal: elapsed < Self.maxRemovalWait && silence < Self.maxSilence
        }
    }
}

extension OutboundSinks {
    private static let drainStep = Duration.milliseconds(5)

    /// Sends what waits on disk, stops all sinks, and logs what is left.
    package func drain(isRemoved: Bool, pause: (Duration) -> Bool) {
        let drain: SinkDrain = isRemoved ? .removal : .restart
        let sinks = activeSinks
        if drain == .removal {
            // A service manager may kill the process before it can say what is left.
            for sink in sinks where !sink.backlogsOnDisk.isEmpty {
                log(
                    sink.id, .info, "delivering the outbox before this member leaves",
                    [("path", "\(directory)/\(sink.id.outboxPath)")])
            }
        }
        wait(for: sinks, drain, pause)
        for sink in sinks { sink.stop() }
        reportRemains(after: drain)
    }

    private func wait(for sinks: [OutboundSink], _ drain: SinkDrain, _ pause: (Duration) -> Bool) {
        let begin = Instant.now
        var progress = (waiting: UInt64.max, time: begin)
        repeat {
            let now = Instant.now
            let backlogs = sinks.flatMap(\.backlogsOnDisk)
            let waiting = backlogs.reduce(0) { $0 + $1.waiting }
            if waiting < progress.waiting { progress = (waiting, now) }
            let areAllFailing = backlogs.allSatisfy { $0.problem != nil }
            guard waiting > 0,
                drain.continues(after: now - begin, silence: now - progress.time, areAllFailing: areAllFailing)
            else { return }
        } while pause(Self.drainStep)
    }

    private static func handOverAdvice(_ id: SinkID, _ path: (SinkID) -> String) -> String {
        let copy = SinkID(plugin: id.plugin, name: "\(id.name)-copy")
        return
            "copy it to DATA/sinks/\(path(copy)) on another member, and run: moonctl sink replay \(id) --from \(copy)"
    }

    private func reportRemains(after drain: SinkDrain) {
        for id in findOrphans() {
            let records = spools(of: id).reduce(0) { $0 + ((try? SpoolBacklog.contents(of: $1).lines) ?? 0) }
            let condition = drain == .removal ? "" : "if this member will not start again, "
            log(
                id, drain == .removal ? .error : .warning, "undelivered records stay in the outbox",
                [
                    ("records", "\(records)"), ("path", "\(directory)/\(id.outboxPath)"),
                    ("advice", condition + Self.handOverAdvice(id, \.outboxPath)),
                ])
        }
        guard drain == .removal else { return }
        for id in Set(SinkID.withDeadLetters(in: directory)).sorted() {
            log(
                id, .warning, "dead letters stay on this member",
                [("path", "\(directory)/\(id.deadLetterPath)"), ("advice", Self.handOverAdvice(id, \.deadLetterPath))])
        }
    }
}

// What `moonctl sink` does on one member. These functions wait for the disk or for a receiver.

/// One sink on one member.
struct SinkStatus: Sendable {
    /// Whether it has left records, and no plugin has it open.
    var isOrphaned = false
    var isFailing = false
    var waiting: UInt64 = 0
    var waitingBytes = 0
    /// Seconds since 1970.
    var waitingSince: Double?
    var delivered: UInt64 = 0
    var deadLetters: UInt64 = 0
    var replaying: UInt64 = 0
    var lastFailure: SinkDelivery.Failure?
}

extension OutboundSinks {
    /// The sinks that send, and the orphaned ones.
    var ids: [SinkID] {
        Set(activeSinks.map(\.id) + findOrphans() + SinkID.withDeadLetters(in: directory)).sorted()
    }

    /// The address of the receiver without its secret parts; nil for an orphan.
    func receiver(of id: SinkID) -> String? { activeSink(id)?.route?.receiver }

    /// For reading.
    func deadLetters(of id: SinkID) -> DeadLetters {
        DeadLetters(directory: directory, path: id.deadLetterPath)
    }

    func status(of id: SinkID) throws(SinkError) -> SinkStatus {
        var status = SinkStatus()
        var failures: [SinkDelivery.Failure] = []
        if let sink = activeSink(id) {
            let state = sink.live.delivery.state
            status.isFailing = state.problem != nil
            status.waiting = state.waiting
            status.waitingBytes = state.waitingBytes
            status.waitingSince = sink.live.delivery.waitingSince
            status.delivered = sink.exporters.reduce(0) { $0 + $1.delivery.state.delivered }
            status.replaying = sink.replay?.delivery.state.waiting ?? 0
            failures = sink.exporters.compactMap(\.delivery.lastFailure)
        } else {
            status.isOrphaned = true
            for spool in spools(of: id) {
                let contents = try SpoolBacklog.contents(of: spool)
                status.waiting += contents.lines
                status.waitingBytes += contents.bytes
                status.waitingSince = status.waitingSince ?? contents.oldest
            }
        }
        let letters = deadLetters(of: id)
        status.deadLetters = try letters.count()
        if let letter = try letters.newest(1, maxBytes: .max).first, let time = Timestamp.parse(letter.time) {
            failures.append(SinkDelivery.Failure(reason: letter.reason, time: time))
        }
        status.lastFailure = failures.max { $0.time < $1.time }
        return status
    }

    /// Sends one record on a connection of its own, once.
    func test(_ id: SinkID, member: String, timeout: Duration) throws(SinkError) -> SinkTestResult {
        guard let route = activeSink(id)?.route else { throw .notOpen(id) }
        return route.test(member: member, timeout: timeout)
    }

    /// Queues the dead letters of a sink again, or else everything that an orphan has left. Returns the number of records.
    func replay(to id: SinkID, from orphan: SinkID?) throws(SinkError) -> UInt64 {
        let sink = try beginReplay(to: id, from: orphan)
        defer { endReplay(to: id, from: orphan) }
        let queue = try sink.openReplayQueue()
        var count: UInt64 = 0
        func keep(_ batch: ExportBatch) throws(SinkError) {
            try batch.bytes.withUnsafeBufferPointer { bytes throws(SinkError) in
                try queue.accept(UnsafeRawBufferPointer(bytes), count: batch.count)
            }
            count += UInt64(batch.count)
        }
        guard let orphan else {
            try sink.deadLetters.move(to: keep)
            return count
        }
        try deadLetters(of: orphan).move(to: keep)
        for spool in spools(of: orphan) { try SpoolBacklog.move(from: spool, to: keep) }
        return count
    }
}
