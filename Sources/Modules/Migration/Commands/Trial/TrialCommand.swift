import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftCommandKit

/// `trial`: runs a member of its own as a read-only copy of a running etcd.
struct TrialCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "trial", abstract: "Runs a read-only copy of a live etcd, and never writes to that etcd.",
        discussion: """
            EXAMPLES:
              # Follow etcd, and see what a policy would have rejected
              moonctl trial --from=10.0.0.1:2379 --policy=/usr/share/moonraft/plugins/packs/patroni.toml
              # In another terminal
              moonctl trial --report
            """)

    /// The variables with settings of servers and clients. On a machine of etcd they describe that etcd.
    private static let foreignVariables = ["ETCD_", "ETCDCTL_", "MOONRAFT_", "MOONCTL_", "NOTIFY_SOCKET", "WATCHDOG_"]

    private static let protectionHint =
        "Leave out --listen, require client certificates in --config ([client-tls]), or add --allow-unauthenticated."

    @OptionGroup var source: SourceOptions
    @Option(
        help: "A plugin's file or directory, or a file of bindings such as a pack. It runs in audit mode.",
        completion: .file())
    var policy: [String] = []
    @Option(help: "A member's configuration file, for plugins, backups, TLS and so on.", completion: .file())
    var config: String?
    @Option(help: "Where the copy is kept.", completion: .directory) var dataDir = TrialDirectory.standardPath
    @Option(help: "URL at which the copy serves clients and the console. (default: a free port of 127.0.0.1)")
    var listen: String?
    @Option(help: "Directory or s3://BUCKET/PREFIX for point-in-time backups of the copy.") var backupFolder: String?
    @Flag(
        help:
            "Accept a copy that needs no client certificate although etcd does, or that other machines can read without a login."
    )
    var allowUnauthenticated = false
    @Flag(help: "Only print the report of the trial that runs in --data-dir.") var report = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        if global.endpoints != nil || global.user != nil {
            throw .badArguments("a trial runs its own member; name etcd with --from and --from-user")
        }
        var command = self
        command.global = try global.withEnvironment()
        for name in ProcessInfo.processInfo.environment.keys where Self.foreignVariables.contains(where: name.hasPrefix)
        {
            unsetenv(name)
        }
        let directory = TrialDirectory(path: dataDir)
        guard report else { return try await command.follow(in: directory) }
        guard !source.isUsed, policy.isEmpty, [config, listen, backupFolder].allSatisfy({ $0 == nil }) else {
            throw .badArguments("--report takes only --data-dir, because it asks a trial that runs")
        }
        guard directory.isInUse else {
            throw CommandError(.error, "no trial runs in \(dataDir)", hint: "Name its directory with --data-dir.")
        }
        try await MigrationReport.print(command.session(in: directory))
    }

    /// The admin socket needs neither a user nor a certificate, whatever the copy gets from etcd.
    private func session(in directory: TrialDirectory) throws(CommandError) -> Session {
        var flags = global
        flags.endpoints = ["unix:" + directory.socket]
        for flag in [\GlobalFlags.user, \.password, \.authJwtToken, \.tokenCommand, \.cacert, \.cert, \.key] {
            flags[keyPath: flag] = nil
        }
        flags.insecureTransport = nil
        flags.insecureSkipTlsVerify = nil
        flags.context = ""
        flags.discoverySrv = ""
        return try Session(self, printing: MigrationReport.self, flags: flags)
    }

    private func follow(in directory: TrialDirectory) async throws(CommandError) {
        let link = Link(
            etcd: try source.session(for: self), moonraft: try session(in: directory), prefix: SourceOptions.prefix,
            name: "the copy")
        var options = MigrationOptions(isReadable: true, bytesPerSecond: try source.bytesPerSecond)
        var settings = try TrialSettings(config: config, policies: policy, backupFolder: backupFolder)
        let program = try ServerProgram.path(["moonraft"], for: "trial")
        let lock = try directory.lock()
        defer { close(lock) }
        if link.etcd.needsAdmission { try directory.protect() }
        try settings.place(in: directory, listen: listen)
        if directory.isProtected, !settings.requiresCertificates, !allowUnauthenticated {
            guard listen == nil else {
                throw CommandError(
                    .error,
                    "a client certificate or a socket protects etcd, but \(settings.url) would serve its data without either",
                    hint: Self.protectionHint)
            }
            settings.confine(to: directory)
        }
        options.requiresUsers = !settings.isLoopback && !settings.requiresCertificates && !allowUnauthenticated
        options.noteUsers = { try directory.note(hasUsers: $0) }
        if options.requiresUsers {
            try await requireUsers(link, at: settings.url)
            guard !directory.lacksUsers else {
                throw CommandError(
                    .error, "the copy in \(directory.path) does not have etcd's users yet, so anybody could read it",
                    hint: "Run the trial once without --listen, until it has caught up.")
            }
        }
        try directory.write(settings.text, to: directory.configuration)
        Interruption.catchSignals()
        try await Trial(link: link, options: options, settings: settings, directory: directory)
            .run(TrialMember(program: program, directory: directory, session: link.moonraft))
    }

    /// The member serves what it has copied earlier as soon as it runs, so this cannot wait for the link.
    private func requireUsers(_ link: Link, at url: String) async throws(CommandError) {
        do {
            if try await EtcdSource(link.etcd.channel).accountsVersion()?.isEnabled == true { return }
        } catch {
            throw link.failure(error)
        }
        throw CommandError(
            .error, "etcd has no authentication by users, so anybody who reaches \(url) could read all of its data",
            hint: Self.protectionHint)
    }
}
