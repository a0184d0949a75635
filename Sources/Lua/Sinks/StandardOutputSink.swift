import Glibc
import MoonraftBase
import MoonraftText
import MoonraftThreads
import Synchronization

/// Writes lines to standard output, and waits only a limited time for its reader.
///
/// A thread of its own blocks in the write. The descriptor cannot be made non-blocking, because other processes share
/// that flag.
final class StandardOutput: Sendable {
    static let shared = StandardOutput(descriptor: STDOUT_FILENO, maxWait: .seconds(1))

    /// A pipe never mixes a write of this size (`PIPE_BUF`) with that of another writer, such as the log.
    private static let maxAtomicBytes = 4096

    private let descriptor: Int32
    private let isTerminal: Bool
    private let maxWait: Duration
    private let thread = CachedThreadPool(name: "stdout")
    private let isWriting = Atomic(false)
    /// Whether a write has failed in the middle of a line.
    private let isInLine = Atomic(false)

    init(descriptor: Int32, maxWait: Duration) {
        self.descriptor = descriptor
        self.maxWait = maxWait
        isTerminal = isatty(descriptor) == 1
    }

    /// Returns when the kernel has all lines. Lines that time out may still arrive; until then, others fail at once.
    func write(_ lines: [UInt8]) throws(SinkError) {
        let blocked = SinkError("standard output is blocked: its reader does not keep up")
        if isWriting.exchange(true, ordering: .acquiring) { throw blocked }
        let mailbox = thread.submit { [self] in
            defer { isWriting.store(false, ordering: .releasing) }
            return writeBlocking(isInLine.load(ordering: .relaxed) ? [0x0A] + lines : lines)
        }
        var results: [SinkError?] = []
        let deadline = Instant.now + maxWait
        while results.isEmpty && Instant.now < deadline { mailbox.take(into: &results, deadline: deadline) }
        guard let result = results.first else { throw blocked }
        if let result { throw result }
    }

    private func writeBlocking(_ lines: [UInt8]) -> SinkError? {
        var rest = (isTerminal ? escapedForTerminal(lines) : lines)[...]
        while let end = rest.prefix(Self.maxAtomicBytes).lastIndex(of: 0x0A) ?? rest.firstIndex(of: 0x0A) {
            let count = rest[...end].withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count > 0 {
                isInLine.store(rest.prefix(count).last != 0x0A, ordering: .relaxed)
                rest = rest.dropFirst(count)
            } else if count < 0 && (errno == EAGAIN || errno == EINTR) {
                var request = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                poll(&request, 1, -1)
            } else {
                return SinkError(errnoAt: "standard output")
            }
        }
        return nil
    }
}

/// A sink whose lines go to standard output. Confined to the plugin thread.
package final class StandardOutputSink: PluginSink {
    /// A larger batch is written early.
    private static let maxBatch = 256 << 10

    private let output: StandardOutput
    private let batch = TextBuffer(capacity: 16 << 10)
    /// Why lines were lost since the last flush.
    private var lost: SinkError?

    init(_ output: StandardOutput) { self.output = output }
    package convenience init() { self.init(.shared) }

    package func write(_ line: UnsafeRawBufferPointer, now: Double) {
        batch.add(line)
        batch.add(byte: 0x0A)
        if batch.count > Self.maxBatch { writeBatch() }
    }

    package func flush(now: Double) throws(SinkError) {
        if batch.count > 0 { writeBatch() }
        if let error = lost.take() { throw error }
    }

    private func writeBatch() {
        do { try output.write(batch.copy) } catch { lost = error }
        batch.clear(keeping: 2 * Self.maxBatch)
    }

    package func makeDurable() {}
    package func tick(now: Double) {}
    package func close() {}
}
