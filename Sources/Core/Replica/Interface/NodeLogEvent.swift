// Log events for the operator, as values.
//
// The replica returns log events among its effects. The disk threads, the transport and the API report theirs directly.
// `LogEventLine` turns them into log lines (Node/LogEvents/LogEventLine.swift), and metrics may count them.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage

/// Something that happened on this member or in its cluster.
package enum NodeLogEvent: Sendable, Equatable {
    // Leadership.
    /// `withoutLeader`: how long this member knew no leader; 0 when it heard of the new leader first.
    case leaderElected(MemberName, term: Term, previous: MemberName?, withoutLeader: Duration)
    case leaderLost(MemberName, term: Term, LeaderLoss)
    /// The replica did not run for this long, which is more than an election timeout.
    case stoodStill(Duration)

    // Changes of the replicated state. Each member reports them when it applies them.
    case alarmRaised(AlarmType, MemberName, by: Requester, use: StorageUse?)
    case alarmCleared(AlarmType, MemberName, by: Requester)
    case memberAdded(Member, by: Requester)
    case memberPromoted(Member, by: Requester)
    case memberRemoved(Member, by: Requester)
    case memberUpdated(Member, was: Member, by: Requester)
    case usersChanged(AuthChange, by: Requester)
    /// The members check a set of plugins before it takes effect. Set 0 has no plugins.
    case pluginsProposed(set: UInt64, by: Requester)
    /// A set of plugins has taken effect, or the named member has rejected it.
    case pluginsDecided(PluginActivation, MemberName)
    /// The records have been deleted from the backend. `requests`: how many compactions this one completed.
    case compacted(revision: Int64, records: Int, requests: Int, took: Duration, by: Requester)
    /// The backend's file was rebuilt without its free pages; sizes in bytes.
    case defragmented(from: UInt64, to: UInt64, took: Duration)
    case longReadEnded(LongRead.Overrun)

    // Snapshots between members.
    /// `entriesBehind`: how many entries the member lacked when it turned out to need the snapshot.
    case snapshotSent(to: MemberName, index: LogIndex, bytes: UInt64, entriesBehind: UInt64, took: Duration)
    case snapshotReceived(from: MemberName, index: LogIndex, bytes: UInt64, took: Duration)

    // Damaged data. `isRepairable` is false on a sole voter.
    /// `key` is nil for a record that only belongs to the history.
    case recordDamaged(revision: Int64, key: [UInt8]?, isRepairable: Bool)
    case databaseDamaged(reason: String, isRepairable: Bool)
    case damageGone
    /// The disk has no room for writes that add data.
    case diskFull
    case diskHasRoom
    case repairStarted
    case repairWaits(since: Duration, leader: MemberName?, isLeader: Bool)
    case repairRequested(MemberName)
    case repairFinished(revision: Int64, took: Duration)
    /// From now on, members of a release without this level cannot take part.
    case featureLevelRaised(FeatureLevel)
    /// Keys have ended without the writes of plugins that follow them.
    case keysEndedUnseen(MissedEnds.End, plugins: [String])

    // Slow operations.
    case slowSync(took: Duration, limit: Duration)
    case slowCommit(took: Duration, limit: Duration)
    case slowApply(entries: Int, through: LogIndex, took: Duration, limit: Duration)
    case slowRequest(SlowRequest)

    // Users and roles.
    case requestRejected(RejectedRequest)

    // Watches.
    case watchCompacted(CompactedWatch)

    // Other members.
    /// The first connection since this member has started.
    case peerConnected(MemberName)
    case peerLost(MemberName, reason: String)
    /// This member has never reached the peer since it learned of it.
    case peerMissing(MemberName, reason: String, since: Duration)
    case peerBack(MemberName, after: Duration)

    // Startup.
    case unfinishedWriteCut(at: String)
    case damagedLogDiscarded(reason: String, isSoleVoter: Bool)
    case logRepairWaits(for: [MemberName])
    case logRepaired(took: Duration)
    case slowRecovery(took: Duration, entries: Int, revision: Int64)

    /// A line of a module.
    case custom(CustomLogEvent)
    /// A rare event without a case of its own, described in words.
    case note(NoteLevel, String)
    /// Repeats the line before it in etcd's words.
    case etcdLine(EtcdLogLine)
}

extension NodeLogEvent {
    /// The key by which repeated events are counted. A failure and its recovery share a topic, so the newest event of a
    /// topic is always the current state.
    package struct Topic: Hashable, Sendable {
        package enum Kind: Sendable {
            case leadership, pause, alarm, membership, compaction, snapshot, slowSync, slowCommit, slowApply,
                slowRequest, rejection, watch, peer, start, users, plugins, custom, damage, repair, diskSpace, note,
                etcdLine
        }

        package var kind: Kind
        /// A member, or something else that separates events that must not share a count.
        package var subject: UInt64 = 0
    }

    package var topic: Topic {
        switch self {
        case .leaderElected, .leaderLost: Topic(kind: .leadership)
        case .stoodStill: Topic(kind: .pause)
        case .alarmRaised(let type, let member, _, _), .alarmCleared(let type, let member, _):
            Topic(kind: .alarm, subject: member.id.rawValue &+ UInt64(type.rawValue))
        case .memberAdded(let member, _), .memberPromoted(let member, _), .memberRemoved(let member, _),
            .memberUpdated(let member, _, _):
            Topic(kind: .membership, subject: member.id.rawValue)
        case .etcdLine(let line): Topic(kind: .etcdLine, subject: line.rawValue)
        case .featureLevelRaised: Topic(kind: .membership)
        case .keysEndedUnseen: Topic(kind: .plugins, subject: 1)
        case .usersChanged: Topic(kind: .users)
        case .pluginsProposed, .pluginsDecided: Topic(kind: .plugins)
        case .compacted, .defragmented: Topic(kind: .compaction)
        case .snapshotSent(let member, _, _, _, _): Topic(kind: .snapshot, subject: member.id.rawValue)
        case .snapshotReceived: Topic(kind: .snapshot)
        case .recordDamaged(let revision, let key, _):
            Topic(kind: .damage, subject: UInt64(truncatingIfNeeded: revision &+ Int64(key.hashValue)))
        case .databaseDamaged, .damageGone: Topic(kind: .damage)
        case .repairStarted, .repairWaits, .repairFinished: Topic(kind: .repair)
        case .repairRequested(let member): Topic(kind: .repair, subject: member.id.rawValue)
        case .longReadEnded: Topic(kind: .snapshot, subject: 1)
        case .custom(let event): Topic(kind: .custom, subject: UInt64(truncatingIfNeeded: event.topic.hashValue))
        case .diskFull: Topic(kind: .diskSpace)
        case .diskHasRoom: Topic(kind: .diskSpace, subject: 1)
        case .slowSync: Topic(kind: .slowSync)
        case .slowCommit: Topic(kind: .slowCommit)
        case .slowApply: Topic(kind: .slowApply)
        case .slowRequest: Topic(kind: .slowRequest)
        case .requestRejected(let request):
            Topic(kind: .rejection, subject: UInt64(truncatingIfNeeded: request.user.hashValue))
        case .watchCompacted(let watch):
            Topic(kind: .watch, subject: UInt64(truncatingIfNeeded: watch.key.hashValue))
        case .peerConnected(let peer), .peerLost(let peer, _), .peerMissing(let peer, _, _), .peerBack(let peer, _):
            Topic(kind: .peer, subject: peer.id.rawValue)
        case .unfinishedWriteCut, .damagedLogDiscarded, .logRepairWaits, .logRepaired, .slowRecovery:
            Topic(kind: .start)
        case .note(_, let text): Topic(kind: .note, subject: UInt64(truncatingIfNeeded: text.hashValue))
        }
    }
}

/// A log line with fields, for an event that the core does not know.
package struct CustomLogEvent: Sendable, Equatable {
    package enum Value: Sendable, Equatable {
        case text(String)
        case count(Int64)
        case size(Int64)
        case time(Duration)
    }

    package struct Field: Sendable, Equatable {
        package let name: String
        package let value: Value
    }

    package let level: NoteLevel
    package let message: String
    let topic: String
    package private(set) var fields: [Field] = []

    /// - Parameter topic: shared by events that are counted together when they repeat, such as a failure and its recovery.
    package init(_ level: NoteLevel, _ message: String, topic: String? = nil) {
        self.level = level
        self.message = message
        self.topic = topic ?? message
    }

    package mutating func add(_ name: String, _ value: Value) { fields.append(Field(name: name, value: value)) }
}

/// The severity of a note.
package enum NoteLevel: Sendable { case info, warning, error }

/// Receives events on any thread; never blocks.
package typealias LogEventHandler = @Sendable (NodeLogEvent) -> Void

/// A member's id and name. The name is empty until the member has published itself.
package struct MemberName: Sendable, Equatable {
    package var id: MemberID
    package var name: String
    /// The name, or the id of a member that has none yet.
    package var text: String { name.isEmpty ? id.description : name }

    package init(id: MemberID, name: String) {
        self.id = id
        self.name = name
    }
}

/// Why a leader lost its leadership, as far as this member knows.
package enum LeaderLoss: Sendable, Equatable {
    /// A follower did not hear from the leader for this long; nil when the connection to it had already been lost.
    case silent(Duration?)
    /// Another member has a later term.
    case laterTerm(from: MemberName)
    /// This leader did not hear from a majority for an election timeout.
    case noMajority(electionTimeout: Duration)
    /// This leader gave up because its log had not become durable for this long.
    case diskStalled(Duration)
    /// This leader transferred leadership.
    case handedOver(to: MemberName, HandOverReason)
    /// This leader was removed from the cluster.
    case removed
}

/// Who requested a change.
package enum Requester: Sendable, Equatable {
    /// A client of this member, with its address.
    case client(String)
    /// A client of another member.
    case remoteClient
    /// The cluster itself: the quota, automatic compaction, the comparison of hashes, managed membership.
    case automatic
    case plugin
}

/// The size of the backend or of the key index, and its quota, in bytes.
package struct StorageUse: Sendable, Equatable {
    package var bytes: Int64
    package var quota: Int64
    package var isIndex = false

    var fraction: Double { Double(bytes) / Double(quota) }
}

/// A request that took longer than `log.slow-request`.
package struct SlowRequest: Sendable, Equatable {
    package var method = ""
    /// The first key and the end of the range. Values are never logged.
    package var key: [UInt8] = []
    package var rangeEnd: [UInt8] = []
    /// Number of operations in a transaction.
    package var operations = 0
    package var requestBytes = 0
    package var responseBytes = 0
    /// Number of keys that a range returned or counted.
    package var keys: Int64?
    package var client = ""
    package var status = ""
    package var took: Duration = .zero
    /// How the time was spent, as far as it is known.
    package var steps = Steps()

    package struct Steps: Sendable, Equatable {
        /// Until the replica took the request: plugins and queues.
        package var queue: Duration?
        /// Until the entry was applied: the disks of a majority, then applying.
        package var log: Duration?
        /// Until the leader had confirmed that the read may be served.
        package var confirm: Duration?
        /// Reading the keys.
        package var read: Duration?
        /// There was no leader for part of the time.
        package var lackedLeader = false

        package init() {}
    }

    package init() {}
}

/// A request for which the user lacks permission.
package struct RejectedRequest: Sendable, Equatable {
    package var method: String
    /// Empty if the client is not known.
    package var user: String
    /// The first key and the end of the range.
    package var key: [UInt8]
    package var rangeEnd: [UInt8]
    /// The permission that the request needed.
    package var rule: String
    package var client: String

    package init(method: String, user: String, key: [UInt8], rangeEnd: [UInt8], rule: String, client: String) {
        self.method = method
        self.user = user
        self.key = key
        self.rangeEnd = rangeEnd
        self.rule = rule
        self.client = client
    }
}

/// A watch that needed events which have been compacted.
package struct CompactedWatch: Sendable, Equatable {
    /// The first key of its range.
    package var key: [UInt8]
    /// The first revision that the watch has not received.
    package var revision: Int64
    package var compactRevision: Int64
    /// Empty without authentication.
    package var user: String
    package var client: String

    package init(key: [UInt8], revision: Int64, compactRevision: Int64, user: String, client: String) {
        self.key = key
        self.revision = revision
        self.compactRevision = compactRevision
        self.user = user
        self.client = client
    }
}

/// What the replica knows about a proposal that was applied or given up.
package struct FinishedProposal: Sendable {
    /// The encoded command.
    package var entry: [UInt8]
    /// When the replica took the proposal, and when it was applied or given up.
    package var since: Instant
    package var until: Instant
    package var lackedLeader: Bool
}

/// A line of etcd's log for which start scripts and test rigs wait. It is written only under the name `etcd`, because it
/// would confuse a reader who knows only Moonraft.
package enum EtcdLogLine: UInt64, Sendable {
    case published, capabilitiesEnabled
    /// A peer belongs to another cluster.
    case clusterIDMismatch
    /// A peer expects another member at this address.
    case memberIDMismatch
    /// A peer has rejected this member's certificate.
    case badCertificate
    /// This member has rejected a peer's certificate.
    case certificateRejected
}

/// Why a leader hands over. The description completes "because" in the log.
package enum HandOverReason: Sendable, Equatable, CustomStringConvertible {
    case requested
    case stopping
    case damaged
    case logStalled
    case backendStalled
    case diskFull
    case snapshotsFail
    case unwanted
    /// Only a new term lets the leader forget the runs of other members (`ForwardedRequests`).
    case tooManyRuns
    case lowerPriority
    case slowDisk(syncTime: Duration, successor: Duration)
    case slowCommits(commitTime: Duration, successor: Duration)

    /// Whether the leader serves nobody, so a transfer that fails costs nothing.
    var isUrgent: Bool { [.stopping, .damaged, .logStalled, .backendStalled].contains(self) }

    package var description: String {
        switch self {
        case .requested: "a client asked for it"
        case .stopping: "this member stops"
        case .damaged: "this member's database is damaged"
        case .logStalled: "this member's disk does not complete a write to the log"
        case .backendStalled: "this member's disk does not complete a commit of the database"
        case .diskFull: "this member's disk is full"
        case .snapshotsFail: "the quorum waits for snapshots that keep failing"
        case .unwanted: "this member is not among the wanted members"
        case .tooManyRuns: "other members have restarted too often during this term"
        case .lowerPriority: "that member has a higher cluster.leader-priority"
        case .slowDisk(let own, let successor):
            "a sync takes \(own.wholeMilliseconds) ms here and \(successor.wholeMilliseconds) ms there"
        case .slowCommits(let own, let successor):
            "a round trip to a quorum and a sync take \(own.wholeMilliseconds) ms here and "
                + "\(successor.wholeMilliseconds) ms there"
        }
    }
}
