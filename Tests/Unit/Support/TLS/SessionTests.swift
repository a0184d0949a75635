import NIOCore
import Testing

@testable import MoonraftTLS

@Suite struct SessionTests {
    private let authority = TestAuthority.shared

    private func openPair(_ version: TLSContext.Version = .tls13) throws -> SessionPair {
        var options = authority.serverOptions()
        options.maxVersion = version
        let pair = try SessionPair(authority.clientOptions(), options)
        #expect(pair.handshake().isComplete)
        return pair
    }

    @Test(arguments: TLSContext.Version.allCases)
    func bothVersionsAgreeOnTheProtocol(version: TLSContext.Version) throws {
        let pair = try openPair(version)
        #expect(pair.server.peer.protocolName == "h2")
        #expect(pair.client.peer.version == (version == .tls13 ? "TLSv1.3" : "TLSv1.2"))
        #expect(pair.server.peer.commonName == nil)
    }

    @Test func aHandshakeMayArriveByteByByte() throws {
        var pair = try SessionPair(authority.clientOptions(), authority.serverOptions())
        pair.chunkBytes = 1
        #expect(pair.handshake().isComplete)
    }

    /// Records are cut at every place, and several arrive at once.
    @Test(arguments: TLSContext.Version.allCases)
    func dataMayBeCutAnywhere(version: TLSContext.Version) throws {
        let pair = try openPair(version)
        let messages = ["one", "", "three and a bit more", "4"]
        var wire = ByteBuffer()
        for cut in 0..<200 {
            wire.clear()
            for message in messages { #expect(pair.client.encrypt(ByteBuffer(string: message), into: &wire)) }
            let cut = min(cut, wire.readableBytes)
            var text = ByteBuffer()
            for chunk in [wire.getSlice(at: 0, length: cut), wire.getSlice(at: cut, length: wire.readableBytes - cut)] {
                #expect(pair.server.decrypt(chunk ?? ByteBuffer(), into: &text) == .wantsInput)
            }
            #expect(String(buffer: text) == messages.joined())
        }
    }

    /// A flush of many small messages costs one record, and a large one as few as possible.
    @Test func aFlushIsFewRecords() throws {
        let pair = try openPair()
        for (bytes, records) in [(1, 1), (16_384, 1), (16_385, 2), (300_000, 19)] {
            let data = ByteBuffer(repeating: 7, count: bytes)
            var wire = ByteBuffer()
            #expect(pair.server.encrypt(data, into: &wire))
            #expect(pair.server.takeOutput() == nil)
            var count = 0
            var rest = wire
            while rest.readableBytes > 0 {
                rest.moveReaderIndex(forwardBy: 3)
                let length = rest.readInteger(as: UInt16.self) ?? 0
                rest.moveReaderIndex(forwardBy: Int(length))
                count += 1
            }
            #expect(count == records)
            var received = ByteBuffer()
            #expect(pair.client.decrypt(wire, into: &received) == .wantsInput)
            #expect(received == data)
        }
    }

    @Test func aChangedRecordEndsTheSession() throws {
        let pair = try openPair()
        var wire = ByteBuffer()
        #expect(pair.client.encrypt(ByteBuffer(string: "secret"), into: &wire))
        let last = wire.writerIndex - 1
        wire.setInteger((wire.getInteger(at: last, as: UInt8.self) ?? 0) ^ 1, at: last)
        var text = ByteBuffer()
        #expect(pair.server.decrypt(wire, into: &text) == .failed)
        #expect(text.readableBytes == 0)
        #expect(!pair.server.failure.isEmpty)
        #expect(!pair.server.encrypt(ByteBuffer(string: "more"), into: &wire))
    }

    @Test func aCloseIsDistinguishedFromACut() throws {
        let pair = try openPair()
        pair.client.close()
        let goodbye = try #require(pair.client.takeOutput())
        var text = ByteBuffer()
        #expect(pair.server.decrypt(goodbye, into: &text) == .ended)
    }

    @Test func garbageIsRejectedWithoutHarm() throws {
        var random = SystemRandomNumberGenerator()
        let context = try TLSContext(authority.serverOptions())
        for length in 1...300 {
            let session = try #require(TLSSession(context))
            var bytes = ByteBuffer(bytes: (0..<length).map { _ in UInt8.random(in: 0...255, using: &random) })
            // A handshake record of this length, so that OpenSSL looks further.
            if length % 2 == 0 { bytes.setBytes([22, 3, 1, 0, UInt8(min(length, 255))], at: 0) }
            #expect(session.handshake(&bytes) != .done)
        }
    }
}
