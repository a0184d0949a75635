import MoonraftWire

/// A member of the cluster.
public struct Member: Sendable, Hashable {
    /// It stays the same until the member is removed.
    public let id: MemberID
    /// Empty until the member has started for the first time.
    public let name: String
    /// Where other members reach it.
    public let peerURLs: [String]
    /// Where clients reach it. Empty until it has started.
    public let clientURLs: [String]
    /// A learner gets the log, but does not vote.
    public let isLearner: Bool

    init(_ message: Etcdserverpb_Member) {
        id = MemberID(rawValue: message.id)
        name = message.name
        peerURLs = message.peerUrls
        clientURLs = message.clientUrls
        isLearner = message.isLearner
    }
}

extension MoonraftClient {
    /// The membership of the cluster.
    public var members: Members { Members(client: self) }

    /// The calls of the cluster service.
    public struct Members: Sendable {
        let client: MoonraftClient

        /// All members, including learners and those that have not started.
        public func list(consistency: Consistency = .linearizable) async throws -> [Member] {
            let response: Etcdserverpb_MemberListResponse = try await client.call(
                .memberList, Etcdserverpb_MemberListRequest.with { $0.linearizable = consistency == .linearizable })
            return response.members.map(Member.init)
        }

        /// Adds a member that has yet to start.
        ///
        /// - Parameter asLearner: a voter counts for the majority at once, so a wrong URL can stop a small cluster.
        public func add(peerURLs: [String], asLearner: Bool = true) async throws -> Member {
            let response: Etcdserverpb_MemberAddResponse = try await client.call(
                .memberAdd,
                Etcdserverpb_MemberAddRequest.with {
                    $0.peerUrls = peerURLs
                    $0.isLearner = asLearner
                })
            return Member(response.member)
        }

        /// Makes a learner a voter. It must have caught up with the leader.
        public func promote(_ id: MemberID) async throws {
            try await client.perform(.memberPromote, Etcdserverpb_MemberPromoteRequest.with { $0.id = id.rawValue })
        }

        /// Changes the URLs at which other members reach a member. etcd 3.5 then lists a learner as a voter.
        public func update(_ id: MemberID, peerURLs: [String]) async throws {
            try await client.perform(
                .memberUpdate,
                Etcdserverpb_MemberUpdateRequest.with {
                    $0.id = id.rawValue
                    $0.peerUrls = peerURLs
                })
        }

        /// Removes a member, which then stops. Its id can never be used again.
        public func remove(_ id: MemberID) async throws {
            try await client.perform(.memberRemove, Etcdserverpb_MemberRemoveRequest.with { $0.id = id.rawValue })
        }
    }
}
