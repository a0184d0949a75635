import Synchronization

@testable import MoonraftArchive
@testable import MoonraftDisk

/// An archive in memory.
final class MemoryStore: ObjectStore {
    /// How the store differs from a perfect one. Each string is the prefix of the affected names.
    struct Quirks {
        var unlisted: String?
        var locked: String?
        var rejected: String?
        var damaged: String?
        var readError: ArchiveError?
        /// The store has no room while it holds more bytes.
        var maxBytes = Int.max
    }

    private struct PendingObject: Upload {
        let store: MemoryStore
        let name: String
        var content: [UInt8] = []

        mutating func append(_ bytes: [UInt8]) { content += bytes }
        func finish(check: (String) throws -> Void) throws { try store.put(content, as: name) }
        func abandon() {}
    }

    let location = "memory"
    let canHang = false
    private let state = Mutex<(objects: [String: [UInt8]], outage: String?)>(([:], nil))
    private let presentQuirks = Mutex(Quirks())
    private let calls = Mutex((lists: 0, reads: 0, removals: 0))

    var quirks: Quirks {
        get { presentQuirks.withLock { $0 } }
        set { presentQuirks.withLock { $0 = newValue } }
    }

    var callCounts: (lists: Int, reads: Int, removals: Int) { calls.withLock { $0 } }

    var usedBytes: Int { objects.values.reduce(0) { $0 + $1.count } }

    var objects: [String: [UInt8]] {
        get { state.withLock { $0.objects } }
        set { state.withLock { $0.objects = newValue } }
    }

    /// While it is set, every call fails with this message.
    var outage: String? {
        get { state.withLock { $0.outage } }
        set { state.withLock { $0.outage = newValue } }
    }

    /// Oldest first.
    var bases: [BackupName] { objects.keys.compactMap { BackupName($0) }.sorted { $0.time < $1.time } }

    /// In the order of their last entries.
    var changes: [ChangesName] {
        objects.keys.compactMap { ChangesName($0) }.sorted { $0.indexes.upperBound < $1.indexes.upperBound }
    }

    func create() {}
    func beginUpload(_ name: String) -> any Upload { PendingObject(store: self, name: name) }

    func checkSpace(for bytes: UInt64) throws {
        let excess = usedBytes - quirks.maxBytes
        if excess > 0 { throw DiskSpace.Missing(directory: location, free: 0, needed: UInt64(excess)) }
    }

    func remove(_ name: String) throws {
        calls.withLock { $0.removals += 1 }
        if quirks.locked.map(name.hasPrefix) == true { throw ArchiveError("locked", kind: .locked) }
        try access { $0[name] = nil }
    }

    func list(_ prefix: String) throws -> [String] {
        calls.withLock { $0.lists += 1 }
        let names = try access { objects in objects.keys.filter { $0.hasPrefix(prefix) }.sorted() }
        return names.filter { quirks.unlisted.map($0.hasPrefix) != true }
    }

    func read(_ name: String, _ consume: ([UInt8]) throws -> Void) throws {
        calls.withLock { $0.reads += 1 }
        if let error = quirks.readError { throw error }
        guard let content = try access({ $0[name] }) else { throw ArchiveError(missing: name) }
        try consume(content)
    }

    private func put(_ content: [UInt8], as name: String) throws {
        if quirks.rejected.map(name.hasPrefix) == true { throw ArchiveError("rejected") }
        let isDamaged = quirks.damaged.map(name.hasPrefix) == true
        try access { $0[name] = isDamaged ? content.dropLast() : content }
    }

    private func access<Value: Sendable>(_ body: (inout [String: [UInt8]]) -> Value) throws -> Value {
        if let outage { throw ArchiveError(outage) }
        return state.withLock { body(&$0.objects) }
    }
}
