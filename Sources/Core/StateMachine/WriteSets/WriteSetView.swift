// Reads an encoded ``PluginWriteSet``. The keys and values are slices of the entry, and must not outlive it.

import MoonraftFormats
import MoonraftKVCodec

/// The write set of an entry. ``PluginWriteSet`` describes the fields.
struct WriteSetView {
    var proposer: UInt64 = 1
    var reads: [TrackedReadView] = []
    var writes: [AddedWriteView] = []
    var leases: [SharedLease] = []
    var timer: TimerStep?
    var reservationMilliseconds: UInt64 = 0
    var isRetry = false
    var missedBy: [String] = []

    /// - Parameter endsLease: whether there may be more writes and reads than otherwise.
    /// - Throws: `malformed`.
    init(_ bytes: UnsafeRawBufferPointer, endsLease: Bool = false) throws(ApplyError) {
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            switch tag.field {
            case 1: proposer = try reader.uint64(tag)
            case 2: reads.append(try TrackedReadView(try reader.slice(tag)))
            case 3: writes.append(try AddedWriteView(try reader.slice(tag)))
            case 4:
                guard let fields = try? NumberFields(try reader.slice(tag)), fields[1] != 0 else { throw .truncated }
                leases.append(SharedLease(id: fields[1], ttlSeconds: fields[2], lifetimeSeconds: fields[3]))
            case 5:
                guard let step = try? TimerStep(try reader.slice(tag)) else { throw .truncated }
                timer = step
            case 6: reservationMilliseconds = try reader.uint64(tag)
            case 7: isRetry = try reader.bool(tag)
            case 8: missedBy.append(try reader.text(tag))
            default: try reader.skip(tag)
            }
        }
        let isSmall = writes.count <= PluginWriteSet.maxWrites && reads.count <= PluginWriteSet.maxReads
        guard endsLease || isSmall else { throw .malformed }
    }

    /// The ``QuotaCost`` of all added puts, whichever of them will run.
    static func cost(in bytes: UnsafeRawBufferPointer) throws(DecodeError) -> Int64 {
        var cost: Int64 = 0
        var reader = ProtoReader(bytes)
        while let write = try reader.nextSlice(ofField: 3) { cost &+= try AddedWriteView(write).cost }
        return cost
    }

    /// Decodes only ``PluginWriteSet/seenBy``.
    static func seenBy(in bytes: UnsafeRawBufferPointer) throws(DecodeError) -> [Derivation.Fingerprint] {
        var fingerprints: [Derivation.Fingerprint] = []
        var reader = ProtoReader(bytes)
        while let fingerprint = try reader.nextSlice(ofField: 9) { fingerprints.append(fingerprint.array) }
        return fingerprints
    }
}

/// The write set of the command that is being applied.
struct OpenWriteSet {
    /// The writes that run.
    let writes: [AddedWriteView]
    let leases: [SharedLease]
    let now: LeaseTime
    /// That of the command, whose entry outlives this.
    var signature = UnsafeRawBufferPointer(start: nil, count: 0)
}

/// An encoded ``TrackedRead``.
struct TrackedReadView {
    private(set) var key = UnsafeRawBufferPointer(start: nil, count: 0)
    private(set) var rangeEnd = UnsafeRawBufferPointer(start: nil, count: 0)
    let expectation: TrackedRead.Expectation

    fileprivate init(_ bytes: UnsafeRawBufferPointer) throws(DecodeError) {
        var kind = Int64(0)
        var keys = 0
        var number = Int64(0)
        var value = UnsafeRawBufferPointer(start: nil, count: 0)
        var lease = Int64(0)
        var reader = ProtoReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: kind = try reader.int64(tag)
            case 2: key = try reader.slice(tag)
            case 3: rangeEnd = try reader.slice(tag)
            case 4: keys = Int(truncatingIfNeeded: try reader.int64(tag))
            case 5: number = try reader.int64(tag)
            case 6: value = try reader.slice(tag)
            case 7: lease = try reader.int64(tag)
            default: try reader.skip(tag)
            }
        }
        switch kind {
        case 1: expectation = .unchanged(keys: keys, since: number)
        case 2: expectation = .keys(keys)
        case 3: expectation = .keysAtLeast(keys)
        case 4: expectation = .size(keys: keys, bytes: Int(truncatingIfNeeded: number))
        case 5: expectation = .value(value.array)
        case 6: expectation = .leased(lease, keys: keys, since: number)
        default: throw .truncated
        }
    }

    var interval: KeyInterval { TrackedRead(key.array, rangeEnd.array, expectation).interval }
}

/// An encoded ``AddedWrite``.
struct AddedWriteView {
    private(set) var author = UnsafeRawBufferPointer(start: nil, count: 0)
    private(set) var path = UnsafeRawBufferPointer(start: nil, count: 0)
    private(set) var key = UnsafeRawBufferPointer(start: nil, count: 0)
    private(set) var rangeEnd = UnsafeRawBufferPointer(start: nil, count: 0)
    private(set) var value: UnsafeRawBufferPointer?
    private(set) var lease: Int64 = 0
    private var encodedCause: UnsafeRawBufferPointer?

    fileprivate init(_ bytes: UnsafeRawBufferPointer) throws(DecodeError) {
        var reader = ProtoReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: author = try reader.slice(tag)
            case 2: path = try reader.slice(tag)
            case 3:
                let put = try PutRequestView(try reader.slice(tag))
                key = put.key
                value = put.value
                lease = put.lease
            case 4:
                let delete = try DeleteRangeRequestView(try reader.slice(tag))
                key = delete.key
                rangeEnd = delete.rangeEnd
            case 5: encodedCause = try reader.slice(tag)
            default: try reader.skip(tag)
            }
        }
        if key.isEmpty { throw .truncated }
    }

    var plugin: String { String(decoding: author, as: UTF8.self) }

    var cause: AttachmentCause? {
        encodedCause.flatMap { try? Format_Cause(decoding: $0) }.map(AttachmentCause.init(proto:))
    }

    /// What it counts towards the quota, in bytes.
    var cost: Int64 { value.map { QuotaCost.keyOverhead &+ Int64(key.count &+ $0.count) } ?? 0 }
}

extension [AddedWriteView] {
    /// Leaves out each write of a single key that a later write undoes, so watchers get one event for such a key.
    var withoutOverwritten: Self {
        guard count > 1 else { return self }
        var later = Set<KeySlice>(minimumCapacity: count)
        var laterRanges: Self = []
        let kept = reversed().filter { write in
            guard write.rangeEnd.isEmpty else {
                laterRanges.append(write)
                return true
            }
            return later.insert(KeySlice(write.key)).inserted
                && !laterRanges.contains { KeyRange.contains(write.key, from: $0.key, rangeEnd: $0.rangeEnd) }
        }
        return kept.count == count ? self : kept.reversed()
    }
}
