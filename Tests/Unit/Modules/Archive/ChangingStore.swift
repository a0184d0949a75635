import Foundation
import Synchronization

@testable import MoonraftArchive

/// A real directory whose objects change at chosen calls of its reader.
final class ChangingStore: ObjectStore {
    typealias Objects = [String: [UInt8]]

    enum Call { case list, read(String) }

    /// Gets each call with its number, and returns the objects from then on; nil if they stay.
    typealias Script = @Sendable (_ number: Int, Call, _ present: Objects) -> Objects?

    let location = FileManager.default.temporaryDirectory.path + "/moonraft-\(UUID())"
    let canHang = false
    private let script: Script
    private let objects = Mutex<Objects>([:])
    private let calls = Atomic(0)

    private var directory: DirectoryStore { DirectoryStore(location: location) }

    init(_ first: Objects, _ script: @escaping Script) throws {
        self.script = script
        try directory.create()
        try change(to: first)
    }

    deinit { try? FileManager.default.removeItem(atPath: location) }

    var callCount: Int { calls.load(ordering: .relaxed) }

    /// The worst that POSIX and S3 allow: a list during a change has neither the deleted objects nor the new ones.
    func list(_ prefix: String) throws -> [String] {
        let before = try directory.list(prefix)
        try note(.list)
        return try directory.list(prefix).filter { before.contains($0) }
    }

    func read(_ name: String, _ consume: ([UInt8]) throws -> Void) throws {
        try note(.read(name))
        try directory.read(name, consume)
    }

    func create() {}
    func checkSpace(for bytes: UInt64) {}
    func beginUpload(_ name: String) throws -> any Upload { throw ArchiveError("a reader must not write") }
    func remove(_ name: String) throws { throw ArchiveError("a reader must not delete") }

    private func note(_ call: Call) throws {
        let number = calls.add(1, ordering: .relaxed).oldValue
        if let next = script(number, call, objects.withLock { $0 }) { try change(to: next) }
    }

    private func change(to next: Objects) throws {
        for name in try directory.list("") { try directory.remove(name) }
        for (name, content) in next { try Data(content).write(to: URL(fileURLWithPath: "\(location)/\(name)")) }
        objects.withLock { $0 = next }
    }
}
