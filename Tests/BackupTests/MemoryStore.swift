import Synchronization

@testable import MoonraftBackup

/// An archive in memory.
final class MemoryStore: ObjectStore {
    private struct PendingObject: Upload {
        let store: MemoryStore
        let name: String
        var content: [UInt8] = []

        mutating func append(_ bytes: [UInt8]) { content += bytes }
        func finish(check: (String) throws -> Void) throws { try store.access { $0[name] = content } }
        func abandon() {}
    }

    let location = "memory"
    let canHang = false
    private let state = Mutex<(objects: [String: [UInt8]], outage: String?)>(([:], nil))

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
    func checkSpace(for bytes: UInt64) {}
    func beginUpload(_ name: String) -> any Upload { PendingObject(store: self, name: name) }
    func remove(_ name: String) throws { try access { $0[name] = nil } }

    func list(_ prefix: String) throws -> [String] {
        try access { objects in objects.keys.filter { $0.hasPrefix(prefix) }.sorted() }
    }

    func read(_ name: String, _ consume: ([UInt8]) throws -> Void) throws {
        guard let content = try access({ $0[name] }) else { throw ArchiveError(missing: name) }
        try consume(content)
    }

    private func access<Value: Sendable>(_ body: (inout [String: [UInt8]]) -> Value) throws -> Value {
        if let outage { throw ArchiveError(outage) }
        return state.withLock { body(&$0.objects) }
    }
}
