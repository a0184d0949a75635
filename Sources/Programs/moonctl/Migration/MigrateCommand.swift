import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftStateMachine
import MoonraftWire

/// `migrate`: migrates a running etcd into an empty Moonraft cluster.
struct MigrateCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "migrate", abstract: "Moves the data of a running etcd into an empty Moonraft cluster.",
        discussion: """
            EXAMPLES:
              # Show what would be migrated
              moonctl migrate --from=10.0.0.1:2379 --dry-run
              # Follow a running etcd, and replace it
              moonctl migrate --from=10.0.0.1:2379 --cut-over
            """)
    static let isDangerous = true

    private static let pause = Duration.seconds(1)

    @Argument(help: .ignored) var extra: [String] = []
    @Option(name: .customLong("from"), help: "Endpoints of etcd, separated by commas.") var endpoints: [String] = []
    @Option(help: "User of etcd, as in --user.") var fromUser: String?
    @Option(help: "Password of that user.") var fromPassword: String?
    @Option(help: "CA bundle for the certificates of etcd.", completion: .file()) var fromCacert: String?
    @Option(help: "Certificate that identifies this client to etcd.", completion: .file()) var fromCert: String?
    @Option(help: "Key of that certificate.", completion: .file()) var fromKey: String?
    @Flag(help: "Switch over once the copy has caught up. etcd then rejects writes.") var cutOver = false
    @Option(help: "MiB a second to read from etcd at most; 0 for no limit. (default: 16)", transform: GoNumber.integer)
    var rate: Int64 = 16
    @Flag(help: "Only show what would be migrated and what would not.") var dryRun = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let from = try Session(source(), printing: nil)
        guard (0...1 << 20).contains(rate) else { throw .badArguments("--rate must be a number of MiB a second") }
        // The new cluster gets the same users.
        let to = try Session(self, printing: nil, user: from.options.credentials)
        if dryRun { return try await describe(from, to) }
        let migration = Migration(
            from: from, to: to, cutsOver: cutOver,
            bytesPerSecond: rate > 0 ? rate << 20 : nil)
        var reported = ""
        while true {
            do {
                return try await migration.run()
            } catch {
                guard isTemporary(error) else { throw CommandError(.error, text(error)) }
                // Once for each reason, because this can take hours.
                let reason = text(error)
                if reason != reported { to.warn("Warning: \(reason); trying again") }
                reported = reason
            }
            from.channel.leaveMember()
            to.channel.leaveMember()
            try? await Task.sleep(for: Self.pause)
        }
    }

    /// The options for etcd in place of those for Moonraft.
    private func source() throws(CommandError) -> MigrateCommand {
        let endpoints = endpoints.flatMap(GlobalFlags.list)
        if endpoints.isEmpty { throw .badArguments("--from must name the endpoints of etcd") }
        var source = self
        source.global.endpoints = endpoints
        // Empty and not nil, so the environment does not set them.
        source.global.authJwtToken = ""
        source.global.context = ""
        source.global.discoverySrv = ""
        source.global.user = fromUser ?? ""
        source.global.password = fromPassword ?? ""
        source.global.cacert = fromCacert ?? global.cacert
        source.global.cert = fromCert ?? global.cert
        source.global.key = fromKey ?? global.key
        return source
    }

    private func isTemporary(_ error: any Error) -> Bool {
        switch error {
        case let error as CallError: error.isTransient && error.origin != .tls
        case let error as SourceChanges.Ended: error.isTemporary
        default: false
        }
    }

    private func text(_ error: any Error) -> String {
        switch error {
        case let error as CallError: error.clientText
        case let error as SourceChanges.Ended: error.reason
        case let error as Migration.Stop: error.reason
        default: "\(error)"
        }
    }

    // MARK: Dry run

    private func describe(_ from: Session, _ to: Session) async throws(CommandError) {
        let there: Etcdserverpb_RangeResponse = try await from.call(.range, everything)
        let objection: String?
        do throws(CallError) {
            objection = try await EtcdSource(from.channel).objection(to: EtcdSource(to.channel))
        } catch {
            throw CommandError(.error, error.clientText)
        }
        if let objection { throw CommandError(.error, objection) }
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
        to.line("moves:     revision \(there.header.revision), \(counted(there.count, "key")) with their history")
        to.line(
            "           \(counted(leases.leases.count, "lease")), "
                + "\(counted(users.users.count, "user")), \(counted(roles.roles.count, "role"))")
        to.line(
            "stays:     \(counted(members.members.count, "member")), "
                + "\(counted(alarms.alarms.count, "alarm")), tokens of users")
        let longest = AuthState.maxNameBytes
        for name in users.users + roles.roles where name.utf8.count > longest {
            to.line("rejected:  the name \(name.prefix(32))... is longer than \(longest) bytes")
        }
        if !users.users.isEmpty {
            to.line(
                "note:      with authentication, Status and LeaseKeepAlive need a login. Up to 3.5.16, etcd asked for")
            to.line("           none. RabbitMQ and etcd grpc-proxy need auth.anonymous-status-and-keepalive")
        }
        to.line("new cluster: \(try await describe(to))")
    }

    private func describe(_ to: Session) async throws(CommandError) -> String {
        do throws(CallError) {
            let target = ImportTarget(to.channel, source: 0)
            try await target.ask()
            if target.currentSource != 0 { return "has data up to revision \(target.last.main), and waits for more" }
            return try await contents(of: to.channel).map { "has \($0), so it would be rejected" } ?? "empty"
        } catch {
            if error.reason == .awaitingMigration { return "empty, and waits for a migration" }
            throw CommandError(.error, error.clientText)
        }
    }

    /// The first kind of data that keeps a cluster from accepting an import; nil if it is empty.
    private func contents(of cluster: ClusterChannel) async throws(CallError) -> String? {
        let keys: Etcdserverpb_RangeResponse = try await cluster.call(.range, everything)
        if keys.header.revision > 1 { return "keys or their history" }
        let leases: Etcdserverpb_LeaseLeasesResponse = try await cluster.call(
            .leaseLeases, Etcdserverpb_LeaseLeasesRequest())
        if !leases.leases.isEmpty { return "leases" }
        let users: Etcdserverpb_AuthUserListResponse = try await cluster.call(
            .userList, Etcdserverpb_AuthUserListRequest())
        if !users.users.isEmpty { return "users" }
        let roles: Etcdserverpb_AuthRoleListResponse = try await cluster.call(
            .roleList, Etcdserverpb_AuthRoleListRequest())
        return roles.roles.isEmpty ? nil : "roles"
    }

    private var everything: Etcdserverpb_RangeRequest {
        var request = Etcdserverpb_RangeRequest()
        request.key = Data([0])
        request.rangeEnd = Data([0])
        request.countOnly = true
        return request
    }
}
