import NIOCore
import NIOPosix

/// Memory that all connections of one event loop use in turn.
///
/// A buffer goes on to the next handler while it stays here. Usually nobody else holds it any more when the next
/// connection asks for it, so it is used again; otherwise `clear` allocates another one.
final class TLSBuffers {
    // Unsafe only in name: each thread sees its own value.
    private nonisolated(unsafe) static let ofThread = ThreadSpecificVariable<TLSBuffers>()
    private static let keptBytes = 1 << 20

    private var plain = ByteBuffer()
    private var encrypted = ByteBuffer()

    static var current: TLSBuffers {
        if let found = ofThread.currentValue { return found }
        let made = TLSBuffers()
        ofThread.currentValue = made
        return made
    }

    /// Fills the buffer for decrypted bytes.
    func decrypted(_ capacity: Int, _ fill: (inout ByteBuffer) -> Void) -> ByteBuffer {
        Self.use(&plain, capacity, fill)
    }

    /// Fills the buffer for encrypted bytes.
    func encrypted(_ capacity: Int, _ fill: (inout ByteBuffer) -> Void) -> ByteBuffer {
        Self.use(&encrypted, capacity, fill)
    }

    private static func use(
        _ buffer: inout ByteBuffer, _ capacity: Int, _ fill: (inout ByteBuffer) -> Void
    ) -> ByteBuffer {
        buffer.clear(minimumCapacity: capacity)
        fill(&buffer)
        let filled = buffer
        if buffer.capacity > keptBytes { buffer = ByteBuffer() }
        return filled
    }
}
