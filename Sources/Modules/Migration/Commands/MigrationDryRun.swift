import Moonraft
import MoonraftCommandKit
import MoonraftStateMachine
import MoonraftText
import MoonraftWire

/// Shows what a migration would move, and whether the new cluster would accept it. It changes no data.
struct MigrationDryRun {
    /// Data grows by less than this factor in an import, because a value wastes less than its own size.
    private static let maxGrowth: UInt64 = 3

    let from: Session
    let target: ClusterChannel
    let pace: Pace

    private var source: ClusterChannel { from.channel }

    /// - Throws: a `CallError`, or a ``Migration/Stop`` if the migration would be rejected.
    func run(printing line: (String) -> Void) async throws {
        let contents = try await ClusterContents(of: source)
        if let objection = try await EtcdSource(source).objection(to: EtcdSource(target)) {
            throw LinkStop(objection)
        }
        let alarms: Etcdserverpb_AlarmResponse = try await source.call(
            .alarm, Etcdserverpb_AlarmRequest.with { $0.action = .get })
        let members: Etcdserverpb_MemberListResponse = try await source.call(
            .memberList, Etcdserverpb_MemberListRequest())
        line("moves:     revision \(contents.revision), \(counted(contents.keyCount, "key")) with their history")
        line(
            "           \(counted(contents.leaseCount, "lease")), "
                + "\(counted(contents.users.count, "user")), \(counted(contents.roles.count, "role"))")
        line(
            "stays:     \(counted(members.members.count, "member")), "
                + "\(counted(alarms.alarms.count, "alarm")), tokens of users")
        let longest = AuthState.maxNameBytes
        var objections = (contents.users + contents.roles).filter { $0.utf8.count > longest }.map {
            "the name \($0.prefix(32))... is longer than \(longest) bytes"
        }
        if let shortage = try await quotaShortage() { objections.append(shortage) }
        for objection in objections { line("rejected:  \(objection)") }
        if !contents.users.isEmpty {
            line("note:      with authentication, Status and LeaseKeepAlive need a login. Up to 3.5.16, etcd asked for")
            line("           none. RabbitMQ and etcd grpc-proxy need auth.anonymous-status-and-keepalive")
        }
        if contents.users.isEmpty {
            line(
                "note:      etcd has no users. If the new cluster has a file of users, as one from `moonraft init` does,"
            )
            line("           clients need a login from the cut-over on")
        }
        let (state, isAccepted) = try await stateOfTarget(for: contents.cluster)
        line("new cluster: \(state)")
        guard objections.isEmpty, isAccepted else { throw LinkStop("the migration would be rejected") }
    }

    /// Only a snapshot shows the exact size, so it is read if the quota may be too small.
    private func quotaShortage() async throws -> String? {
        guard let quota = try await ImportTarget(target, source: 0).quota(),
            UInt64(clamping: try await EtcdSource(source).status().dbSize) > quota / Self.maxGrowth
        else { return nil }
        return try await SourceSnapshot.fetch(source, pace).importSize().shortage(ofQuota: quota)
    }

    private func stateOfTarget(for cluster: UInt64) async throws(CallError) -> (text: String, isAccepted: Bool) {
        do throws(CallError) {
            let position = ImportTarget(target, source: 0)
            try await position.ask()
            if position.currentSource != 0 {
                return position.currentSource == cluster
                    ? ("has data up to revision \(position.last.main), and waits for more", true)
                    : ("has data of another etcd cluster, so it would be rejected", false)
            }
            guard let kind = try await ClusterContents(of: target).firstKind else { return ("empty", true) }
            return ("has \(kind), so it would be rejected", false)
        } catch {
            if error.reason == .awaitingMigration { return ("empty, and waits for a migration", true) }
            throw error
        }
    }
}

/// The data that a migration moves, and that the new cluster must not have yet.
private struct ClusterContents {
    let cluster: UInt64
    let revision: Int64
    let keyCount: Int64
    let leaseCount: Int
    let users: [String]
    let roles: [String]

    init(of cluster: ClusterChannel) async throws(CallError) {
        let keys: Etcdserverpb_RangeResponse = try await cluster.call(.range, EtcdSource.countOfAllKeys)
        let leases: Etcdserverpb_LeaseLeasesResponse = try await cluster.call(
            .leaseLeases, Etcdserverpb_LeaseLeasesRequest())
        let userList: Etcdserverpb_AuthUserListResponse = try await cluster.call(
            .userList, Etcdserverpb_AuthUserListRequest())
        let roleList: Etcdserverpb_AuthRoleListResponse = try await cluster.call(
            .roleList, Etcdserverpb_AuthRoleListRequest())
        self.cluster = keys.header.clusterID
        revision = keys.header.revision
        keyCount = keys.count
        leaseCount = leases.leases.count
        users = userList.users
        roles = roleList.roles
    }

    /// The first kind of data that the cluster has; nil if it is empty.
    var firstKind: String? {
        if revision > 1 { return "keys or their history" }
        if leaseCount > 0 { return "leases" }
        if !users.isEmpty { return "users" }
        return roles.isEmpty ? nil : "roles"
    }
}
