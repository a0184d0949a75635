// Short ways to start a cluster, to lose some of its messages, and to see effects that `Cluster` only carries out.
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

extension Cluster {
    /// A running cluster that member 1 leads. The log events of the start are removed.
    static func led(_ count: Int = 3, _ configure: @escaping (inout RecoveryOptions) -> Void = { _ in }) throws
        -> Cluster
    {
        let cluster = Cluster(count)
        cluster.configure = configure
        try cluster.startAll()
        try cluster.elect(1)
        cluster.logEvents = [:]
        return cluster
    }

    /// Gives a request to a member and returns its waiter.
    @discardableResult
    func ask(_ id: MemberID, _ request: (Asked) -> ReplicaInput) throws -> Asked {
        let asked = Asked()
        try give(request(asked), to: id)
        return asked
    }

    @discardableResult
    func change(_ changes: MembershipChange..., by id: MemberID = 1) throws -> Asked {
        try ask(id) { .changeMembership(changes, $0) }
    }

    /// The direct effects of an input.
    func effects(of input: ReplicaInput, at id: MemberID) throws -> Effects {
        try replica(id).handle(input, now: now)
        let effects = try replica(id).effects
        try settle()
        return effects
    }

    /// Lets one tick pass for all members, and returns its direct effects at one of them.
    func effectsOfTick(at id: MemberID) throws -> Effects {
        try pass(ticks: 1, for: ids.filter { $0 != id })
        try replica(id).tick(now: now)
        let effects = try replica(id).effects
        try settle()
        return effects
    }

    /// How many ticks pass until the condition holds; nil if it does not within the limit.
    func ticks(atMost limit: Int = 200, until isMet: () throws -> Bool) throws -> Int? {
        for count in 0...limit {
            if try isMet() { return count }
            try pass(ticks: 1)
        }
        return nil
    }

    /// Loses all entries on their way. Heartbeats still arrive, so the leader stays.
    func loseAppends() {
        passes = { message in
            if case .raft(let raft) = message, case .append = raft.body { false } else { true }
        }
    }

    /// Loses what followers ask of the leader. Heartbeats still arrive, so the leader stays.
    func loseRequests() {
        passes = { message in
            if case .request = message { return false }
            if case .raft(let raft) = message, case .readRequest = raft.body { return false }
            return true
        }
    }

    func loseNothing() { passes = { _ in true } }

    /// The requests that followers have sent to leaders.
    var requests: [PeerRequest] {
        sent.compactMap { if case .request(let request) = $0 { request } else { nil } }
    }

    /// Lets all members exchange their Hello messages.
    func introduceAll() throws {
        for host in ids {
            for guest in ids where guest != host {
                let hello = PeerHello(peer: guest, peerInfo: try replica(guest).peerInfo, handshake: 1)
                try give(.receivedHello(hello), to: host)
            }
        }
    }
}

extension Asked {
    /// The ids of the members after a change; nil for any other response.
    var memberIDs: [MemberID]? {
        if case .membershipChanged(let members)? = responses.first, responses.count == 1 {
            members.map(\.id)
        } else {
            nil
        }
    }

    var mayRead: Bool {
        if case .readReady? = responses.first { responses.count == 1 } else { false }
    }
}

extension MembershipChange {
    static func newVoter(_ id: MemberID) -> MembershipChange {
        .add(Member(id: id, name: "", peerURLs: ["http://m\(id)"], clientURLs: []))
    }

    static func newLearner(_ id: MemberID) -> MembershipChange {
        .add(Member(id: id, name: "", peerURLs: ["http://m\(id)"], clientURLs: [], isLearner: true))
    }
}

/// A put whose log entry has exactly this many bytes, from 10 to 130.
func putEntry(ofBytes count: Int) -> [UInt8] {
    let value = [UInt8](repeating: 0x76, count: count - Command.headerSize - 5)
    return Command.encode(kind: .put, body: [0x0A, 1, 0x6B, 0x12, UInt8(value.count)] + value)
}

extension Instant {
    /// The time on the host's clock, this many seconds after its start.
    static func second(_ seconds: Double) -> Instant { .distantPast + .milliseconds(Int(seconds * 1000 + 0.5)) }
}
