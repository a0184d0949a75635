// Encodes watch responses. Each watcher gets its own head; watchers that want the same events share their encoding.

import MoonraftKVCodec
import MoonraftMVCC

/// The header of a response (field 1), encoded once per batch. Each watcher's id is appended to it.
struct BatchHead {
    private var bytes: [UInt8]
    private let headerCount: Int
    /// Room for the longest watch id and the fragment flag, with their tags.
    private static let suffixBytes = 11 + 2

    init(_ context: LoopContext, revision: Int64) {
        var writer = ByteWriter(capacity: ResponseHeader.maximumSize + Self.suffixBytes)
        context.header.append(to: &writer, revision: revision, term: context.term)
        headerCount = writer.count
        writer.bytes.append(contentsOf: repeatElement(0, count: Self.suffixBytes))
        bytes = writer.bytes
    }

    /// Calls `body` with the encoded header, the watch id and, if set, the fragment flag.
    mutating func with(watchID: Int64, fragment: Bool = false, _ body: (UnsafeRawBufferPointer) -> Void) {
        bytes.withUnsafeMutableBytes { [headerCount] all in
            guard let start = all.baseAddress else { return }
            var cursor = RawCursor(start + headerCount)
            cursor.int64(2, watchID)
            cursor.int64(7, fragment ? 1 : 0)
            body(UnsafeRawBufferPointer(start: start, count: cursor.pointer - start))
        }
    }
}

/// The encoded events of one batch for a group of watchers.
final class EventPayload {
    let shared: [UInt8]
    /// The end offset of each event in `shared`, ascending. Large responses are split there.
    let ends: [Int]
    var eventCount: Int { ends.count }

    init(shared: [UInt8], ends: [Int]) {
        self.shared = shared
        self.ends = ends
    }
}

/// The encodings of one batch for one group. Each is made on first use.
struct EventEncodings {
    private var made: [EventPayload?] = []
    private var isMade: UInt8 = 0

    /// Returns nil if the variant wants none of the events.
    mutating func payload(
        _ variant: EventVariant, batch: EventBatch, events: [Int], context: LoopContext
    ) -> EventPayload? {
        if made.isEmpty { made = Array(repeating: nil, count: 8) }
        let number = variant.number
        if isMade & (1 << UInt8(number)) == 0 {
            isMade |= 1 << UInt8(number)
            made[number] = Self.encode(variant, batch, events, context)
        }
        return made[number]
    }

    private static func encode(
        _ variant: EventVariant, _ batch: EventBatch, _ events: [Int], _ context: LoopContext
    ) -> EventPayload? {
        if !variant.withPrevious, events.count == batch.events.count, batch.events.allSatisfy(variant.wants) {
            return EventPayload(shared: batch.bytes, ends: batch.events.map(\.field.upperBound))
        }
        var writer = ByteWriter(capacity: batch.bytes.count + 16)
        var ends: [Int] = []
        for position in events {
            let event = batch.events[position]
            guard variant.wants(event) else { continue }
            let previous =
                variant.withPrevious
                ? context.node.store.previousRecord(
                    of: event, at: batch.revision, reader: context.reader) : nil
            if let previous {
                writer.nested(11) { inner in
                    inner.int64(1, event.isDelete ? 1 : 0)
                    batch.with(event.record) { inner.message(2, $0) }
                    inner.message(3, previous)
                }
            } else {
                batch.with(event.field) { writer.raw($0) }
            }
            ends.append(writer.count)
        }
        if ends.isEmpty { return nil }
        return EventPayload(shared: writer.bytes, ends: ends)
    }
}
