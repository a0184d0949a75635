import CMoonraftSupport
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import NIOCore
import Testing

@testable import MoonraftPeering

/// The frames in `bytes`, as kind and payload; throws as the connection would close.
private func frames(_ bytes: [UInt8], maxBytes: Int = 1 << 20) throws -> [(FrameKind, [UInt8])] {
    try bytes.withUnsafeBytes { raw in
        var found: [(FrameKind, [UInt8])] = []
        var offset = 0
        while let frame = try Frame.next(in: raw, at: offset, maxBytes: maxBytes) {
            found.append((frame.kind, Array(frame.payload)))
            offset = frame.end
        }
        return found
    }
}

@Suite struct FrameTests {
    @Test func theLayoutStays() {
        let checksum = [UInt8]([5, 1, 2]).withUnsafeBytes { moonraft_crc32c(0, $0.baseAddress, $0.count) }
        #expect(frame(.ping, [1, 2]) == [3, 0, 0, 0] + littleEndianBytes(checksum) + [5, 1, 2])
    }

    @Test func framesAreFoundOneAfterTheOther() throws {
        let found = try frames(frame(.message, [1, 2, 3]) + frame(.pong, []) + frame(.ping, [9])[..<8])
        #expect(found.map(\.0) == [.message, .pong])
        #expect(found.map(\.1) == [[1, 2, 3], []])
    }

    @Test func cutsWaitAndFlipsAreRejected() throws {
        let whole = frame(.message, Array(0..<40))
        for length in whole.indices { #expect(try frames(Array(whole[..<length])).isEmpty) }
        for position in whole.indices {
            for bit in 0..<8 {
                var flipped = whole
                flipped[position] ^= 1 << bit
                // A flipped length may make the decoder wait for more bytes. All other changes are rejected.
                #expect((try? frames(flipped))?.isEmpty != false)
            }
        }
    }

    @Test func lengthsAreBounded() {
        #expect(throws: FrameError.length(0, max: 100)) { try frames([0, 0, 0, 0], maxBytes: 100) }
        #expect(throws: FrameError.length(101, max: 100)) { try frames([101, 0, 0, 0], maxBytes: 100) }
        #expect(throws: FrameError.length(.max, max: 100)) {
            try frames([255, 255, 255, 255], maxBytes: 100)
        }
        let unknown = [UInt8]([77]).withUnsafeBytes { moonraft_crc32c(0, $0.baseAddress, 1) }
        #expect(throws: FrameError.unknownKind(77)) {
            try frames([1, 0, 0, 0] + littleEndianBytes(unknown) + [77])
        }
    }

    @Test func validHellosRoundTripAndHostileOnesAreRejected() throws {
        let member = Member(
            id: 5, name: "five", peerURLs: ["http://a:1", "http://b:2"], clientURLs: ["http://c:3"],
            isLearner: true)
        var sender = identity(9)
        sender.run = .max
        sender.peerInfo.incarnation = 7
        sender.peerInfo.isWaiting = true
        sender.peerInfo.membershipIndex = 8
        sender.peerInfo.candidacy.priority = 3
        sender.peerInfo.candidacy.syncTime = .milliseconds(4)
        sender.peerInfo.candidacy.quorumRoundTrip = .microseconds(5)
        sender.peerInfo.candidacy.reachedVoters = 2
        sender.peerInfo.manualMoveTerm = 6
        sender.peerInfo.precedence.copies = [7, .max]
        sender.peerInfo.fullService = [1...1, 5...(.max)]
        sender.peerInfo.disputedMembers = [8]
        let incarnations: [[UInt8]] = [[8, 1, 16, 5], [8, 3, 16, 6]]
        sender.peerInfo.incarnations = try #require(
            IncarnationTable(incarnations.map { try .init(serializedBytes: $0) }))
        var hello = Hello(
            purpose: .lookup, sender: sender, targetID: .max, members: [member, member])
        let bytes = hello.encoded()
        #expect(Array(bytes[..<8]) == Array("MRPEER".utf8) + [2, 0])
        #expect(try decode(bytes) == hello)
        hello.rejection = Rejection(code: .busy, message: "later")
        #expect(try decode(hello.encoded(), isRejection: true) == hello)
        for length in 0..<8 {
            #expect(throws: HelloError.notMoonraft) { try decode(Array(bytes[..<length])) }
        }
        for length in 8..<bytes.count { _ = try? decode(Array(bytes[..<length])) }
        for position in bytes.indices {
            for bit in 0..<8 {
                var flipped = bytes
                flipped[position] ^= 1 << bit
                if let other = try? decode(flipped) { #expect((try? decode(other.encoded())) == other) }
            }
        }
        #expect(throws: HelloError.protocolVersion(3)) { try decode(Array("MRPEER".utf8) + [3, 0]) }
        #expect(throws: HelloError.malformed) { try decode(Array(bytes[..<8])) }
        // A name that is not valid UTF-8.
        #expect(throws: HelloError.malformed) { try decode(Array(bytes[..<8]) + [8, 1, 0x2A, 1, 0xFF]) }
        let urls = [[UInt8]](repeating: [0x32, 1, 0x61], count: 65).flatMap { $0 }
        #expect(throws: HelloError.malformed) { try decode(Array(bytes[..<8]) + [8, 1] + urls) }
    }

    private func decode(_ bytes: [UInt8], isRejection: Bool = false) throws -> Hello {
        try bytes.withUnsafeBytes { try Hello(decoding: $0, isRejection: isRejection) }
    }

    @Test func peerURLsAreRead() {
        #expect(PeerEndpoint(url: "http://10.0.0.1:2380").map { "\($0.host) \($0.port)" } == "10.0.0.1 2380")
        #expect(PeerEndpoint(url: "https://[::1]:2380/").map { "\($0.host) \($0.port)" } == "::1 2380")
        for url in [
            "", "http://", "http://a", "http://a:b", "http://:1", "http://a:65536", "ftp://a:1", "http://a/b:1",
            "http://::1:5",
        ] {
            #expect(PeerEndpoint(url: url) == nil, "\(url)")
        }
    }
}
