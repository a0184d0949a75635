import FoundationEssentials
import RPC
import StateMachine
import Wire

/// `migrate`: moves a running etcd into an empty Moonraft cluster.
enum MigrateCommand {
    static let command = Command(
        name: "migrate", usage: "migrate --from <endpoints> [options]",
        summary: "Moves the data of a running etcd into an empty Moonraft cluster",
        flags: [
            Flag("from", .list([]), "endpoints of etcd"),
            .text("from-user", "", "user of etcd, as in --user"),
            .text("from-password", "", "password of that user"),
            .text("from-cacert", "", "CA bundle for the certificates of etcd"),
            .text("from-cert", "", "certificate with which etcd knows this client"),
            .text("from-key", "", "key of that certificate"),
            .bool("cut-over", "switch over as soon as both are level: etcd then refuses writes"),
            Flag("rate", .integer(16), "how many MiB a second to read from etcd at most; 0 for no limit"),
            .bool("dry-run", "only show what would move, and what would not"),
        ],
        isDangerous: true, run: run)

    private static let pause = Duration.seconds(1)

    @Sendable private static func run(_ invocation: Invocation) async throws(CommandError) {
        guard !invocation.list("from").isEmpty else { throw .badArguments("--from must name the endpoints of etcd") }
        let from = try Session(source(invocation), printing: nil)
        let rate = invocation.integer("rate")
        guard (0...1 << 20).contains(rate) else { throw .badArguments("--rate must be a number of MiB a second") }
        // The new cluster gets the same users.
        let to = try Session(invocation, printing: nil, user: from.options.credentials)
        if invocation.bool("dry-run") { return try await describe(from, to) }
        let migration = Migration(
            from: from, to: to, cutsOver: invocation.bool("cut-over"),
            bytesPerSecond: rate > 0 ? rate << 20 : nil)
        var told = ""
        while true {
            do {
                return try await migration.run()
            } catch {
                guard isTemporary(error) else { throw CommandError(.error, text(error)) }
                // Once for each reason, because this can take hours.
                let reason = text(error)
                if reason != told { to.warn("Warning: \(reason); trying again") }
                told = reason
            }
            from.client.moveOn()
            to.client.moveOn()
            try? await Task.sleep(for: pause)
        }
    }

    /// The options for etcd in the place of those for Moonraft.
    private static func source(_ invocation: Invocation) -> Invocation {
        var source = invocation
        source.set("endpoints", .list(invocation.list("from")))
        source.set("auth-jwt-token", .text([]))
        source.set("context", .text([]))
        source.set("discovery-srv", .text([]))
        for name in ["user", "password"] { source.set(name, .text(Array(invocation.text("from-" + name).utf8))) }
        for name in ["cacert", "cert", "key"] where invocation.isSet("from-" + name) {
            source.set(name, .text(Array(invocation.text("from-" + name).utf8)))
        }
        return source
    }

    private static func isTemporary(_ error: any Error) -> Bool {
        switch error {
        case let error as RPCStatus: error.code == .unavailable || error.code == .deadlineExceeded
        case let error as SourceChanges.Ended: error.isTemporary
        default: false
        }
    }

    private static func text(_ error: any Error) -> String {
        switch error {
        case let error as RPCStatus: error.clientText
        case let error as SourceChanges.Ended: error.reason
        case let error as Migration.Stop: error.reason
        default: "\(error)"
        }
    }

    // MARK: Dry run

    private static func describe(_ from: Session, _ to: Session) async throws(CommandError) {
        let there: Etcdserverpb_RangeResponse = try await from.call(.range, everything)
        let leases: Etcdserverpb_LeaseLeasesResponse = try await from.call(
            .leaseLeases, Etcdserverpb_LeaseLeasesRequest())
        let users: Etcdserverpb_AuthUserListResponse = try await from.call(
            .userList, Etcdserverpb_AuthUserListRequest())
        let roles: Etcdserverpb_AuthRoleListResponse = try await from.call(
            .roleList, Etcdserverpb_AuthRoleListRequest())
        var alarm = Etcdserverpb_AlarmRequest()
        alarm.action = .get
        let alarms: Etcdserverpb_AlarmResponse = try await from.call(.alarm, alarm)
        let members: Etcdserverpb_MemberListResponse = try await from.call(
            .memberList, Etcdserverpb_MemberListRequest())
        to.line("moves:     revision \(there.header.revision), \(there.count) keys with their history")
        to.line("           \(leases.leases.count) leases, \(users.users.count) users, \(roles.roles.count) roles")
        to.line("stays:     \(members.members.count) members, \(alarms.alarms.count) alarms, tokens of users")
        let longest = AuthState.maximumNameBytes
        for name in users.users + roles.roles where name.utf8.count > longest {
            to.line("refused:   the name \(name.prefix(32))... is longer than \(longest) bytes")
        }
        to.line("new cluster: \(try await describe(to))")
    }

    private static func describe(_ to: Session) async throws(CommandError) -> String {
        do throws(RPCStatus) {
            _ = try await to.client.connection()
            try await to.client.authenticate()
            let target = ImportTarget(to.client, source: 0)
            try target.ask()
            if target.currentSource != 0 { return "has data up to revision \(target.last.main), and waits for more" }
        } catch {
            throw CommandError(.error, error.clientText)
        }
        let reply: Etcdserverpb_RangeResponse = try await to.call(.range, everything)
        return reply.header.revision == 1 && reply.count == 0 ? "empty" : "not empty, so it would be refused"
    }

    private static var everything: Etcdserverpb_RangeRequest {
        var request = Etcdserverpb_RangeRequest()
        request.key = Data([0])
        request.rangeEnd = Data([0])
        request.countOnly = true
        return request
    }
}
