import CMoonraftSupport
import MoonraftBase
import MoonraftDisk
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import NIOConcurrencyHelpers
import NIOCore
import Testing

@testable import MoonraftPeering

@Suite struct SnapshotTransferTests {
    private let metadata = SnapshotMetadata(index: 1000, term: 7, confState: ConfState(voters: [1, 2]))

    private var message: Message { Message(from: 1, to: 2, term: 8, body: .snapshot(metadata)) }

    private func content(_ count: Int) -> [UInt8] {
        var random = SplitMix(state: 11)
        var bytes: [UInt8] = []
        bytes.reserveCapacity(count + 8)
        while bytes.count < count { bytes += littleEndianBytes(random.next()) }
        return Array(bytes[..<count])
    }

    /// Member 1, which sends, and member 2.
    private func pair(_ configuration: PeerConfiguration = quickConfiguration()) throws -> (TestPeer, TestPeer) {
        let one = try TestPeer(1)
        let two = try TestPeer(2, configuration: configuration)
        for peer in [one, two] { peer.transport.setMembers([one.member, two.member], removed: []) }
        #expect(eventually { one.inbox.now.reachable == [2] && two.inbox.now.reachable == [1] })
        return (one, two)
    }

    /// Sends and waits for the outcome.
    private func send(_ peer: TestPeer, _ bytes: [UInt8]) -> Bool? { send(peer, BytesSource(bytes)) }

    private func send(_ peer: TestPeer, _ source: any ByteSource, as other: Message? = nil) -> Bool? {
        let outcome = NIOLockedValueBox<Bool?>(nil)
        peer.transport.sendSnapshot(other ?? message, source: source) { result in
            outcome.withLockedValue { $0 = result == .delivered }
        }
        // The receiver syncs the file, and a sync may take seconds.
        _ = (0..<6).contains { _ in eventually { outcome.withLockedValue { $0 } != nil } }
        return outcome.withLockedValue { $0 }
    }

    /// A connection of member 1 that was accepted for a snapshot.
    private func welcomed(_ peer: TestPeer) -> RawSocket {
        let socket = RawSocket(port: peer.port)
        socket.send(.hello, Hello(purpose: .snapshot, sender: identity(1), targetID: 2).encoded())
        #expect(socket.readFrame()?.kind == .welcome)
        // The digests of an earlier transfer follow, and an empty frame ends them.
        while let digests = socket.readFrame(), !digests.payload.isEmpty { #expect(digests.kind == .snapshotDigests) }
        return socket
    }

    private func header(_ length: Int) -> [UInt8] {
        littleEndianBytes(UInt64(length)) + PeerMessage.raft(message).encoded()
    }

    private func checksum(_ bytes: [UInt8]) -> [UInt8] {
        littleEndianBytes(bytes.withUnsafeBytes { moonraft_crc32c(0, $0.baseAddress, $0.count) })
    }

    @Test func aFileArrivesWholeAndDurable() throws {
        let (one, two) = try pair()
        defer { one.close(); two.close() }
        // Several full chunks and a partial one, more than may wait for the disk.
        let bytes = content(5_000_017)
        #expect(send(one, bytes) == true)
        let arrived = two.inbox.now.snapshots
        #expect(arrived.count == 1)
        #expect(arrived.first?.0 == message)
        #expect(arrived.first?.2 == 1)
        let name = "0000000000000007-00000000000003e8.snapshot"
        #expect(SnapshotFileName.durable(metadata) == name)
        #expect(arrived.first?.1 == "\(two.directory.path)/\(name)")
        #expect(TemporaryDirectory.read(arrived.first?.1 ?? "") == bytes)
        #expect(two.directory.names == [name])
        #expect(one.counters(2)?[.snapshotsSent] == 1)
        #expect(one.counters(2)?[.snapshotsSending] == 0)
        #expect(two.counters(1)?[.snapshotsReceived] == 1)
        // The same once more: the name is free again, and the file is replaced.
        #expect(send(one, [1, 2, 3]) == true)
        #expect(TemporaryDirectory.read("\(two.directory.path)/\(name)") == [1, 2, 3])
    }

    /// Twenty chunks at ten a second take two seconds, minus the first chunk and a second one that may follow at
    /// once.
    @Test func theRateIsKept() throws {
        var configuration = quickConfiguration()
        configuration.snapshotChunkBytes = 1000
        configuration.snapshotBytesPerSecond = 10_000
        let one = try TestPeer(1, configuration: configuration)
        let two = try TestPeer(2)
        defer { one.close(); two.close() }
        for peer in [one, two] { peer.transport.setMembers([one.member, two.member], removed: []) }
        #expect(eventually { one.inbox.now.reachable == [2] })
        let start = NIODeadline.now()
        #expect(send(one, content(20_000)) == true)
        #expect(NIODeadline.now() - start >= .milliseconds(1_800))
        // The limit is lifted if the transfer is told to hurry.
        let hurried = NIODeadline.now()
        let outcome = NIOLockedValueBox<Bool?>(nil)
        one.transport.sendSnapshot(message, source: BytesSource(content(200_000))) { result in
            outcome.withLockedValue { $0 = result == .delivered }
        }
        #expect(eventually { one.counters(2)?[.snapshotsSending] == 1 })
        one.transport.paceSnapshots(SnapshotPace(bytesPerSecond: 1000, awaited: [2]))
        #expect(eventually { outcome.withLockedValue { $0 } == true })
        #expect(NIODeadline.now() - hurried < .seconds(10))
        #expect(one.inbox.hasNote("goes on without a bound on its rate: the quorum waits for it"))
        one.transport.paceSnapshots(SnapshotPace(awaited: [9]))
        // The source is released when the transfer ends, also when it ends early.
        weak var source: BytesSource?
        do {
            let late = BytesSource(content(20_000))
            source = late
            one.transport.sendSnapshot(message, source: late) { _ in }
        }
        #expect(eventually { two.directory.names.contains { $0.hasSuffix(".part") } })
        two.close()
        #expect(eventually { source == nil })
    }

    @Test func theRateThatClientsTolerateIsKept() throws {
        let (one, two) = try pair()
        defer { one.close(); two.close() }
        one.transport.paceSnapshots(SnapshotPace(bytesPerSecond: 4 << 20))
        let start = NIODeadline.now()
        #expect(send(one, [UInt8](repeating: 1, count: 2 << 20)) == true)
        #expect(NIODeadline.now() - start >= .milliseconds(370))
    }

    @Test func messagesGoOnMeanwhile() throws {
        var configuration = quickConfiguration()
        configuration.snapshotTakeoverSilence = .hours(1)
        let (one, two) = try pair(configuration)
        defer { one.close(); two.close() }
        let socket = welcomed(two)
        socket.send(.snapshotHeader, header(1000))
        socket.send(.snapshotChunk, content(10))
        one.transport.send([heartbeat(1, 2, 1)])
        #expect(eventually { two.inbox.now.messages == [heartbeat(1, 2, 1)] })
        // Only one snapshot is received at a time.
        #expect(send(one, content(1000)) == false)
        #expect(one.inbox.hasNote("is receiving another snapshot already"))
        // The slow transfer continues undisturbed; after it the next one is accepted.
        socket.send(.snapshotChunk, Array(content(1000)[10...]))
        socket.send(.snapshotEnd, checksum(content(1000)))
        let response = socket.readFrame()
        #expect(response?.kind == .snapshotResult && response?.payload == [0])
        #expect(two.inbox.now.snapshots.count == 1)
        #expect(send(one, content(1000)) == true)
    }

    /// Member 1 has become silent during its transfer. Member 3 leads now.
    @Test func aSilentOldLeaderDoesNotKeepOutTheSnapshotOfTheNewOne() throws {
        let peers = try (1...3).map { try TestPeer($0) }
        defer { for peer in peers { peer.close() } }
        for peer in peers { peer.transport.setMembers(peers.map(\.member), removed: []) }
        let one = peers[0]
        let two = peers[1]
        let three = peers[2]
        #expect(eventually { peers.allSatisfy { $0.inbox.now.reachable.count == 2 } })
        func report(_ peer: TestPeer, term: Term, _ body: Message.Body) {
            let message = PeerMessage.raft(Message(from: peer.id, to: 2, term: term, body: body))
            peer.transport.send([message])
            #expect(eventually { two.inbox.now.messages.contains(message) })
        }
        let socket = welcomed(two)
        // The heartbeat of an earlier leader may come late, before the header or after it.
        report(three, term: 7, .heartbeat(commit: 0, round: 1))
        socket.send(.snapshotHeader, header(1000))
        socket.send(.snapshotChunk, content(10))
        #expect(eventually { two.directory.names.count == 1 })
        report(three, term: 7, .heartbeat(commit: 0, round: 2))
        report(one, term: 8, .heartbeat(commit: 0, round: 1))
        report(three, term: 9, .heartbeatResponse(round: 1))
        #expect(two.counters(1)?[.snapshotsReceiving] == 1, "none of these shows a new leader")

        report(three, term: 9, .heartbeat(commit: 0, round: 1))
        #expect(socket.readFrame()?.payload == [1] + Array("member 3 leads in term 9".utf8))
        let next = Message(from: 3, to: 2, term: 9, body: .snapshot(metadata))
        #expect(send(three, BytesSource(content(1000)), as: next) == true)
        #expect(two.directory.names.count == 1)
    }

    @Test func brokenTransfersLeaveNothing() throws {
        let (one, two) = try pair()
        defer { one.close(); two.close() }
        let bytes = content(1000)
        let spoofed =
            littleEndianBytes(UInt64(1000))
            + PeerMessage.raft(Message(from: 9, to: 2, term: 8, body: .snapshot(metadata))).encoded()
        var huge = header(1000)
        huge.replaceSubrange(..<8, with: [255, 255, 255, 255, 255, 255, 255, 255])
        let table: [(name: String, frames: [(FrameKind, [UInt8])], text: String)] = [
            (
                "a wrong checksum",
                [(.snapshotHeader, header(1000)), (.snapshotChunk, bytes), (.snapshotEnd, [1, 2, 3, 4])],
                "its sender says 4030201"
            ),
            (
                "too few bytes",
                [(.snapshotHeader, header(1001)), (.snapshotChunk, bytes), (.snapshotEnd, checksum(bytes))],
                "ended too early"
            ),
            ("too many bytes", [(.snapshotHeader, header(999)), (.snapshotChunk, bytes)], "more bytes than announced"),
            ("no bytes", [(.snapshotHeader, header(0))], "snapshot of 0 bytes"),
            ("a giant", [(.snapshotHeader, huge)], "snapshot of 18446744073709551615 bytes"),
            ("no header", [(.snapshotChunk, bytes)], "unexpected frame"),
            (
                "two headers",
                [(.snapshotHeader, header(1000)), (.snapshotChunk, bytes), (.snapshotHeader, header(1000))],
                "unexpected frame"
            ),
            ("a short header", [(.snapshotHeader, [1, 2, 3])], "malformed header"),
            (
                "garbage for a message", [(.snapshotHeader, littleEndianBytes(UInt64(10)) + [1, 2, 3])],
                "malformed snapshot message"
            ),
            (
                "another message", [(.snapshotHeader, littleEndianBytes(UInt64(10)) + heartbeat(1, 2, 1).encoded())],
                "no snapshot message"
            ),
            ("a spoofed sender", [(.snapshotHeader, spoofed)], "no snapshot message of its sender"),
            (
                "a block that is not there", [(.snapshotHeader, header(1 << 20)), (.snapshotKeep, [])],
                "no block to keep"
            ),
            ("a block beyond the end", [(.snapshotHeader, header(1000)), (.snapshotKeep, [])], "more bytes than"),
            ("an empty chunk", [(.snapshotHeader, header(1000)), (.snapshotChunk, [])], "more bytes than announced"),
        ]
        for (name, frames, text) in table {
            let socket = welcomed(two)
            for (kind, payload) in frames { socket.send(kind, payload) }
            let response = socket.readFrame()
            #expect(response?.kind == .snapshotResult && response?.payload.first == 1, "\(name)")
            let reported = String(decoding: response?.payload.dropFirst() ?? [], as: UTF8.self)
            #expect(reported.contains(text), "\(name): \(reported)")
            #expect(socket.readToEnd() == [], "\(name)")
            #expect(eventually { two.directory.names.isEmpty }, "\(name)")
        }
        #expect(two.counters(1)?[.snapshotReceiveFailures] == UInt64(table.count))
        #expect(two.inbox.now.snapshots.isEmpty)
        // And the next one arrives.
        #expect(send(one, bytes) == true)
    }

    /// Sends the first bytes of a file, and returns the connection once the receiver has written them.
    private func begin(_ bytes: [UInt8], at peer: TestPeer) -> RawSocket {
        let socket = welcomed(peer)
        socket.send(.snapshotHeader, header(bytes.count + 1))
        socket.send(.snapshotChunk, bytes)
        let path = peer.directory.path + "/" + SnapshotFileName.arriving
        #expect(eventually { !peer.directory.names.isEmpty && TemporaryDirectory.read(path).count == bytes.count })
        return socket
    }

    /// The second block has changed since the first transfer. The next file is longer than what has arrived, or shorter.
    @Test(arguments: [(blocks: 6, reused: 3), (blocks: 3, reused: 2)])
    func anInterruptedTransferIsContinuedWithTheBlocksThatAreStillEqual(blocks: Int, reused: Int) throws {
        let (one, two) = try pair()
        defer { one.close(); two.close() }
        let block = SnapshotBlock.byteCount
        let first = content(7 * block)
        _ = begin(Array(first[..<(4 * block + 100)]), at: two)
        #expect(eventually { two.inbox.hasNote("the snapshot from member 1 failed") })

        var next = Array(first[..<(blocks * block + 7)])
        next[block + 5] ^= 1
        #expect(send(one, next) == true)
        #expect(TemporaryDirectory.read(two.inbox.now.snapshots.first?.1 ?? "") == next)
        #expect(one.inbox.hasNote("reused \(reused * block) of \(next.count) bytes"))
        #expect(try #require(one.counters(2))[.sentBytes] < next.count - (reused - 1) * block)
        #expect(two.directory.names == [SnapshotFileName.durable(metadata)])
    }

    @Test func aSilentTransferGivesWayToTheNextOneOfItsSender() throws {
        var configuration = quickConfiguration()
        configuration.snapshotTakeoverSilence = .zero
        let (one, two) = try pair(configuration)
        defer { one.close(); two.close() }
        let silent = begin(content(500), at: two)
        #expect(eventually { send(one, content(1000)) == true })
        #expect(silent.readFrame()?.payload == [1] + Array("its sender has begun another transfer".utf8))
    }

    @Test func theFileOfATransferThatNobodyContinuesIsRemoved() throws {
        var configuration = quickConfiguration()
        configuration.partialSnapshotLifetime = .milliseconds(100)
        let (one, two) = try pair(configuration)
        defer { one.close(); two.close() }
        _ = begin(content(500), at: two)
        #expect(eventually { two.directory.names.isEmpty })
        #expect(two.inbox.now.snapshots.isEmpty)
    }

    @Test func aSenderThatStopsIsGivenUp() throws {
        var configuration = quickConfiguration()
        configuration.snapshotIdleTimeout = .milliseconds(300)
        let (one, two) = try pair(configuration)
        defer { one.close(); two.close() }
        let socket = welcomed(two)
        socket.send(.snapshotHeader, header(1000))
        socket.send(.snapshotChunk, content(500))
        let response = socket.readFrame()
        #expect(response.map { String(decoding: $0.payload.dropFirst(), as: UTF8.self) } == "no progress")
        #expect(two.directory.names == [SnapshotFileName.arriving])
    }

    @Test func aSenderThatSendsNoHeaderIsGivenUpLikeAHandshake() throws {
        var configuration = quickConfiguration()
        configuration.handshakeTimeout = .seconds(2)
        configuration.snapshotIdleTimeout = .hours(1)
        let (one, two) = try pair(configuration)
        defer { one.close(); two.close() }
        #expect(welcomed(two).readFrame()?.payload == [1] + Array("no header".utf8))
    }

    @Test func aSilentMemberThatIsRemovedHoldsNoPlaceOfATransfer() throws {
        let one = try TestPeer(1)
        let silent = try SilentPeer(id: 2)
        defer { one.close(); silent.close() }
        one.transport.setMembers([Member(id: 2, name: "n2", peerURLs: [silent.url], clientURLs: [])], removed: [])
        let outcome = NIOLockedValueBox<Bool?>(nil)
        one.transport.sendSnapshot(message, source: BytesSource([1])) { result in
            outcome.withLockedValue { $0 = result == .delivered }
        }
        #expect(eventually { one.counters(2)?[.snapshotsSending] == 1 })
        one.transport.setMembers([], removed: [2])
        #expect(eventually { outcome.withLockedValue { $0 } == false })
        #expect(one.inbox.hasNote("the snapshot to member 2 failed: no longer a member"))
    }

    @Test func whatCannotBeSentFails() throws {
        let (one, two) = try pair()
        defer { one.close(); two.close() }
        // A source that fails in the middle of the second chunk.
        #expect(send(one, BytesSource(content(300_000), failsAt: 270_000)) == false)
        #expect(one.inbox.hasNote("the database has grown too much"))
        let unknown = NIOLockedValueBox<Bool?>(nil)
        let stranger = Message(from: 1, to: 99, term: 8, body: .snapshot(metadata))
        one.transport.sendSnapshot(stranger, source: BytesSource([1])) { result in
            unknown.withLockedValue { $0 = result == .delivered }
        }
        #expect(eventually { unknown.withLockedValue { $0 } == false })
        // The receiver has stopped.
        two.close()
        #expect(send(one, [1]) == false)
        #expect(one.counters(2)?[.snapshotSendFailures] == 2)
    }

    @Test func outgoingTransfersAreBounded() throws {
        var configuration = quickConfiguration()
        configuration.handshakeTimeout = .seconds(1)
        let one = try TestPeer(1, configuration: configuration)
        let mute = try SilentPeer(id: 2, responses: false)
        defer { one.close(); mute.close() }
        one.transport.setMembers(
            [Member(id: 2, name: "n2", peerURLs: ["http://127.0.0.1:1", mute.url], clientURLs: [])], removed: [])
        let outcomes = NIOLockedValueBox<[Int: Bool]>([:])
        for number in 0..<3 {
            one.transport.sendSnapshot(message, source: BytesSource([1])) { result in
                outcomes.withLockedValue { $0[number] = result == .delivered }
            }
        }
        #expect(eventually { outcomes.withLockedValue { $0[2] } == false })
        #expect(one.inbox.hasNote("2 others are in progress"))
        // The two others end because nobody responds to the handshake.
        #expect(eventually { outcomes.withLockedValue { $0.count } == 3 })
        #expect(one.inbox.hasNote("no response to the handshake"))
    }

    @Test func closingFailsTransfersAndLeftoversGoAtStart() throws {
        let (one, two) = try pair()
        let socket = welcomed(two)
        socket.send(.snapshotHeader, header(1000))
        socket.send(.snapshotChunk, content(500))
        #expect(eventually { two.directory.names.count == 1 })
        one.close()
        two.close()
        #expect(two.directory.names == [SnapshotFileName.arriving])

        let directory = try TemporaryDirectory()
        _ = directory.write("0000000000000001-0000000000000002.part", [1])
        _ = directory.write("0000000000000001-0000000000000003.snapshot", [1])
        _ = directory.write(SnapshotFileName.arriving, [1])
        try prepareSnapshotDirectory(directory.path)
        #expect(Set(directory.names) == ["0000000000000001-0000000000000003.snapshot", SnapshotFileName.arriving])
    }
}

/// A snapshot in memory.
final class BytesSource: ByteSource {
    private let bytes: [UInt8]
    private let failsAt: UInt64

    init(_ bytes: [UInt8], failsAt: UInt64 = .max) {
        self.bytes = bytes
        self.failsAt = failsAt
    }

    var byteCount: UInt64 { UInt64(bytes.count) }

    func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(DiskError) {
        let end = offset + UInt64(buffer.count)
        if end > failsAt { throw DiskError(.read, path: "memory", .snapshotTooOld) }
        buffer.copyBytes(from: bytes[Int(offset)..<Int(end)])
    }
}
