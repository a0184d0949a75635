// Turns of connections, with a clock that only the work of a handler moves.
import NIOCore
import NIOEmbedded
import Testing

@testable import MoonraftRPC

/// Asks for logins, and knows one token.
final class TokenIdentifier: ClientIdentifier {
    var requiresLogin = true

    func identifies(_ call: ServerCall) -> Bool { call.metadata.string("authorization") == "good" }
}

@Suite struct ReadPacerTests {
    /// A connection on which each byte takes one millisecond.
    private final class Paced: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        let channel = EmbeddedChannel()
        let share: ClientShare
        private(set) var events = ""
        private var now = NIODeadline.uptimeNanoseconds(0)

        init(isUnauthenticated: Bool) throws {
            var limits = RPCServerConfiguration()
            limits.sliceBytes = 2
            limits.quantum = .milliseconds(4)
            limits.unauthenticatedSliceBytes = 1
            limits.unauthenticatedQuantum = .milliseconds(2)
            limits.unauthenticatedTimeDivisor = 5
            let loop = ServerLoop(eventLoop: channel.eventLoop, index: 0, configuration: limits)
            loop.loginPolicy = isUnauthenticated ? TokenIdentifier() : nil
            share = ClientShare(loop)
            let meter = ReadPacer.Meter(share) { [unowned self] in now }
            try channel.pipeline.syncOperations.addHandlers(ReadPacer(meter, isAtSocket: true), self)
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let text = String(buffer: unwrapInboundIn(data))
            now = now + .milliseconds(Int64(text.count))
            events += text
        }

        func channelReadComplete(context: ChannelHandlerContext) { events += "|" }
        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) { events += "end" }

        /// Like the TLS handler after a handshake, it does not ask for more input.
        func send(_ text: String) throws { try channel.writeInbound(ByteBuffer(string: text)) }

        func wait(untilMilliseconds time: Int64) {
            let deadline = NIODeadline.uptimeNanoseconds(0) + .milliseconds(time)
            now = max(now, deadline)
            channel.embeddedEventLoop.advanceTime(to: deadline)
        }
    }

    @Test func aClientGoesOnAsSoonAsTheOthersHaveHadTheirQuantum() throws {
        let client = try Paced(isUnauthenticated: false)
        try client.send("abcdefghij")
        #expect(client.events == "abcd|")
        client.wait(untilMilliseconds: 1)
        #expect(client.events == "abcd|efgh|ij|")
    }

    @Test func anUnauthenticatedClientPausesAfterEachQuantumUntilItLogsIn() throws {
        let client = try Paced(isUnauthenticated: true)
        try client.send("abcdefghij")
        client.wait(untilMilliseconds: 9)
        #expect(client.events == "ab|")
        client.wait(untilMilliseconds: 11)
        #expect(client.events == "ab|cd|")
        client.share.trust()
        client.wait(untilMilliseconds: 22)
        #expect(client.events == "ab|cd|efgh|ij|")
    }

    @Test func anUnauthenticatedClientPaysForWorkThatWasDoneAfterAWait() throws {
        let client = try Paced(isUnauthenticated: true)
        client.share.unchargedTime = .milliseconds(4)
        try client.send("a")
        client.wait(untilMilliseconds: 19)
        #expect(client.events == "|")
        client.wait(untilMilliseconds: 21)
        #expect(client.events == "|a|")
    }

    @Test func anUnauthenticatedClientThatSendsLittleNeverWaits() throws {
        let client = try Paced(isUnauthenticated: true)
        for round in 1...5 {
            try client.send("a")
            client.wait(untilMilliseconds: Int64(6 * round))
        }
        #expect(client.events == "a|a|a|a|a|")
    }

    @Test func theEndOfTheInputComesAfterAllOfIt() throws {
        let client = try Paced(isUnauthenticated: false)
        try client.send("abcdef")
        client.channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        client.wait(untilMilliseconds: 1)
        #expect(client.events == "abcd|ef|end")
    }

    @Test func nothingIsReadWhileTheClientTakesNoOutput() throws {
        let client = try Paced(isUnauthenticated: false)
        client.channel.isWritable = false
        try client.send("abcdef")
        client.wait(untilMilliseconds: 100)
        #expect(client.events == "abcd|")
        client.channel.isWritable = true
        client.channel.pipeline.fireChannelWritabilityChanged()
        client.wait(untilMilliseconds: 101)
        #expect(client.events == "abcd|ef|")
    }

    @Test func busyUnauthenticatedClientsShareOnePartOfTheTime() {
        var limits = RPCServerConfiguration()
        limits.unauthenticatedTimeDivisor = 5
        limits.maxUnauthenticatedPause = .milliseconds(17)
        let start = NIODeadline.uptimeNanoseconds(0)
        var budget = QuantumBudget(limits, now: start)
        var amongThree: [TimeAmount] = []
        var amongMany: [TimeAmount] = []
        for _ in 0..<4 {
            budget.spend(.milliseconds(1))
            amongThree.append(budget.nextUnauthenticatedQuantum(competitors: 2) - start)
            amongMany.append(budget.nextUnauthenticatedQuantum(competitors: 100) - start)
            budget.beginQuantum(now: start, afterPause: true)
        }
        #expect(amongThree == [5, 10, 15, 15].map(TimeAmount.milliseconds))
        #expect(amongMany == [5, 10, 15, 18].map(TimeAmount.milliseconds))
    }
}
