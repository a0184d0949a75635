import NIOConcurrencyHelpers

/// The memory that all unauthenticated clients of a server hold together. Any thread may use it.
final class UnauthenticatedMemory: @unchecked Sendable {
    // Unchecked: `lock` guards `bytes`, and the counters of every `ClientShare`.
    let lock = NIOLock()
    var bytes = 0

    var usedBytes: Int { lock.withLock { bytes } }
}
