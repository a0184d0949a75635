// Connections that share a tiny memory pool. Each has its own event loop.

import MoonraftBase
import NIOCore
import Testing

@testable import MoonraftRPC

@Suite struct MemoryPoolTests {
    /// A connection gets memory for one large request at a time.
    private let pool = MemoryPool { 1 << 20 }
    private let large = 100_000

    private func connect(window: UInt32 = 65_535, _ adjust: (inout RPCServerConfiguration) -> Void = { _ in }) throws
        -> EmbeddedServer
    {
        let server = try EmbeddedServer {
            $0.memory = pool
            adjust(&$0)
        }
        try server.sendHello(window: window)
        return server
    }

    private func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

    /// Sends the beginning of a message.
    private func begin(_ stream: UInt32, length: Int, sent: Int = 0, on server: EmbeddedServer) throws {
        try server.request(stream, EmbeddedServer.unary)
        try server.send(
            RawFrame(type: RawFrame.data, stream: stream, payload: [0] + bigEndian(UInt32(length)) + zeros(sent)))
    }

    private func cancel(_ stream: UInt32, on server: EmbeddedServer) throws {
        try server.send(RawFrame(type: RawFrame.reset, stream: stream, payload: bigEndian(8)))
    }

    private func streamLines(_ server: EmbeddedServer) throws -> [String] {
        try server.lines().filter { $0.first != "0" }
    }

    // MARK: Requests

    @Test func aLargeRequestGetsItsWindowWhenThereIsMemoryForIt() throws {
        let server = try connect()
        for stream in [1, 3, 5] as [UInt32] { try begin(stream, length: large, on: server) }
        #expect(try server.lines() == ["1: window 100005"])
        try cancel(3, on: server)
        try cancel(1, on: server)
        #expect(try server.lines() == ["5: window 100005"])
        try cancel(5, on: server)
        #expect(server.usage.total == 0)
    }

    @Test func theWaitForMemoryDoesNotCountAsTheClientsTime() throws {
        let server = try connect()
        for stream in [1, 3] as [UInt32] { try begin(stream, length: large, on: server) }
        try server.http2().sweep(now: .now() + .minutes(3))
        #expect(try server.lines().suffix(2) == ["1: reset 0", "3: window 100005"])
    }

    @Test func aRequestThatIsTooLargeDoesNotWait() throws {
        let server = try connect { $0.sizeError = { $1 > 100_000 ? RPCStatus(.invalidArgument, "large") : nil } }
        for stream in [1, 3] as [UInt32] { try begin(stream, length: large, on: server) }
        try begin(5, length: large + 1, on: server)
        #expect(try server.lines() == ["1: window 100005", "5: grpc-status=3 grpc-message=large", "5: reset 0"])
    }

    @Test func aParallelLoadIsThrottledAndEachOfItsRequestsCompletes() throws {
        let server = try connect()
        let streams = Array(stride(from: UInt32(1), to: 60, by: 2))
        for stream in streams { try begin(stream, length: 30_000, sent: 15_000, on: server) }
        #expect(try server.http2().backPressure.isThrottled)

        var completed: [UInt32] = []
        while case let opened = try server.frames().filter({ $0.type == RawFrame.windowUpdate && $0.stream > 0 }),
            !opened.isEmpty
        {
            for stream in opened.map(\.stream) {
                try server.send(
                    RawFrame(type: RawFrame.data, flags: RawFrame.endStream, stream: stream, payload: zeros(15_000)))
                server.service.calls.popLast()?.respond([])
                completed.append(stream)
            }
        }
        #expect(completed == streams && server.service.messages.count == streams.count && server.usage.total == 0)
        try server.http2().sweep(now: .now())
        #expect(try server.lines() == ["settings"] && !server.http2().backPressure.isThrottled)
    }

    @Test func aStreamGetsBackWhatItHasUsedWhenItsWindowShrinks() throws {
        let server = try connect()
        try server.request(1, EmbeddedServer.stream)
        try server.send(RawFrame(type: RawFrame.data, stream: 1, payload: grpcMessage(zeros(1995))))
        for number in 1...12 as ClosedRange<UInt32> {
            try server.request(2 * number + 1, EmbeddedServer.unary, zeros(15_000))
        }
        #expect(try streamLines(server) == ["settings", "1: window 2000"])
    }

    @Test func onlyTheClientThatIgnoresBackPressureIsRejected() throws {
        let noisy = try connect()
        let token = [("token", String(repeating: "t", count: 15_000))]
        for number in 0..<70 as Range<UInt32> { try noisy.request(2 * number + 1, EmbeddedServer.unary, nil, token) }
        #expect(try noisy.lines().count { $0.contains("too many requests") } == 7)
        #expect(try connect().call(1, token).memoryError() == nil)
    }

    @Test func aCancelledCallIsChargedAsLongAsAQueueHoldsIt() throws {
        let server = try connect()
        try server.request(1, EmbeddedServer.unary, zeros(10_000))
        try server.http2().closeNow()
        #expect(server.usage.calls > 10_000)
        server.service.calls = []
        #expect(server.usage.total == 0)
    }

    @Test func aUserTakesOverWhatItsConnectionHolds() throws {
        let server = try connect()
        let call = try server.call(1)
        let address = call.client
        call.identify(user: "alice", roles: [])
        #expect(address.memory.total == 0 && call.client.memory == server.usage)
    }

    @Test func aLargeBodyOverHTTP1WaitsForTheMemoryOfAnotherLoop() throws {
        let other = try connect()
        try begin(1, length: 500_000, on: other)
        let server = try EmbeddedServer { $0.memory = pool }
        try server.send(Array("POST /x HTTP/1.1\r\nContent-Length: \(large)\r\n\r\n".utf8) + zeros(large))
        #expect(server.service.requests.isEmpty)
        try cancel(1, on: other)
        server.channel.embeddedEventLoop.advanceTime(by: LoopMemory.pollInterval + .milliseconds(1))
        #expect(server.service.requests.map(\.request.body.count) == [large])
    }

    // MARK: Responses

    @Test func anAppliedWriteIsNotReportedAsRejected() throws {
        let server = try connect(window: 0) { $0.maxBufferedBytesPerConnection = 10_000 }
        let calls = try [1, 3, 5].map { try server.call($0) }
        calls[1].reserveResponse(bytes: 5000)
        for (call, bytes) in zip(calls, [20_000, 5000, 5000]) { call.respond(zeros(bytes)) }
        #expect(calls.map(\.code) == [.ok, .ok, .unavailable])
    }

    @Test func aResponseIsChargedAsAWholeUntilItsLastByteIsSent() throws {
        let server = try connect(window: 49_000)
        try server.call(1).respond(zeros(50_000))
        _ = try server.output()
        #expect(server.usage.responses == 50_005)
    }

    @Test func aWaitForCapacityEndsWithItsCall() throws {
        let server = try connect(window: 0)
        try server.call(1).respond(zeros(900_000))
        var hasResumed = false
        try server.call(3).waitForCapacity { hasResumed = true }
        try cancel(3, on: server)
        #expect(hasResumed)
    }

    @Test func manyShortMessagesThatAreNotReadStopTheirStreamsWithinThePool() throws {
        let server = try connect(window: 0)
        for stream in [1, 3, 5] as [UInt32] { try server.request(stream, EmbeddedServer.stream) }
        for call in server.service.calls { while call.isWritable { call.send(zeros(1000)) } }
        #expect(server.usage.responses < pool.limit / 4)
    }

    // MARK: Eviction

    @Test func aClientThatWaitsForItsOwnResponsesEvictsNoOther() throws {
        let paused = try connect(window: 0)
        try paused.call(1).respond(zeros(1000))
        let slow = try connect(window: 0)
        try slow.call(1).respond(zeros(500_000))
        try slow.call(3).waitForCapacity {}
        for server in [slow, paused] { try server.http2().sweep(now: .now() + .seconds(100)) }
        #expect(try paused.lines() == ["1: head"] && slow.lines() == ["1: head", "1: reset 2"])
    }

    @Test func aConnectionThatWaitsForABusyServerIsNotEvicted() throws {
        let uploader = try connect()
        try begin(1, length: 500_000, on: uploader)
        try uploader.http2().share.scheduleTransfer {}
        let other = try connect()
        try begin(1, length: large, on: other)
        for server in [other, uploader] { try server.http2().sweep(now: .now() + .seconds(100)) }
        #expect(uploader.isOpen)
    }

    /// Otherwise nobody would be evicted for it until the sweep that visits all connections.
    @Test func aStreamThatBeginsToWaitForMemoryWakesItsSleepingConnection() throws {
        let server = try connect()
        try server.request(1, EmbeddedServer.stream)
        let connection = try server.http2()
        #expect(connection.sleeps(until: server.acceptedAt + .seconds(1)))
        try #require(server.service.calls.last).waitForCapacity {}
        #expect(!connection.isAsleep)
    }

    enum Stall: CaseIterable { case connection, stream, upload }

    @Test(arguments: Stall.allCases) func whatMakesNoProgressIsEndedOnlyWhenAnotherConnectionWaits(stall: Stall) throws
    {
        let stalled = try connect(window: stall == .stream ? 0 : 1 << 20)
        if stall == .upload {
            try begin(1, length: 500_000, on: stalled)
        } else {
            try stalled.call(1).respond(zeros(1_000_000))
        }
        _ = try stalled.lines()
        let start = stalled.loop.now
        try stalled.http2().sweep(now: start + .seconds(100))
        #expect(try stalled.isOpen && stalled.lines().isEmpty)

        let healthy = try connect()
        let call = try healthy.call(1)
        #expect(call.hasCapacity(for: 10_000))
        if stall == .upload {
            try begin(3, length: large, on: healthy)
        } else {
            call.waitForCapacity { call.respond([]) }
        }
        try healthy.http2().sweep(now: start + .seconds(100))
        try stalled.http2().sweep(now: start + .seconds(4))
        #expect(try stalled.isOpen && stalled.lines().isEmpty && healthy.lines().isEmpty)

        try stalled.http2().sweep(now: start + .seconds(100))
        if stall == .stream {
            #expect(try stalled.lines() == ["1: reset 2"])
        } else {
            #expect(!stalled.isOpen && stalled.rejections.all == ["stalled"])
        }
        healthy.channel.embeddedEventLoop.advanceTime(by: LoopMemory.pollInterval)
        #expect(try healthy.lines().last == (stall == .upload ? "3: window 100005" : "1: grpc-status=0"))
    }
}
