/// The open streams of a connection, by id.
///
/// A client's ids ascend, so the table is a sorted array and needs no hash function, for which a peer could choose
/// colliding ids. A removed stream leaves a gap. The gaps are closed when they outnumber the streams.
struct StreamTable<Stream: AnyObject>: ~Copyable {
    private struct Slot {
        let id: Int32
        /// Owns one reference; nil for a gap.
        var stream: Unmanaged<Stream>?
    }

    /// Gaps that are always tolerated, so a few streams are not moved at each removal.
    private static var toleratedGaps: Int { 32 }

    private var slots: [Slot] = []
    private(set) var count = 0

    deinit { for slot in slots { slot.stream?.release() } }

    /// - Parameter id: above all ids that were added before.
    @inline(__always)
    mutating func add(_ stream: Stream, id: Int32) {
        slots.append(Slot(id: id, stream: .passRetained(stream)))
        count += 1
    }

    @inline(__always)
    subscript(id: Int32) -> Stream? { position(of: id).flatMap { slots[$0].stream?.takeUnretainedValue() } }

    /// Removes a stream, and passes the table's reference on to the caller.
    @inline(__always)
    mutating func remove(_ id: Int32) -> Unmanaged<Stream>? {
        guard let position = position(of: id), let stream = slots[position].stream else { return nil }
        slots[position].stream = nil
        count -= 1
        if slots.count > 2 * count + Self.toleratedGaps { closeGaps() }
        return stream
    }

    var ids: [Int32] { slots.compactMap { $0.stream == nil ? nil : $0.id } }

    var all: [Stream] { slots.compactMap { $0.stream?.takeUnretainedValue() } }

    private mutating func closeGaps() {
        slots.removeAll { $0.stream == nil }
        // Release the memory of a burst.
        if slots.capacity > 1024, slots.capacity > 8 * count { slots = slots.map { $0 } }
    }

    @inline(__always)
    private func position(of id: Int32) -> Int? {
        slots.withUnsafeBufferPointer { slots in
            guard let last = slots.last, id <= last.id else { return nil }
            // Clients use every odd id. So this guess is correct unless gaps after the stream have been closed.
            var low = slots.count - 1 - Int((last.id - id) >> 1)
            if low >= 0, slots[low].id == id { return low }
            low = max(0, low)
            var high = slots.count - 1
            while low < high {
                let middle = (low + high) >> 1
                if slots[middle].id < id { low = middle + 1 } else { high = middle }
            }
            return slots[low].id == id ? low : nil
        }
    }
}

// Flow control (RFC 9113, sections 5.2 and 6.9). Only the payload of DATA frames counts, with its padding.

enum FlowControl {
    /// The window of the connection, and of each stream until SETTINGS changes it.
    static var initialWindow: Int { 65_535 }
    static var maxWindow: Int { Int(Int32.max) }
}

/// How much of a window the peer has used. The window opens when messages are taken, not when bytes arrive.
struct ReceiveWindow {
    /// Bytes that have arrived and have not been returned by a WINDOW_UPDATE.
    private var used = 0
    /// The part of them that has been consumed.
    private var consumed = 0

    /// Counts bytes that have arrived. Returns false if they exceed a window of `size` bytes.
    mutating func receive(_ count: Int, size: Int) -> Bool {
        used += count
        return used <= size
    }

    /// Counts a WINDOW_UPDATE for bytes that have not arrived yet.
    mutating func open(by count: Int) { used -= count }

    /// Counts bytes that have been consumed.
    ///
    /// - Returns: the increment of a WINDOW_UPDATE, once half of the window can be returned.
    mutating func consume(_ count: Int, size: Int) -> Int? {
        consumed += count
        guard consumed > 0, consumed >= size / 2 else { return nil }
        defer { consumed = 0 }
        used -= consumed
        return consumed
    }
}
