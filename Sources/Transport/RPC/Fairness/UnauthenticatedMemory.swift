import Synchronization

/// The memory that all unauthenticated clients of a server hold together. Any thread may use it.
final class UnauthenticatedMemory: Sendable {
    let bytes = Mutex(0)

    var usedBytes: Int { bytes.withLock { $0 } }
}
