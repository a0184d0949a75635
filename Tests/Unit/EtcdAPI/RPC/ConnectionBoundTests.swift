// The limits of an HTTP/2 connection on both sides of their exact values.
import NIOCore
import Testing

@testable import MoonraftRPC

@Suite struct ConnectionBoundTests {
    private let moment = TimeAmount.nanoseconds(1)

    private func data(_ stream: UInt32, _ bytes: [UInt8]) -> RawFrame {
        RawFrame(type: RawFrame.data, stream: stream, payload: bytes)
    }

    private func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

    // MARK: Sizes

    @Test func theServerAnnouncesItsLimitsAndOpensTheWindowsAtHalf() throws {
        let server = try EmbeddedServer {
            $0.maxConcurrentStreams = 7
            $0.initialWindowBytes = 2000
            $0.maxHeaderListBytes = 5000
            $0.connectionWindowBytes = 70_000
        }
        let first = try server.sendHello()
        let settings: [[UInt8]] = [[0, 3], bigEndian(7), [0, 4], bigEndian(2000), [0, 6], bigEndian(5000)]
        #expect(first.map(\.payload) == [settings.flatMap { $0 }, bigEndian(70_000 - 65_535), []])

        try server.request(1, EmbeddedServer.stream)
        try server.send(data(1, grpcMessage(zeros(994))))
        #expect(try server.lines().isEmpty)
        try server.send(data(1, grpcMessage([])))
        #expect(try server.lines() == ["1: window 1004"])
        for _ in 0..<33 { try server.send(data(1, grpcMessage(zeros(995)))) }
        #expect(try server.lines() == Array(repeating: "1: window 1000", count: 33))
        try server.send(data(1, grpcMessage(zeros(991))))
        #expect(try server.lines() == ["0: window 35000"])
    }

    @Test func aPausedStreamTakesExactlyItsWindowAndGetsItBack() throws {
        let server = try EmbeddedServer { $0.initialWindowBytes = 1000 }
        try server.sendHello()
        for stream in [1, 3] as [UInt32] {
            try server.request(stream, EmbeddedServer.stream)
            server.service.calls.last?.pauseReceiving()
            try server.send(data(stream, grpcMessage(zeros(stream == 1 ? 995 : 996))))
        }
        #expect(try server.lines() == ["3: reset 3"] && server.service.messages.isEmpty)
        server.service.calls.first?.resumeReceiving()
        #expect(try server.lines() == ["1: window 1000"] && server.service.messages == [zeros(995)])
        #expect(server.usage.calls == 0)
    }

    @Test func aHeaderListMayHaveExactlyItsLimit() throws {
        let size = requestHeaders(EmbeddedServer.unary, [("a", "")]).reduce(0) { $0 + $1.0.count + $1.1.count + 32 }
        let server = try EmbeddedServer { $0.maxHeaderListBytes = size }
        try server.sendHello()
        try server.request(1, EmbeddedServer.unary, [1], [("a", "")])
        #expect(server.service.calls.first?.metadata.contains("a") == true)
        try server.request(3, EmbeddedServer.unary, nil, [("a", String(repeating: "b", count: size))])
        #expect(
            try server.lines() == ["3: grpc-status=8 grpc-message=grpc: request header list too large", "3: reset 0"])
        try server.request(5, EmbeddedServer.unary, nil, [("a", String(repeating: "b", count: size + 1))])
        #expect(try server.lines() == ["goodbye after 5: 11"] && server.rejections.all == ["flood"])
    }

    @Test func oneFrameHasAtMostThirtyTwoSettings() throws {
        let server = try EmbeddedServer()
        try server.sendHello()
        for (count, response) in [(32, "settings"), (33, "goodbye after 0: 11")] {
            try server.send(RawFrame(type: RawFrame.settings, payload: zeros(6 * count)))
            #expect(try server.lines() == [response])
        }
    }

    @Test func aClientThatDoesNotReadStillGetsResponsesBelowFourKibibytes() throws {
        let server = try EmbeddedServer { $0.maxBufferedBytesPerConnection = 10_000 }
        try server.sendHello(window: 0)
        let calls = try (0..<6).map { try server.call(2 * $0 + 1) }
        var capacity: [Bool] = []
        // Each response has a prefix of five bytes.
        for (call, size) in zip(calls, [4995, 4995, 4096, 4096, 4095]) {
            capacity.append(call.hasCapacity)
            call.respond(zeros(size))
        }
        calls.last?.respond(zeros(4096), hadCapacity: true)
        #expect(capacity == [true, true, false, false, false])
        #expect(calls.map(\.code) == [.ok, .ok, .ok, .unavailable, .ok, .ok])
        #expect(server.usage.responses == 10_000 + 4101 + 4100 + 4101)
    }

    @Test func aStreamIsFullAboveItsHighMarkUntilItIsBelowItsLowMark() throws {
        let server = try EmbeddedServer {
            $0.writeBufferHighWaterBytes = 100
            $0.writeBufferLowWaterBytes = 20
        }
        try server.sendHello(window: 0)
        try server.request(1, EmbeddedServer.stream)
        let call = try #require(server.service.calls.first)
        call.send(zeros(95))
        #expect(call.isWritable && call.bufferedBytes == 100)
        call.send(zeros(0))
        try server.send(RawFrame(type: RawFrame.windowUpdate, stream: 1, payload: bigEndian(85)))
        #expect(!call.isWritable && server.service.events.isEmpty)
        try server.send(RawFrame(type: RawFrame.windowUpdate, stream: 1, payload: bigEndian(1)))
        #expect(call.isWritable && server.service.events == ["writable"])
    }

    // MARK: Times

    @Test func aHelloHasExactlyItsTime() throws {
        let server = try EmbeddedServer { $0.handshakeTimeout = .seconds(77) }
        try server.send("PRI * HTTP")
        _ = try server.lines()
        try server.http2().sweep(now: server.acceptedAt + .seconds(77) - moment)
        #expect(try server.lines().isEmpty)
        try server.http2().sweep(now: server.acceptedAt + .seconds(77))
        #expect(try server.lines() == ["goodbye after 0: 4"] && server.rejections.all == ["handshake"])
    }

    @Test func aSilentClientIsPingedOnceAndThenDropped() throws {
        let server = try EmbeddedServer {
            $0.keepaliveInterval = .seconds(70)
            $0.keepaliveTimeout = .seconds(30)
        }
        try server.sendHello()
        let connection = try server.http2()
        let due = connection.lastReadAt + .seconds(70)
        var seen: [[String]] = []
        for now in [due - moment, due, due + .seconds(30) - moment] {
            connection.sweep(now: now)
            seen.append(try server.lines())
        }
        #expect(seen == [[], ["ping"], []] && server.isOpen)
        connection.sweep(now: due + .seconds(30))
        #expect(!server.isOpen)
    }

    @Test(arguments: [false, true]) func aClientThatDoesNotReadIsDroppedUnlessItReadsAgain(readsAgain: Bool) throws {
        let server = try EmbeddedServer {
            $0.stalledConnectionTimeout = .seconds(40)
            $0.keepaliveInterval = .hours(9)
            $0.idleTimeout = .hours(9)
        }
        try server.sendHello()
        let connection = try server.http2()
        func read(_ reads: Bool) {
            server.channel.isWritable = reads
            server.channel.pipeline.fireChannelWritabilityChanged()
        }
        read(false)
        let due = try #require(connection.unwritableSince) + .seconds(40)
        connection.sweep(now: due - moment)
        #expect(server.isOpen)
        if readsAgain { read(true) }
        connection.sweep(now: due)
        #expect(server.isOpen == readsAgain && server.rejections.all == (readsAgain ? [] : ["unread"]))
    }

    @Test func aConnectionIsIdleFromTheEndOfItsLastCall() throws {
        let server = try EmbeddedServer { $0.idleTimeout = .seconds(50) }
        try server.sendHello()
        let call = try server.call(1)
        let connection = try server.http2()
        connection.sweep(now: server.acceptedAt + .seconds(51))
        server.loop.now = server.acceptedAt + .seconds(60)
        call.finish(.ok)
        #expect(try server.lines() == ["1: grpc-status=0"])
        connection.sweep(now: server.acceptedAt + .seconds(110) - moment)
        #expect(try server.lines().isEmpty)
        connection.sweep(now: server.acceptedAt + .seconds(110))
        #expect(try server.lines() == ["goodbye after \(Int32.max): 0", "ping"])
    }

    @Test func aSilentConnectionSleepsOnlyUntilItsNextTimeLimit() throws {
        for isWatching in [false, true] {
            let server = try EmbeddedServer {
                $0.idleTimeout = .seconds(50)
                $0.keepaliveInterval = .seconds(500)
            }
            try server.sendHello()
            let connection = try server.http2()
            if isWatching { try server.request(1, EmbeddedServer.stream) }
            let due = isWatching ? connection.lastReadAt + .seconds(500) : connection.idleSince + .seconds(50)
            #expect(connection.sleeps(until: due - moment) && !connection.sleeps(until: due))
        }
    }

    @Test func inputAndOutputWakeAConnectionAndWhatIsUnfinishedKeepsItAwake() throws {
        let server = try EmbeddedServer()
        let soon = server.acceptedAt + .seconds(1)
        try server.sendHello(window: 1)
        let connection = try server.http2()
        #expect(connection.sleeps(until: soon))
        let call = try server.call(1)
        #expect(!connection.isAsleep && connection.sleeps(until: soon))
        call.respond([1])
        #expect(try server.lines().isEmpty == false)
        #expect(!connection.isAsleep && !connection.sleeps(until: soon), "the response is not read")

        let other = try EmbeddedServer()
        try other.sendHello()
        try other.request(1, EmbeddedServer.unary)
        #expect(try !other.http2().sleeps(until: soon), "the request has not arrived")
    }

    @Test func aRequestThatNeverArrivesAndAResponseThatIsNeverReadEnd() throws {
        let server = try EmbeddedServer {
            $0.requestReceiveTimeout = .seconds(40)
            $0.stalledStreamTimeout = .seconds(90)
        }
        try server.sendHello(window: 0)
        let unread = try server.call(1)
        try server.request(3, EmbeddedServer.unary)
        let start = server.loop.now
        unread.respond([1])
        let connection = try server.http2()
        var seen = [try server.lines()]
        for now in [
            start + .seconds(40) - moment, start + .seconds(40), start + .seconds(90) - moment, start + .seconds(90),
        ] {
            connection.sweep(now: now)
            seen.append(try server.lines())
        }
        let late = ["3: grpc-status=4 grpc-message=grpc: request message not received", "3: reset 0"]
        #expect(seen == [["1: head"], [], late, [], ["1: reset 2"]])
        #expect(unread.code == .unavailable && server.usage.responses == 0)
    }

    @Test func aDrainServesNoCallAfterItsLastGoodbyeAndEndsInTime() throws {
        let server = try EmbeddedServer { $0.drainTimeout = .seconds(3000) }
        try server.sendHello()
        try server.request(1, EmbeddedServer.stream)
        server.loop.beginDrain()
        let ping = try #require(try server.frames().last)
        try server.send(RawFrame(type: RawFrame.ping, flags: RawFrame.ack, payload: zeros(8)))
        #expect(try server.lines().isEmpty, "that answers another ping")
        try server.send(RawFrame(type: RawFrame.ping, flags: RawFrame.ack, payload: ping.payload))
        try server.request(3, EmbeddedServer.unary, [1])
        #expect(try server.lines() == ["goodbye after 1: 0"] && server.service.calls.count == 1)

        try server.http2().sweep(now: server.acceptedAt + .seconds(2999))
        #expect(server.isOpen)
        try server.http2().sweep(now: .now() + .seconds(3000))
        #expect(!server.isOpen && server.service.events == ["draining", "closed cancelled"])
    }
}
