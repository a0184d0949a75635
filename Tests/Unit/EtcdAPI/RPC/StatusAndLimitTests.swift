// Values that need no connection: gRPC's names and codes, addresses, the limits from the settings, sums of counters.
import MoonraftBase
import NIOCore
import NIOEmbedded
import Testing

@testable import MoonraftRPC

@Suite struct StatusAndLimitTests {
    /// The names are labels of metrics.
    @Test func codesHaveTheNumbersAndNamesOfGRPC() {
        let names = """
            OK Canceled Unknown InvalidArgument DeadlineExceeded NotFound AlreadyExists PermissionDenied \
            ResourceExhausted FailedPrecondition Aborted OutOfRange Unimplemented Internal Unavailable DataLoss \
            Unauthenticated
            """
        #expect((0...17).compactMap { RPCCode(rawValue: $0)?.name }.joined(separator: " ") == names)
        #expect("\(RPCStatus(.notFound, "x"))" == "rpc error: code = NotFound desc = x")
    }

    @Test func addressesAreWrittenAsGoWritesThemAndOnlyLoopbackIsLocal() throws {
        let cases = [
            ("127.0.0.1", "127.0.0.1:5", true), ("127.9.9.9", "127.9.9.9:5", true), ("::1", "[::1]:5", true),
            ("::ffff:127.0.0.1", "127.0.0.1:5", true), ("::ffff:10.0.0.1", "10.0.0.1:5", false),
            ("10.127.0.1", "10.127.0.1:5", false), ("2001:db8::1", "[2001:db8::1]:5", false),
            ("127::1", "[127::1]:5", false),
        ]
        for (host, text, isLocal) in cases {
            let peer = PeerAddress(try SocketAddress(ipAddress: host, port: 5))
            #expect(peer.description == text && peer.isLocal == isLocal, "\(host)")
        }
        let socket = PeerAddress(try SocketAddress(unixDomainSocketPath: "/run/x"))
        #expect(socket.description == "/run/x" && socket.isLocal)
        #expect(PeerAddress(nil).description == "unknown" && !PeerAddress(nil).isLocal)
    }

    @Test func everySettingReachesItsOwnLimit() {
        var limits = ConnectionLimits()
        var keepalive = KeepaliveLimits()
        limits.maxConcurrentStreams = 1
        limits.unreadBytes = 2
        limits.headerListBytes = 3
        limits.requestTimeout = .milliseconds(2200)
        limits.idleTimeout = .milliseconds(3300)
        limits.drainTimeout = .milliseconds(4400)
        keepalive.minimumTime = .milliseconds(5500)
        keepalive.interval = .milliseconds(6600)
        keepalive.timeout = .milliseconds(7700)
        let made = RPCServerConfiguration(limits, keepalive, requestBytes: 256 << 10, streamBufferBytes: 400)

        #expect([made.maxConcurrentStreams, made.maxBufferedBytesPerConnection, made.maxHeaderListBytes] == [1, 2, 3])
        let times = [
            made.requestReceiveTimeout, made.idleTimeout, made.drainTimeout,
            made.keepaliveMinInterval, made.keepaliveInterval, made.keepaliveTimeout,
        ]
        #expect(times == (2...7).map { TimeAmount.milliseconds($0 * 1100) })
        #expect(made.writeBufferHighWaterBytes == 400 && made.writeBufferLowWaterBytes == 100)
        // etcd allows 512 KiB more than the request, and Base64 needs a third more than that.
        #expect(made.maxReceiveMessageBytes == 768 << 10 && made.maxHTTPBodyBytes > 1 << 20)

        limits.idleTimeout = .zero
        keepalive.interval = .zero
        let never = RPCServerConfiguration(limits, keepalive)
        #expect(min(never.idleTimeout, never.keepaliveInterval) > .hours(24 * 300))
    }

    @Test func theCountersOfTwoLoopsAddUp() {
        var one = ServerStatistics(methodCount: 1)
        one.bytesIn = 1
        one.bytesOut = 2
        one.messageBytesIn = 3
        one.messageBytesOut = 4
        one.connectionsAccepted = 5
        one.unknownMethods = 6
        one.connectionsOpen = 7
        one.streamsOpen = 8
        one.started = [9]
        one.handled = [10]
        one.messagesReceived = [11]
        one.messagesSent = [12]
        one.rejections = [13]
        let method = MethodID(rawValue: 0)
        one.durations.observe(method, isOK: true, nanoseconds: 500_000_000)
        one.durations.observe(method, isOK: false, nanoseconds: 2_000_000_000)

        var sum = ServerStatistics(methodCount: 0)
        for _ in 0..<2 { sum.add(one) }
        var numbers = [sum.bytesIn, sum.bytesOut, sum.messageBytesIn, sum.messageBytesOut, sum.connectionsAccepted]
        numbers += [sum.unknownMethods, UInt64(sum.connectionsOpen), UInt64(sum.streamsOpen)]
        numbers += [sum.started, sum.handled, sum.messagesReceived, sum.messagesSent, sum.rejections].compactMap(
            \.first)
        #expect(numbers == (1...13).map { UInt64(2 * $0) })
        #expect([true, false].map { sum.durations.doubling(method, isOK: $0).sum } == [1, 4])
        #expect(sum.durations.decimal(method).sum == 5 && sum.durations.decimal(method).counts.reduce(0, +) == 4)
    }

    @Test func timeoutsHaveSixUnits() {
        let read = ["7n", "7u", "7m", "7S", "7M", "7H"].map {
            Array($0.utf8).withUnsafeBytes(RequestHead.parseTimeout)?.nanoseconds
        }
        #expect(read == [7, 7_000, 7_000_000, 7_000_000_000, 420_000_000_000, 25_200_000_000_000])
    }

    @Test func aKeepaliveTimeoutOfZeroNeverCloses() {
        var keepalive = KeepaliveLimits()
        keepalive.timeout = .zero
        #expect(RPCServerConfiguration(ConnectionLimits(), keepalive).keepaliveTimeout > .hours(24))
    }
}
