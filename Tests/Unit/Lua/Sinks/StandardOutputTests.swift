// Property: lines count as written only if standard output has taken them, and no reader can hold up the writer.
// Method: a pipe in place of standard output.

import Glibc
import Testing

@testable import MoonraftPluginSinks

@Suite struct StandardOutputTests {
    @Test(arguments: [0, O_NONBLOCK]) func aFullPipeRejectsLinesAndTearsNone(flags: Int32) {
        var ends: [Int32] = [0, 0]
        #expect(pipe(&ends) == 0 && fcntl(ends[1], F_SETFL, flags) == 0)
        defer { for end in ends { close(end) } }
        let output = StandardOutput(descriptor: ends[1], maxWait: .milliseconds(1))
        // A pipe holds 16 pages.
        let long = [UInt8](repeating: 0x61, count: 17 * Int(getpagesize())) + [0x0A]
        for lines in [long, [0x62, 0x0A]] { #expect(throws: SinkError.self) { try output.write(lines) } }
        var received = 0
        var chunk = [UInt8](repeating: 0, count: 1 << 16)
        while received < long.count { received += read(ends[0], &chunk, 1 << 16) }
        #expect(received == long.count)
    }

    @Test(arguments: [1, 256 << 10]) func theFlushReportsAFailedWriteEvenIfItWasEarly(size: Int) throws {
        let sink = StandardOutputSink(StandardOutput(descriptor: -1, maxWait: .seconds(60)))
        [UInt8](repeating: 0x61, count: size).withUnsafeBytes { sink.write($0, now: 0) }
        #expect(throws: SinkError("standard output: Bad file descriptor")) { try sink.flush(now: 0) }
        try sink.flush(now: 0)
    }
}
