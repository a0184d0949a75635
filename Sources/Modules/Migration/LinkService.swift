// moonraftpb.Migration/Link: stores the heartbeat of the link, and tells the link what etcd's API does not.

import FoundationEssentials
import MoonraftAPI
import MoonraftBase
import MoonraftMigrationMessages
import MoonraftModuleKit
import MoonraftStateMachine
import MoonraftThreads
import MoonraftWire

struct LinkService: Sendable {
    /// The replica serves nobody while it lists them.
    private static let maxLeases = 1_000_000
    private static let maxStateBytes = 16 << 10
    /// Only two links at once compete for the record.
    private static let maxAttempts = 3

    let member: MemberHandle

    /// Plugins evaluate it like a snapshot, because the response has the hashes of passwords.
    func serve(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let wanted: Moonraftpb_LinkRequest = try decodeMessage(message)
        guard wanted.state.encoded.count <= Self.maxStateBytes else { throw RPCStatus.requestTooLarge }
        request.admit(.snapshot, UnsafeRawBufferPointer(start: nil, count: 0)) { request, _ in
            request.whenReadable(serializable: false) { store(wanted, request, attempt: 1) }
        }
    }

    private func store(_ wanted: Moonraftpb_LinkRequest, _ request: Request, attempt: Int) {
        let record = member.records[Moonraftpb_LinkState.recordName]
        let state = Moonraftpb_LinkState(record)
        guard request.linkRun ?? state.run == state.run, let next = state.successor(wanted, now: secondsSince1970())
        else {
            return respond(to: wanted, request)
        }
        member.records.compareAndSwap(record, to: next.encoded, for: request) { error in
            guard let error else { return respond(to: wanted, request) }
            guard error == .recordOutdated, attempt < Self.maxAttempts else { throw error }
            store(wanted, request, attempt: attempt + 1)
        }
    }

    private func respond(to wanted: Moonraftpb_LinkRequest, _ request: Request) {
        let ids = wanted.wantsAllLeases ? nil : wanted.wantedLeases
        member.store.leases(ids, limit: Self.maxLeases + 1, for: request) { granted in
            guard granted.leases.count <= Self.maxLeases else {
                throw RPCStatus(.failedPrecondition, "moonraft: the cluster has more than \(Self.maxLeases) leases")
            }
            var response = Moonraftpb_LinkResponse()
            if wanted.hasKnownAccounts || ids != [] {
                let auth = try finalAccounts(for: request)
                let known = wanted.knownAccounts
                if wanted.hasKnownAccounts, known.revision != auth.revision || known.isEnabled != auth.isEnabled {
                    response.accounts = Moonraftpb_ClusterAccounts(auth)
                }
            }
            response.header = request.context.generatedHeader(revision: granted.revision)
            response.state = Moonraftpb_LinkState(member)
            response.leases = granted.leases.map { lease in
                .with {
                    $0.id = lease.id
                    $0.ttl = lease.ttlSeconds
                }
            }
            response.keyCount = Int64(member.store.keys.keyCount)
            response.compactRevision = max(member.store.keys.compactRevision, 0)
            response.maxRequestBytes = Int64(request.context.options.maxRequestBytes)
            response.maxTxnOps = Int64(request.context.options.maxTxnOps)
            response.plugins = member.plugins?.holder.current.plugins.map(\.id) ?? []
            request.respond(response.encoded)
        }
    }

    /// - Throws: while an import has not brought all users, because anybody can call the method then.
    private func finalAccounts(for request: Request) throws(RPCStatus) -> AuthState {
        let wasSealed = member.store.keys.isSealed
        let auth = member.store.auth
        if wasSealed || member.store.keys.isSealed { throw RPCStatus(ApplyError.importing) }
        try request.checkRead(.link, UnsafeRawBufferPointer(start: nil, count: 0))
        return auth
    }
}

extension Request {
    /// The run that the record of the link must have for this request to count. A request that has waited in a member that hung
    /// therefore does nothing once the link has gone on without it.
    var linkRun: UInt64? { call.metadata.string("moonraft-link-run").flatMap { UInt64($0) } }
}

extension Moonraftpb_ClusterAccounts {
    fileprivate init(_ auth: AuthState) {
        self.init()
        revision = auth.revision
        isEnabled = auth.isEnabled
        users = auth.sortedUsers.map { user in
            .with {
                $0.name = Data(user.name.text.utf8)
                $0.password = Data(user.passwordHash.utf8)
                $0.roles = user.roles.map(\.text)
                if !user.hasPassword { $0.options.noPassword = true }
            }
        }
        roles = auth.sortedRoles.map { role in
            .with {
                $0.name = Data(role.name.text.utf8)
                $0.keyPermission = role.permissions.map(\.proto)
            }
        }
    }
}

/// The cluster keeps the last state of the link in a replicated record, so every member knows it, also after the link has died.
extension Moonraftpb_LinkState {
    static let recordName = "link"
    /// A state in which only the figures have changed is stored this often.
    static let storeIntervalSeconds: Int64 = 5

    /// A link that has stored nothing for longer counts as dead.
    static let maxSilenceSeconds = 3 * storeIntervalSeconds

    init(_ member: MemberHandle) { self.init(member.records[Self.recordName]) }

    /// A record that came with a backup describes the link of another cluster, so it counts as none. Only an etcd that followed
    /// stays in it, until the operator has replaced or abandoned that way back.
    init(_ record: NamedRecord) {
        self = (try? Self(serializedBytes: record.value)) ?? Self()
        guard record.isRestored else { return }
        guard direction == .toEtcd else {
            self = Self()
            return
        }
        run = 0
        problem = "this cluster was restored from a backup, so etcd must start from a new snapshot to follow it"
    }

    func isAlive(now: Int64) -> Bool { direction != .none && now &- time <= Self.maxSilenceSeconds }

    /// How far the follower is behind, for all that this cluster knows.
    ///
    /// - Parameter revision: of this cluster.
    func lag(revision: Int64, now: Int64) -> (revisions: Int64, seconds: Double) {
        if direction == .none { return (0, 0) }
        let isWorking = isAlive(now: now) && problem.isEmpty
        // The revisions of a working link are compared as of one moment, because the record is some seconds old.
        let own = isWorking ? moonraftRevision : revision
        let behind = direction == .toEtcd ? own &- etcdRevision : etcdRevision &- own
        return (max(behind, 0), lagSeconds + (isWorking ? 0 : Double(max(now &- time, 0))))
    }

    /// The state that a heartbeat makes of this one; nil if this one stays.
    func successor(_ request: Moonraftpb_LinkRequest, now: Int64) -> Self? {
        guard request.hasState, request.takesOver || request.state.run == run else { return nil }
        // A heartbeat that arrives after the last one must not revive a link that has ended.
        guard request.takesOver || direction != .none else { return nil }
        var next = request.state
        next.time = now
        let hasNews =
            next.run != run || next.direction != direction || next.problem != problem
            || next.comparisons != comparisons || next.restartCount != restartCount
        return hasNews || !(now - Self.storeIntervalSeconds + 1...now).contains(time) ? next : nil
    }
}
