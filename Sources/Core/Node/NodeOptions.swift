import CMoonraftSupport
import MoonraftBase
import MoonraftDNS
import MoonraftMVCC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftUpgrade

/// Everything that is needed to open a node.
package struct NodeOptions: Sendable {
    package var name = defaultMemberName
    package var dataDirectory = ""
    /// Peer URLs of the initial members by name, including this one.
    package var initialMembers: [(name: String, peerURLs: [String])] = []
    /// The peer URLs that this member advertises. It uses them to find itself in the initial cluster.
    package var ownPeerURLs: [String] = []
    package var clientURLs: [String] = []
    /// `initial-cluster-state existing`: a member without data joins a running cluster.
    package var joinsExisting = false
    /// The ids that a member without data has found by waiting for its place. They take the place of the initial members.
    package var formed: FormedPlace?
    /// Asks a running member about its cluster. A joining member uses this.
    package var lookup: (@Sendable () throws -> (clusterID: UInt64, members: [Member], incarnations: IncarnationTable))?
    /// Hears how the migration of an earlier format goes.
    package var onMigration: @Sendable (DatabaseMigration.Event) -> Void = { _ in }
    /// Tells a joining member that a host name and an address are the same place.
    package var names = NameService.system()
    package var clusterToken = "etcd-cluster"
    package var preVote = true
    package var replica = ReplicaConfiguration()
    package var wal = WALConfiguration()
    package var backend = BackendConfiguration()
    package var store = MVCCConfiguration()
    package var machine = StateMachineConfiguration()
    /// The maximum number of requests queued for the replica.
    package var mailboxCapacity = 16_384
    /// A store with this many records keeps a checkpoint of its key index. A smaller one starts in half a second anyway.
    package var savedIndexRecords = 500_000
    /// So does a store whose database file has this size.
    package var savedIndexFileBytes = 256 << 20
    /// Every record is verified once in this time; nil for a constant low rate (`corrupt-check-time`).
    package var scrubInterval: Duration?
    /// Syncs and commits longer than this are reported; `.never` turns that off (`log.slow-disk`).
    package var slowDiskTime = Duration.seconds(1)
    /// Applying a batch for longer than this is reported; `.never` turns that off (`log.slow-apply`).
    package var slowApplyTime = Duration.milliseconds(100)
    package var memory = MemoryBudget(bytes: 0)
    package var maxEntryBytes = 16 << 20
    /// How long a session that makes no requests lasts (etcd's `auth-token-ttl`).
    package var tokenLifetime = Duration.seconds(300)

    package init() { replica.clusterVersion = ProductVersion.cluster }
}

/// The result of a `Formation`, or of the wait of a member that an operator adds.
package enum FormedPlace: Sendable {
    case founder(clusterID: UInt64, memberID: MemberID)
    case learner(clusterID: UInt64, memberID: MemberID, members: [Member])
}

// The versions that this node reports.

/// Versions shown to clients and operators.
package enum ProductVersion {
    /// Moonraft's own version.
    package static let moonraft = MOONRAFT_VERSION
    /// The etcd release whose API this node implements. Clients decide by it which calls they may make.
    package static let server = "3.7.1"
    package static let cluster = "3.7.0"
    package static let storage = "3.7.0"
    /// The page `/version`.
    package static let json = #"{"etcdserver":"\#(server)","etcdcluster":"\#(cluster)","storage":"\#(storage)"}"#
}
