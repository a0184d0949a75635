import Glibc
import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Testing

@testable import MoonraftPeering

/// A host that records everything it receives.
final class RecordingInbox: PeerInbox {
    struct Seen: Sendable {
        var messages: [PeerMessage] = []
        var calls = 0
        var signsOfLife: [MemberID] = []
        var gone: [MemberID] = []
        var reachable: [MemberID] = []
        var unreachable: [MemberID] = []
        var measured: [MemberID] = []
        var snapshots: [(Message, String, MemberID)] = []
        /// The peers that have said that this member was removed.
        var removal: [MemberID] { hellos.filter { $0.rejection == .removed }.map(\.peer) }
        var plugins: [[String]] = []
        var notes: [String] = []
        var hellos: [PeerHello] = []
    }

    /// The replica's response to a Hello; nil accepts the peer.
    let verdict = NIOLockedValueBox<@Sendable (PeerHello) -> HandshakeRejection?>({ _ in nil })
    let transport = NIOLockedValueBox<PeerTransport?>(nil)
    let seen = NIOLockedValueBox(Seen())
    let cluster: ClusterDescription

    init(cluster: ClusterDescription) { self.cluster = cluster }

    var now: Seen { seen.withLockedValue { $0 } }

    func received(_ messages: [PeerMessage], from: MemberID) {
        seen.withLockedValue { seen in
            seen.messages += messages
            seen.calls += 1
        }
    }
    func receiving(from id: MemberID) { seen.withLockedValue { $0.signsOfLife.append(id) } }
    func introduced(_ hello: PeerHello) {
        seen.withLockedValue { $0.hellos.append(hello) }
        guard let handshake = hello.handshake else { return }
        let rejection = verdict.withLockedValue { $0 }(hello)
        transport.withLockedValue { $0 }?.respond(handshake: handshake, rejection)
    }
    func peerGone(_ id: MemberID) { seen.withLockedValue { $0.gone.append(id) } }
    func peerReachable(_ id: MemberID) { seen.withLockedValue { $0.reachable.append(id) } }
    func peerUnreachable(_ id: MemberID) { seen.withLockedValue { $0.unreachable.append(id) } }
    func roundTripMeasured(to id: MemberID, _ time: Duration) { seen.withLockedValue { $0.measured.append(id) } }
    func verifySnapshot(_ message: Message, file: String) -> String? { nil }
    func snapshotSaved(took: Duration, syncTime: Duration) {}
    func snapshotArrived(_ message: Message, file: String, from: MemberID) {
        seen.withLockedValue { $0.snapshots.append((message, file, from)) }
    }
    func receivedHello(_ peer: PeerIdentity) {
        seen.withLockedValue { $0.plugins.append(peer.gossip["plugins"] ?? []) }
    }
    func report(_ event: NodeLogEvent) { seen.withLockedValue { $0.notes.append("\(event)") } }

    func note(_ level: PeerNoteLevel, _ text: String) { seen.withLockedValue { $0.notes.append(text) } }
    func received(_ request: JoinRequest) {}
    func lookup() -> ClusterDescription { cluster }

    func hasNote(_ text: String) -> Bool { now.notes.contains { $0.contains(text) } }
}

/// A directory that is removed together with its owner.
final class TemporaryDirectory: Sendable {
    let path: String
    init() throws {
        var template = Array("/tmp/moonraft-peering-XXXXXX".utf8CString)
        guard let made = mkdtemp(&template) else { throw POSIXFailure(code: errno) }
        path = String(cString: made)
    }
    struct POSIXFailure: Error { let code: Int32 }

    var names: [String] {
        guard let directory = opendir(path) else { return [] }
        defer { closedir(directory) }
        var names: [String] = []
        while let entry = readdir(directory) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) {
                String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name != ".", name != ".." { names.append(name) }
        }
        return names.sorted()
    }

    func write(_ name: String, _ bytes: [UInt8]) -> String {
        let file = "\(path)/\(name)"
        let descriptor = open(file, O_CREAT | O_WRONLY | O_TRUNC, 0o600)
        var done = 0
        while done < bytes.count {
            let count = bytes.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress! + done, bytes.count - done) }
            if count <= 0 { break }
            done += count
        }
        Glibc.close(descriptor)
        return file
    }

    static func read(_ file: String) -> [UInt8] {
        let descriptor = open(file, O_RDONLY)
        defer { Glibc.close(descriptor) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 1 << 16)
        while true {
            let count = Glibc.read(descriptor, &chunk, chunk.count)
            if count <= 0 { return bytes }
            bytes += chunk[..<count]
        }
    }

    deinit {
        for name in names { unlink("\(path)/\(name)") }
        rmdir(path)
    }
}

/// Limits that keep the tests fast. A handshake has time, because some tests get no second attempt.
func quickConfiguration() -> PeerConfiguration {
    var configuration = PeerConfiguration()
    configuration.retryMinimum = .milliseconds(10)
    configuration.retryMaximum = .milliseconds(50)
    configuration.handshakeTimeout = .seconds(30)
    configuration.removalGrace = .milliseconds(300)
    configuration.pingInterval = .milliseconds(100)
    configuration.firstContactGrace = .milliseconds(200)
    // On a busy machine, heartbeats would otherwise overtake the messages before them.
    configuration.maxBacklogTime = .minutes(1)
    return configuration
}

let clusterID: UInt64 = 0xcdf8_1819_4e3a_8c32

/// Nothing listens at its URL. A name instead of the address would make tests wait for DNS.
func identity(_ id: MemberID) -> PeerIdentity {
    PeerIdentity(
        clusterID: clusterID, memberID: id, name: "n\(id)", peerURLs: ["http://127.0.0.1:\(id)"],
        productVersion: "0.2.0", clusterToken: "token")
}

/// A port that the system gives to nobody else, but on which a transport can listen.
final class ReservedPort {
    let number: Int
    private let descriptor: Int32

    init() throws {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var isOn: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &isOn, socklen_t(MemoryLayout<Int32>.size))
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isBound = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, length) == 0 && getsockname(descriptor, $0, &length) == 0
            }
        }
        self.descriptor = descriptor
        number = Int(UInt16(bigEndian: address.sin_port))
        try #require(isBound)
    }

    deinit { close(descriptor) }
}

/// One member's transport on a port of its own.
final class TestPeer {
    let id: MemberID
    let inbox: RecordingInbox
    let transport: PeerTransport
    let directory: TemporaryDirectory
    private(set) var port = 0
    let isSecure: Bool
    private let group: MultiThreadedEventLoopGroup

    init(
        _ id: MemberID, identity own: PeerIdentity? = nil, members: [Member] = [],
        configuration: PeerConfiguration = quickConfiguration(), port: Int? = 0, isSecure: Bool = false
    ) throws {
        self.id = id
        self.isSecure = isSecure
        inbox = RecordingInbox(
            cluster: ClusterDescription(
                clusterID: clusterID,
                members: [
                    Member(
                        id: id, name: "n\(id)", peerURLs: ["http://127.0.0.1:\(id)"],
                        clientURLs: ["http://n\(id):2379"], isLearner: true)
                ], version: "0.2.0"))
        directory = try TemporaryDirectory()
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        transport = try PeerTransport(
            identity: own ?? identity(id), members: members, configuration: configuration,
            snapshotDirectory: directory.path, inbox: inbox, group: group)
        inbox.transport.withLockedValue { [transport] in $0 = transport }
        if let port { self.port = try transport.listen(on: [("127.0.0.1", port, isSecure)])[0] }
    }

    var url: String { "\(isSecure ? "https" : "http")://127.0.0.1:\(port)" }

    var member: Member { Member(id: id, name: "n\(id)", peerURLs: [url], clientURLs: []) }

    func close() {
        transport.close()
        inbox.transport.withLockedValue { $0 = nil }
        try? group.syncShutdownGracefully()
    }

    func counters(_ id: MemberID) -> PeerCounters? { transport.counters.first { $0.id == id } }
}

/// Waits until `condition` holds; false when it does not within five seconds.
func eventually(_ condition: () -> Bool) -> Bool {
    for _ in 0..<2500 {
        if condition() { return true }
        usleep(2000)
    }
    return condition()
}

/// A plain socket, to send what no member would send.
final class RawSocket {
    private let descriptor: Int32

    init(port: Int) {
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(port).bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        _ = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
    }

    private func wait(atMost seconds: Int) {
        var wait = timeval(tv_sec: seconds, tv_usec: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &wait, socklen_t(MemoryLayout<timeval>.size))
    }

    func send(_ bytes: [UInt8]) { _ = Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL)) }

    func send(_ kind: FrameKind, _ payload: [UInt8]) { send(frame(kind, payload)) }

    /// Sends `bytes`. If they begin with a valid Hello, waits for the welcome before it sends the rest, as a
    /// member does.
    func sendHello(_ bytes: [UInt8], hello: [UInt8]) {
        guard bytes.starts(with: hello) else { return send(bytes) }
        send(hello)
        #expect(readFrame()?.kind == .welcome)
        send(Array(bytes.dropFirst(hello.count)))
    }

    /// All bytes until the other side closes the connection; nil if it does not do so within three seconds.
    func readToEnd() -> [UInt8]? {
        wait(atMost: 3)
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 1 << 16)
        while true {
            let count = recv(descriptor, &chunk, chunk.count, 0)
            if count > 0 {
                bytes += chunk[..<count]
            } else if count == 0 || errno == ECONNRESET {
                return bytes
            } else {
                return nil
            }
        }
    }

    /// The next frame. It may have to wait for the disk.
    func readFrame() -> (kind: FrameKind, payload: [UInt8])? {
        wait(atMost: 20)
        guard let head = read(8) else { return nil }
        let length = head[..<4].reversed().reduce(0) { $0 << 8 | Int($1) }
        guard let body = read(length), let kind = FrameKind(rawValue: body[0]) else { return nil }
        return (kind, Array(body.dropFirst()))
    }

    private func read(_ count: Int) -> [UInt8]? {
        var bytes: [UInt8] = []
        while bytes.count < count {
            var chunk = [UInt8](repeating: 0, count: count - bytes.count)
            let got = recv(descriptor, &chunk, chunk.count, 0)
            if got <= 0 { return nil }
            bytes += chunk[..<got]
        }
        return bytes
    }

    deinit { close(descriptor) }
}

func frame(_ kind: FrameKind, _ payload: [UInt8]) -> [UInt8] {
    var buffer = ByteBuffer()
    buffer.writeFrame(kind, payload)
    return Array(buffer.readableBytesView)
}

func heartbeat(_ from: MemberID, _ to: MemberID, _ round: UInt64) -> PeerMessage {
    .raft(Message(from: from, to: to, term: 1, body: .heartbeat(commit: 0, round: round)))
}
