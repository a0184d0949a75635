import DequeModule
import MoonraftPluginSinks
import MoonraftText
import Synchronization

/// Lines that wait for a receiver, in order. The plugin thread appends them, and the event loop takes them.
protocol Backlog: Sendable {
    /// Adds whole lines, each with its newline. When this returns, they are as durable as this backlog makes them.
    func append(_ lines: UnsafeRawBufferPointer, count: Int) throws(SinkError)
    /// The first lines, which stay until they are dropped: at most `count`, and `bytes` unless a single line is larger.
    ///
    /// - Parameter skipped: the bytes of whole lines that the caller has read already.
    func first(_ count: Int, bytes: Int, after skipped: Int) throws(SinkError) -> ExportBatch?
    /// Drops the first lines. Returns false if they are gone already.
    func drop(_ batch: ExportBatch) -> Bool
    /// Drops everything, and returns the number of dropped lines.
    func clear() -> Int
    /// The number of queued bytes.
    var size: Int { get }
    /// Above this size, lines are rejected.
    var maxBytes: Int { get }
    /// Whether new lines should wait.
    var isFull: Bool { get }
    /// Saves the receiver's position, so a restart continues there.
    func save()
}

extension Backlog {
    func first(_ count: Int, bytes: Int) throws(SinkError) -> ExportBatch? { try first(count, bytes: bytes, after: 0) }
}

/// Keeps lines in memory. Feeds read lost events from the store's history again.
final class MemoryBacklog: Backlog {
    private struct State {
        var chunks: Deque<[UInt8]> = []
        /// Bytes of the first chunk that were dropped.
        var offset = 0
        var size = 0
        var count = 0
        var epoch = 0
    }

    /// Above these limits, feeds wait.
    private static let manyBytes = 8 << 20
    private static let manyLines = 5_000
    /// Above this limit, lines are rejected. A plugin can write many lines about one event.
    let maxBytes = 64 << 20
    private let state = Mutex(State())

    var size: Int { state.withLock { $0.size } }
    var isFull: Bool { state.withLock { $0.size >= Self.manyBytes || $0.count >= Self.manyLines } }

    func append(_ lines: UnsafeRawBufferPointer, count: Int) throws(SinkError) {
        let isAccepted = state.withLock { state in
            guard state.size + lines.count <= maxBytes || state.size == 0 else { return false }
            state.chunks.append(Array(lines))
            state.size += lines.count
            state.count += count
            return true
        }
        guard isAccepted else { throw SinkError("too many lines wait for the receiver") }
    }

    func first(_ count: Int, bytes: Int, after skipped: Int) -> ExportBatch? {
        state.withLock { state in
            var batch = ExportBatch(epoch: state.epoch)
            var offset = state.offset + skipped
            for chunk in state.chunks {
                if offset >= chunk.count {
                    offset -= chunk.count
                    continue
                }
                let before = batch.bytes.count
                chunk.withUnsafeBytes { batch.add($0[offset...], count, bytes) }
                // A short line of a later chunk might still fit, but it must not overtake earlier lines.
                if batch.bytes.count - before < chunk.count - offset { break }
                offset = 0
            }
            return batch.count == 0 ? nil : batch
        }
    }

    func drop(_ batch: ExportBatch) -> Bool {
        state.withLock { state in
            guard batch.epoch == state.epoch else { return false }
            state.size -= batch.bytes.count
            state.count -= batch.count
            state.offset += batch.bytes.count
            while let first = state.chunks.first, state.offset >= first.count {
                state.offset -= state.chunks.removeFirst().count
            }
            return true
        }
    }

    func clear() -> Int {
        state.withLock { state in
            defer { state = State(epoch: state.epoch + 1) }
            return state.count
        }
    }

    func save() {}
}

extension ExportBatch {
    /// Adds whole lines up to the limits. A first line may be larger than `bytes`.
    mutating func add(_ lines: Slice<UnsafeRawBufferPointer>, _ count: Int, _ bytes: Int) {
        let lines = UnsafeRawBufferPointer(rebasing: lines)
        var end = 0
        while self.count < count, let line = lines.line(from: end) {
            if self.count > 0, self.bytes.count + end + line.count + 1 > bytes { break }
            end += line.count + 1
            self.count += 1
        }
        self.bytes.append(contentsOf: lines[..<end])
    }
}

/// Takes the place of changes that have become dead letters, so the receiver of a feed knows what it lacks.
///
/// It has the envelope of the change, but neither key nor value, since the receiver may reject those.
struct GapNotice {
    enum Reason: String { case rejected, undelivered }

    /// The header of a syslog message.
    private let header: [UInt8]
    private let cloudEvent: (source: String, time: String)?
    private let firstID: String?
    private var from: Int64
    private var to: Int64
    private let reason: String
    private var changes = 1

    /// Nil unless the line describes a change or a gap, as `sink:changes` does.
    init?(replacing line: [UInt8], _ reason: Reason) {
        header = Array(line.prefix { $0 != UInt8(ascii: "{") })
        guard let json = try? JSONValue.parse(Array(line[header.count...]), .lenient),
            let data = json["specversion"] == nil ? json : json["data"],
            let type = data["type"]?.string, ["put", "delete", "gap"].contains(type),
            let revision = data["revision"]?.integer
        else { return nil }
        cloudEvent = json["specversion"].map { _ in (json["source"]?.string ?? "", json["time"]?.string ?? "") }
        firstID = json["id"]?.string
        from = data["from"]?.integer ?? revision
        to = data["to"]?.integer ?? revision
        self.reason = (type == "gap" ? data["reason"]?.string : nil) ?? reason.rawValue
    }

    mutating func merge(_ next: GapNotice) {
        from = min(from, next.from)
        to = max(to, next.to)
        changes += next.changes
    }

    var line: [UInt8] {
        // Receivers drop ids that they know, and they may have a shorter gap.
        let id = firstID.map { changes == 1 ? "\($0).gap" : "\($0).gap-\(to)" }
        let out = TextBuffer()
        func add(_ name: StaticString, _ value: String) {
            out.add(name)
            out.add(json: value)
        }
        if let cloudEvent {
            add(#"{"specversion":"1.0","id":"#, id ?? "")
            add(#","source":"#, cloudEvent.source)
            add(#","type":"moonraft.gap","time":"#, cloudEvent.time)
            out.add(#","datacontenttype":"application/json","data":"#)
        }
        out.add(#"{"from":"#)
        out.add(decimal: from)
        if cloudEvent == nil, let id { add(#","id":"#, id) }
        add(#","reason":"#, reason)
        out.add(#","revision":"#)
        out.add(decimal: from)
        out.add(#","to":"#)
        out.add(decimal: to)
        out.add(#","type":"gap"}"#)
        if cloudEvent != nil { out.add("}") }
        return header + out.copy
    }
}
