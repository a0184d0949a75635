import MoonraftWire

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// What one member says about itself.
public struct MemberStatus: Sendable, Hashable {
    /// The member that has responded.
    public let id: MemberID
    /// Nil while the member knows no leader.
    public let leader: MemberID?
    /// The version of etcd, or of the etcd API that Moonraft serves.
    public let version: String
    /// The newest revision that the member has applied.
    public let revision: Revision
    /// It rises with each election.
    public let raftTerm: UInt64
    /// The last log entry that the member knows to be committed.
    public let raftIndex: UInt64
    /// The last log entry that the member has applied.
    public let raftAppliedIndex: UInt64
    /// The size of the database file.
    public let databaseBytes: Int64
    /// The part of the file that a defragmentation would keep.
    public let databaseBytesInUse: Int64
    /// Whether the member has no vote.
    public let isLearner: Bool
    /// Alarms and other problems, as text.
    public let errors: [String]

    /// Whether the member takes itself for the leader.
    public var isLeader: Bool { leader == id }
}

/// A condition of a member that makes the whole cluster reject writes.
public struct Alarm: Sendable, Hashable {
    /// The database has reached its quota, or its data is damaged.
    public enum Kind: Sendable {
        case noSpace, corrupt
    }

    /// The member that has raised the alarm.
    public let member: MemberID
    /// Its cause.
    public let kind: Kind
}

extension MoonraftClient {
    /// Status, compaction, alarms and backups.
    public var maintenance: Maintenance { Maintenance(client: self) }

    /// The calls of the maintenance service. Those that concern one member take its endpoint.
    public struct Maintenance: Sendable {
        let client: MoonraftClient

        /// - Parameter endpoint: nil for the member that the client uses.
        public func status(of endpoint: Endpoint? = nil) async throws -> MemberStatus {
            let status: Etcdserverpb_StatusResponse = try await (endpoint.map(client.member(at:)) ?? client).call(
                .status, Etcdserverpb_StatusRequest())
            return MemberStatus(
                id: MemberID(rawValue: status.header.memberID),
                leader: status.leader == 0 ? nil : MemberID(rawValue: status.leader), version: status.version,
                revision: Revision(status.header.revision), raftTerm: status.raftTerm, raftIndex: status.raftIndex,
                raftAppliedIndex: status.raftAppliedIndex, databaseBytes: status.dbSize,
                databaseBytesInUse: status.dbSizeInUse, isLearner: status.isLearner, errors: status.errors)
        }

        /// Discards the history before a revision, on all members.
        ///
        /// - Parameter waitsForRemoval: whether the call returns only when the member has removed the old versions.
        public func compact(to revision: Revision, waitsForRemoval: Bool = false) async throws {
            try await client.perform(
                .compact,
                Etcdserverpb_CompactionRequest.with {
                    $0.revision = revision.rawValue
                    $0.physical = waitsForRemoval
                })
        }

        /// Returns the free space in one member's database to its file system.
        public func defragment(_ endpoint: Endpoint, timeout: Duration = .seconds(600)) async throws {
            try await client.member(at: endpoint).perform(
                .defragment, Etcdserverpb_DefragmentRequest(), timeout: timeout)
        }

        /// A checksum of one member's keys and their history. Members that have the same compact revision must agree.
        public func hash(
            of endpoint: Endpoint, at revision: Revision, timeout: Duration = .seconds(600)
        ) async throws -> (hash: UInt32, compactRevision: Revision?) {
            let response: Etcdserverpb_HashKVResponse = try await client.member(at: endpoint).call(
                .hashKV, Etcdserverpb_HashKVRequest.with { $0.revision = revision.rawValue }, timeout: timeout)
            return (response.hash, response.compactRevision > 0 ? Revision(response.compactRevision) : nil)
        }

        /// The active alarms of all members.
        public func alarms() async throws -> [Alarm] {
            let response: Etcdserverpb_AlarmResponse = try await client.call(.alarm, Etcdserverpb_AlarmRequest())
            return response.alarms.map {
                Alarm(member: MemberID(rawValue: $0.memberID), kind: $0.alarm == .nospace ? .noSpace : .corrupt)
            }
        }

        /// Ends an alarm. It comes back if its cause remains.
        public func disarm(_ alarm: Alarm) async throws {
            let request = Etcdserverpb_AlarmRequest.with {
                $0.action = .deactivate
                $0.memberID = alarm.member.rawValue
                $0.alarm = alarm.kind == .noSpace ? .nospace : .corrupt
            }
            try await client.perform(.alarm, request)
        }

        /// Makes another voter the leader. The current leader must be among the client's endpoints.
        public func moveLeader(to id: MemberID) async throws {
            for endpoint in client.configuration.endpoints where (try? await status(of: endpoint))?.isLeader == true {
                try await client.member(at: endpoint).perform(
                    .moveLeader, Etcdserverpb_MoveLeaderRequest.with { $0.targetID = id.rawValue })
                return
            }
            throw MoonraftError(.unavailable, "none of the endpoints is the leader")
        }

        /// Passes a backup of one member to `write`, chunk by chunk. It has etcd's format, and is complete only if the
        /// call returns. `moonraft snapshot restore` and `etcdutl snapshot restore` read it.
        public func snapshot(of endpoint: Endpoint? = nil, write: (Data) async throws -> Void) async throws {
            let channel = (endpoint.map(client.member(at:)) ?? client).channel
            var options = ClusterChannel.Options(timeout: .seconds(600))
            options.limitsWholeStream = false
            do {
                try await channel.token(timeout: client.configuration.requestTimeout)
                try await channel.connect(timeout: client.configuration.requestTimeout)
                try await channel.stream(.snapshot, Etcdserverpb_SnapshotRequest(), options) {
                    try await write(Etcdserverpb_SnapshotResponse(decoding: $0).blob)
                }
            } catch let error as CallError {
                throw error.publicError(isWrite: false)
            }
        }
    }
}
