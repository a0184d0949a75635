import ArgumentParser
import MoonraftAPI
import MoonraftCryptography
import MoonraftDisk
import MoonraftModuleKit
import MoonraftSettings
import MoonraftTOML
import MoonraftText

extension Program {
    /// `moonraft init`, with the options of the modules.
    static var initCommand: any ParsableCommand.Type {
        func join<First: InitPart, Second: InitPart>(_: First.Type, _: Second.Type) -> any InitPart.Type {
            InitParts<First, Second>.self
        }
        func command<Parts: InitPart>(_: Parts.Type) -> any ParsableCommand.Type { InitCommand<Parts>.self }
        var parts: any InitPart.Type = NoInitPart.self
        for module in modules { if let part = module.initPart { parts = join(parts, part) } }
        return command(parts)
    }
}

private struct NoInitPart: InitPart { func add(to plan: inout ClusterPlan) {} }

private struct InitParts<First: InitPart, Second: InitPart>: InitPart {
    @OptionGroup var first: First
    @OptionGroup var second: Second

    func add(to plan: inout ClusterPlan) throws {
        try first.add(to: &plan)
        try second.add(to: &plan)
    }
}

private struct InitCommand<Parts: InitPart>: ParsableCommand {
    static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: "init", abstract: "Write the settings, certificates and keys of a new cluster.",
            discussion: """
                The cluster has TLS, an administrator, compaction, encrypted backups and an audit log. Run this command on a \
                machine that is not a member. It overwrites nothing.

                EXAMPLE:
                  moonraft init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
                """)
    }

    private static var tokenBytes: Int { 8 }

    private static func usersFile(rootHash: String) -> String {
        """
        # The first users of the cluster. A later change of this file takes effect with "moonctl auth apply". Other users,
        # such as those of "moonctl user add", stay.
        enabled = true

        [[user]]
        name = "root"
        roles = ["root"]
        # The hash of private/root.password, which is for the console. moonctl uses root's certificate.
        password-hash = "\(rootHash)"

        """
    }

    @Argument(
        help: ArgumentHelp(
            "Each member as NAME=HOST or NAME=HOST:PORT. Clients use that port, by default 2379, and members the next.",
            valueName: "member"))
    var members: [String]

    @OptionGroup var parts: Parts

    @Option(help: ArgumentHelp("Each member keeps its data below this directory.", valueName: "directory"))
    var dataDir = ClusterPlan.packageDataDirectory

    @OptionGroup var place: DirectoryOption
    @OptionGroup var hosts: HostsOption
    @OptionGroup var validity: ValidityOption

    func run() throws {
        let directory = place.directory
        let plan = try plan()
        if directory.has(""), try !PosixDisk().list(directory.root).isEmpty {
            throw ConfigurationError(
                message: "\(directory.root) is not empty, and nothing is overwritten; name another directory with --dir"
            )
        }
        let text = plan.file(token: Hex.encode(Secret.random(Self.tokenBytes)))
        let loaded = try directory.members(in: text)
        let warnings = try loaded.flatMap { try ConfigurationReview(of: $0).run() }
        for warning in Set(warnings).sorted() { warn("warning: \(warning)") }

        let password = Secret.password()
        guard let hash = Bcrypt.hash(Array(password.utf8), cost: loaded[0].configuration.auth.bcryptCost) else {
            throw ConfigurationError(message: "this system's libcrypt cannot make bcrypt hashes")
        }
        let issuer = try Issuer(creatingFor: directory, validFor: validity.validFor.value)
        var files = issuer.authorityFiles
        files += plan.privateFiles.map { .init("private/\($0)", $1.utf8) }
        files.append(.init("shared/users.toml", Self.usersFile(rootHash: hash).utf8))
        files.append(.init("private/root.password", "\(password)\n".utf8))
        for member in loaded { files += try issuer.files(ofMember: member.configuration, furtherHosts: hosts.names) }
        files += try issuer.files(ofUser: "root", members: loaded.map(\.configuration))
        // It comes last, so no member starts from a directory that an interruption has left incomplete.
        files.append(.init(ClusterDirectory.configurationFile, text.utf8))
        try directory.create(files)
        printSummary(plan, directory)
    }

    private func plan() throws -> ClusterPlan {
        guard !dataDir.isEmpty else { throw ConfigurationError(message: "--data-dir must not be empty") }
        var plan = try ClusterPlan(members: members)
        plan.dataDirectory = ClusterPlan.path(fromArgument: dataDir)
        try parts.add(to: &plan)
        return plan
    }

    private func printSummary(_ plan: ClusterPlan, _ directory: ClusterDirectory) {
        print(
            """
            Wrote the files of \(counted(plan.members.count, "member")) to \(directory.root).

            1. Copy moonraft.toml, shared/ and the member's own folder to /etc/moonraft on each machine. The user that
               runs the member must own them.
            2. Put MOONRAFT_MEMBER=NAME into /etc/default/moonraft, and restart the service. Without the service:
                 moonraft --config moonraft.toml --member NAME
            3. Connect as root:
                 moonctl context import \(ShellWord.quoted(directory.path("users/root/context.toml")))
                 moonctl --context \(ShellWord.quoted(directory.name)) doctor

            Give private/ to no member, and keep a copy in a safe place.
            """)
        for note in plan.notes { print(note) }
    }
}

// The options that `moonraft init` and `moonraft cert` share.

struct DirectoryOption: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "The directory with the files of the cluster, which is named after it.", valueName: "directory"),
        completion: .directory)
    var dir = "production"

    var directory: ClusterDirectory { ClusterDirectory(root: dir) }

    func validate() throws {
        if dir.isEmpty { throw ValidationError("--dir must not be empty") }
    }
}

struct HostsOption: ParsableArguments {
    @Option(
        name: .customLong("host"),
        help: ArgumentHelp(
            "A further name or address for the certificates of members, such as a load balancer's. Can be repeated.",
            valueName: "host"))
    var names: [String] = []
}

struct ValidityOption: ParsableArguments {
    @Option(help: ArgumentHelp("How long the certificates of members and users are valid.", valueName: "duration"))
    var validFor = DurationArgument(value: .seconds(365 * 86_400))
}
