@testable import MoonraftArchive

/// Reads another store in small pieces, and can fail before each of them and before each list.
struct InterruptedStore: ObjectStore {
    let base: MemoryStore
    var pieceBytes = 4_096
    /// Gets the name of the object; nil for a list.
    let interrupt: @Sendable (_ name: String?) throws -> Void

    let location = "memory"
    let canHang = false

    func list(_ prefix: String) throws -> [String] {
        try interrupt(nil)
        return try base.list(prefix)
    }

    func read(_ name: String, _ consume: ([UInt8]) throws -> Void) throws { try read(name, from: 0, consume) }

    func read(_ name: String, from offset: Int, _ consume: ([UInt8]) throws -> Void) throws {
        try base.read(name, from: offset) { bytes in
            for start in stride(from: 0, to: bytes.count, by: pieceBytes) {
                try interrupt(name)
                try consume(Array(bytes[start...].prefix(pieceBytes)))
            }
        }
    }

    func create() {}
    func checkSpace(for bytes: UInt64) {}
    func beginUpload(_ name: String) throws -> any Upload { throw ArchiveError("a reader must not write") }
    func remove(_ name: String) throws { throw ArchiveError("a reader must not delete") }
}
