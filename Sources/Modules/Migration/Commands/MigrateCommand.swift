import ArgumentParser
import Moonraft
import MoonraftCommandKit

/// `migrate`: runs the link between etcd and Moonraft, in either direction.
struct MigrateCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "migrate", abstract: "Moves the data of a running etcd into an empty Moonraft cluster, or back.",
        discussion: """
            EXAMPLES:
              # Show what would be migrated
              moonctl migrate --from=10.0.0.1:2379 --dry-run
              # Follow a running etcd, and replace it
              moonctl migrate --from=10.0.0.1:2379 --cut-over
              # Keep that etcd current, and return to it
              moonctl migrate --to=10.0.0.1:2379
              moonctl migrate --to=10.0.0.1:2379 --cut-over
            """)
    static let isDangerous = true

    @Argument(help: .ignored) var extra: [String] = []
    @OptionGroup var source: SourceOptions
    @OptionGroup var follower: FollowerOptions
    @Flag(help: "Switch over once the follower has caught up. The other side then rejects writes.") var cutOver = false
    @Flag(help: "End the link to an etcd that follows, or any other link, for good.") var abandon = false
    @Flag(
        help: """
            With --to and --cut-over: open etcd even if Moonraft cannot be reached. With --abandon: let a copy of etcd accept writes.
            """)
    var force = false
    @Flag(help: "With --from: let clients read the copy until the cut-over, if they ask for serializable reads.")
    var readable = false
    @Flag(help: "With --readable: accept a copy that needs no client certificate, although etcd needs one.")
    var allowUnauthenticated = false
    @Flag(help: "Only show what would be migrated, and fail if it would be rejected.") var dryRun = false
    @Flag(help: "Show the lag, the hashes that were compared, and what the policies would have rejected.") var report =
        false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        guard [source.isUsed, follower.isUsed, abandon, report].count(where: { $0 }) == 1 else {
            throw .badArguments("give exactly one of --from, --to, --abandon and --report")
        }
        if readable, !source.isUsed { throw .badArguments("--readable needs --from") }
        if allowUnauthenticated, !readable { throw .badArguments("--allow-unauthenticated needs --readable") }
        if dryRun, !source.isUsed { throw .badArguments("--dry-run needs --from") }
        if cutOver, abandon || report { throw .badArguments("--cut-over needs --from or --to") }
        if force, !abandon, !(follower.isUsed && cutOver) {
            throw .badArguments("--force needs --to with --cut-over, or --abandon")
        }
        if report { return try await MigrationReport.print(Session(self, printing: MigrationReport.self)) }
        if source.isUsed { return try await followEtcd() }
        try await abandon ? endLink() : keepEtcdCurrent()
    }

    private func keepEtcdCurrent() async throws(CommandError) {
        // Both sides have the same users.
        let named = try Session(self, printing: nil)
        let etcd = try follower.session(for: self, user: named.options.credentials)
        // A certificate is better than etcd's password, which can change in Moonraft while the link runs.
        let isIdentified = named.options.credentials != nil || named.options.tls?.identity != nil
        let moonraft = isIdentified ? named : try Session(self, printing: nil, user: etcd.options.credentials)
        var password = follower.password
        if password == nil, case .password(_, let provider) = etcd.options.credentials?.kind {
            password = try? await provider()
        }
        let link = Link(etcd: etcd, moonraft: moonraft, prefix: FollowerOptions.prefix, name: "Moonraft")
        let status = LinkStatus(moonraft.channel, .toEtcd)
        let wayBack = WayBack(link, status, password: password, goal: force ? .force : cutOver ? .switchBack : .follow)
        try await link.keepTrying(status, wayBack.run)
    }

    private func endLink() async throws(CommandError) {
        let session = try Session(self, printing: nil)
        try await session.authenticate()
        do {
            try await AbandonedLink(session: session).end(opensCopy: force)
        } catch {
            throw CommandError(.error, Link.text(error))
        }
    }

    private func followEtcd() async throws(CommandError) {
        let from = try source.session(for: self)
        let bytesPerSecond = try source.bytesPerSecond
        // The new cluster gets the same users.
        let to = try Session(self, printing: nil, user: from.options.credentials)
        let link = Link(etcd: from, moonraft: to, prefix: SourceOptions.prefix)
        if dryRun { return try await describe(link, Pace(bytesPerSecond: bytesPerSecond)) }
        if readable, from.needsAdmission, !allowUnauthenticated, let open = try await to.openEndpoint() {
            throw CommandError(
                .error,
                "a client certificate or a socket protects etcd, but \(open) would serve its data without either",
                hint: "Set client-tls.trusted-ca-file on all members, or add --allow-unauthenticated.")
        }
        let status = LinkStatus(to.channel, .fromEtcd)
        let options = MigrationOptions(cutsOver: cutOver, isReadable: readable, bytesPerSecond: bytesPerSecond)
        let migration = Migration(from: from, to: to, status, options)
        try await link.keepTrying(status, migration.run)
    }

    private func describe(_ link: Link, _ pace: Pace) async throws(CommandError) {
        do {
            try await link.etcd.channel.token(timeout: link.etcd.options.loginTimeout)
        } catch {
            throw link.failure(error, status: .badConnection)
        }
        do {
            try await MigrationDryRun(from: link.etcd, target: link.moonraft.channel, pace: pace)
                .run(printing: link.moonraft.line)
        } catch {
            throw link.failure(error)
        }
    }
}

/// What the user has asked of the link from etcd.
struct MigrationOptions {
    var cutsOver = false
    /// Whether clients may read the copy.
    var isReadable = false
    /// Whether it must not copy an etcd without authentication, because only the users protect the copy.
    var requiresUsers = false
    /// Gets false before the copy is without authentication, and true after it has got it.
    var noteUsers: (@Sendable (Bool) throws -> Void)?
    /// How much of a snapshot to read at most; nil for no limit.
    var bytesPerSecond: Int64?
}

/// The flags that say how to reach etcd. The global ones are for Moonraft.
protocol EtcdOptions {
    /// `from` or `to`.
    static var prefix: String { get }
    var endpoints: [String] { get }
    var user: String? { get }
    var password: String? { get }
    var cacert: String? { get }
    var cert: String? { get }
    var key: String? { get }
}

extension EtcdOptions {
    var isUsed: Bool { !endpoints.isEmpty || [user, password, cacert, cert, key].contains { $0 != nil } }

    func session(for command: some ClientCommand, user fallback: Credentials? = nil) throws(CommandError) -> Session {
        var flags = command.global
        flags.endpoints = endpoints.flatMap(GlobalFlags.list)
        if flags.endpoints == [] { throw .badArguments("--\(Self.prefix) must name the endpoints of etcd") }
        // Empty and not nil, so the environment does not set them.
        flags.authJwtToken = ""
        flags.tokenCommand = ""
        flags.context = ""
        flags.discoverySrv = ""
        flags.user = user ?? ""
        flags.password = user == nil ? "" : password ?? ""
        flags.cacert = cacert ?? flags.cacert
        flags.cert = cert ?? flags.cert
        flags.key = key ?? flags.key
        return try Session(command, printing: nil, flags: flags, user: fallback)
    }
}

/// The etcd that Moonraft follows.
struct SourceOptions: ParsableArguments, EtcdOptions {
    static let prefix = "from"

    @Option(name: .customLong("from"), help: "Endpoints of etcd, separated by commas.") var endpoints: [String] = []
    @Option(name: .customLong("from-user"), help: "User of etcd with the role root, as in --user.") var user: String?
    @Option(name: .customLong("from-password"), help: "Password of that user.") var password: String?
    @Option(name: .customLong("from-cacert"), help: "CA bundle for the certificates of etcd.", completion: .file())
    var cacert: String?
    @Option(
        name: .customLong("from-cert"), help: "Certificate that identifies this client to etcd.", completion: .file())
    var cert: String?
    @Option(name: .customLong("from-key"), help: "Key of that certificate.", completion: .file()) var key: String?
    @Option(help: "MiB a second to read from etcd at most; 0 for no limit. (default: 16)", transform: GoNumber.integer)
    var rate: Int64 = 16

    /// Nil for no limit.
    var bytesPerSecond: Int64? {
        get throws(CommandError) {
            guard (0...1 << 20).contains(rate) else { throw .badArguments("--rate must be a number of MiB a second") }
            return rate > 0 ? rate << 20 : nil
        }
    }
}

/// The etcd that follows Moonraft.
struct FollowerOptions: ParsableArguments, EtcdOptions {
    static let prefix = "to"

    @Option(name: .customLong("to"), help: "Endpoints of an etcd that is to follow this cluster, separated by commas.")
    var endpoints: [String] = []
    @Option(name: .customLong("to-user"), help: "User of that etcd with the role root. (default: that of --user)")
    var user: String?
    @Option(
        name: .customLong("to-password"), help: "Password of that user. It also becomes that of the link's own user.")
    var password: String?
    @Option(name: .customLong("to-cacert"), help: "CA bundle for the certificates of etcd.", completion: .file())
    var cacert: String?
    @Option(name: .customLong("to-cert"), help: "Certificate that identifies this client to etcd.", completion: .file())
    var cert: String?
    @Option(name: .customLong("to-key"), help: "Key of that certificate.", completion: .file()) var key: String?
}
