import MoonraftThreads
import Synchronization

@testable import MoonraftArchive
@testable import MoonraftDisk
@testable import MoonraftRaftCore

/// An archive in memory that has one fault at a time.
final class FaultyStore: ObjectStore {
    enum Fault: CaseIterable {
        case unreachable
        /// Every second call fails, on average.
        case busy
        /// An upload succeeds, but its writer gets an error.
        case losesResponses
        /// An upload fails, but its object appears when the fault ends.
        case delaysUploads
        /// Lists leave out these new objects until the fault ends.
        case hidesBases, hidesChanges
        case damagesBases
        /// It takes no more bytes than it had when the fault began.
        case full
        case forbidsDeletes
    }

    private struct State {
        var random: SeededGenerator
        var fault: Fault?
        var objects: [String: [UInt8]] = [:]
        var delayed: [String: [UInt8]] = [:]
        var hidden: Set<String> = []
        var capacity = 0

        var usedBytes: Int { objects.values.reduce(0) { $0 + $1.count } }
        var listed: [String: [UInt8]] { objects.filter { !hidden.contains($0.key) } }
    }

    private struct PendingObject: Upload {
        let store: FaultyStore
        let name: String
        var content: [UInt8] = []

        mutating func append(_ bytes: [UInt8]) { content += bytes }
        func finish(check: (String) throws -> Void) throws { try store.put(content, as: name) }
        func abandon() {}
    }

    private static let timeout = ArchiveError("timeout", kind: .unavailable)

    let location = "memory"
    let canHang = false
    let isMetered = false
    /// Runs before each call takes effect, so that other things can happen while the caller waits.
    let beforeCall = Callback<Void>()
    private let state: Mutex<State>

    init(seed: UInt64) { state = Mutex(State(random: SeededGenerator(seed: seed))) }

    func setFault(_ fault: Fault?) {
        state.withLock { state in
            for (name, content) in state.delayed { state.objects[name] = content }
            state.delayed = [:]
            state.hidden = []
            state.capacity = state.usedBytes
            state.fault = fault
        }
    }

    /// The objects that a reader can find now.
    func snapshot() -> MemoryStore {
        let copy = MemoryStore()
        copy.objects = state.withLock { $0.listed }
        return copy
    }

    /// Deletes an object behind the members' backs.
    func lose(_ name: String) { state.withLock { $0.objects[name] = nil } }

    func create() {}
    func beginUpload(_ name: String) -> any Upload { PendingObject(store: self, name: name) }

    func list(_ prefix: String) throws -> [String] {
        try call { state in state.listed.keys.filter { $0.hasPrefix(prefix) }.sorted() }
    }

    func read(_ name: String, _ consume: ([UInt8]) throws -> Void) throws {
        guard let content = try call({ $0.objects[name] }) else { throw ArchiveError(missing: name) }
        try consume(content)
    }

    func remove(_ name: String) throws {
        try call { state in
            if state.fault == .forbidsDeletes { throw ArchiveError("Object Lock", kind: .locked) }
            state.objects[name] = nil
        }
    }

    func checkSpace(for bytes: UInt64) throws { try call { try checkSpace(for: bytes, in: $0) } }

    func put(_ content: [UInt8], as name: String) throws {
        try call { state in
            try checkSpace(for: UInt64(content.count), in: state)
            if state.fault == .delaysUploads {
                state.delayed[name] = content
                throw Self.timeout
            }
            let isBase = BackupName(name) != nil
            let isNew = state.objects.updateValue(content, forKey: name) == nil
            if isNew, state.fault == (isBase ? .hidesBases : .hidesChanges) { state.hidden.insert(name) }
            if isNew, isBase, state.fault == .damagesBases { state.objects[name]?[content.count / 2] ^= 1 }
            if state.fault == .losesResponses { throw Self.timeout }
        }
    }

    private func checkSpace(for bytes: UInt64, in state: State) throws {
        guard state.fault == .full else { return }
        let free = UInt64(state.capacity - state.usedBytes)
        if bytes > free { throw DiskSpace.Missing(directory: location, free: free, needed: bytes) }
    }

    private func call<Value: Sendable>(_ body: (inout State) throws -> Value) throws -> Value {
        beforeCall()
        return try state.withLock { state in
            if state.fault == .unreachable { throw Self.timeout }
            if state.fault == .busy, Bool.random(using: &state.random) { throw Self.timeout }
            return try body(&state)
        }
    }
}
