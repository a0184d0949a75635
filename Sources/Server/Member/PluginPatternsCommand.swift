// `moonraft plugin patterns`: runs the requests of real clients against a policy, without a node.

import ArgumentParser
import FoundationEssentials
import MoonraftDisk
import MoonraftPluginRuntime
import MoonraftPluginTools
import MoonraftSettings
import MoonraftTOML
import MoonraftText

struct PluginPatternsCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "patterns",
        abstract: "Show which request patterns of real clients a policy breaks.",
        usage: "\(Program.typedName) plugin patterns [<options>] <directory or file> [<settings> ...]",
        discussion: """
            Bindings in the modes warn and audit are checked as if they were enforced. authn, audit, on_event, timers \
            and jobs do not run. Locks and Patroni's leader key keep the values of their clients.

            The exit status is 2 if a pattern breaks that --except does not name. The patterns are \
            \(ClientPattern.all.map(\.name).joined(separator: ", ")).
            """)

    private static let maxBurst = 1_000_000

    @Option(help: "The beginning of the keys; can be repeated. Default: each prefix that the bindings name.")
    var prefix: [String] = []

    @Option(help: "The rest of the key.")
    var name = PatternSample().name

    @Option(help: ArgumentHelp("A value that the policy accepts. Default: a small JSON object.", valueName: "text"))
    var value: String?

    @Option(help: ArgumentHelp("Read that value from a file.", valueName: "file"), completion: .file())
    var valueFile: String?

    @Option(help: ArgumentHelp("The value of an update. Default: your value again.", valueName: "text"))
    var newValue: String?

    @Option(help: ArgumentHelp("A key that exists at the start; can be repeated.", valueName: "key=value"))
    var given: [String] = []

    @Option(help: ArgumentHelp("What a provider responds to every call; can be repeated.", valueName: "name=json"))
    var response: [String] = []

    @Option(help: ArgumentHelp("The user who sends the requests. Default: anonymous.", valueName: "name"))
    var asUser: String?

    @Option(help: ArgumentHelp("The roles of that user, separated by commas.", valueName: "roles"))
    var asRoles: String?

    @Option(help: "The time of the requests, such as 2027-01-04T12:00:00Z. Default: now.")
    var time: String?

    @Option(help: ArgumentHelp("The writes in one second that must not block a release.", valueName: "count"))
    var burst = PatternSample().burst

    @Option(help: ArgumentHelp("Run only these patterns, separated by commas.", valueName: "patterns"))
    var only: String?

    @Option(help: ArgumentHelp("The patterns that the policy is meant to break.", valueName: "patterns"))
    var except: String?

    @OptionGroup var file: ConfigurationOptions

    @Argument(
        parsing: .allUnrecognized,
        help: .settings(
            after: "The file or directory of a plugin, whose binding can be in --config; or a file of bindings."),
        completion: .file())
    var arguments: [String] = []

    func run() throws {
        let chosen = try only.map(Self.names)
        let patterns = ClientPattern.all.filter { chosen?.contains($0.name) ?? true }
        let intended = try except.map(Self.names) ?? []
        var sample = try sample()
        let check = try check()
        let providers = try check.providers()
        for name in response.map({ String($0.prefix { $0 != "=" }) }) where !providers.contains(name) {
            throw ConfigurationError(message: "--response: no plugin has the provider \"\(name)\"")
        }
        var prefixes = try prefix.isEmpty ? check.prefixes() : prefix
        if prefixes.isEmpty {
            warn("note: no binding names a prefix; if the policy is not meant for all keys, set --prefix")
            prefixes = [sample.prefix]
        }
        var isBroken = false
        for prefix in prefixes {
            sample.prefix = prefix
            let outcomes = try patterns.map { (name: $0.name, outcome: try check.run($0, sample)) }
            print(Self.report(outcomes, intended: intended, sample))
            isBroken = isBroken || outcomes.contains { $0.outcome.problem != nil && !intended.contains($0.name) }
        }
        if isBroken { throw ExitCode(2) }
    }

    private static func names(_ list: String) throws -> [String] {
        try list.split(separator: ",", omittingEmptySubsequences: false).map { name in
            guard let pattern = ClientPattern.all.first(where: { $0.name == SettingText.trimmed(String(name)) }) else {
                throw ConfigurationError(message: "there is no pattern \"\(name)\"; --help lists them")
            }
            return pattern.name
        }
    }

    private func sample() throws -> PatternSample {
        guard (0...Self.maxBurst).contains(burst) else {
            throw ConfigurationError(message: "--burst must be from 0 to \(Self.maxBurst)")
        }
        guard !name.isEmpty else { throw ConfigurationError(message: "--name must not be empty") }
        guard value == nil || valueFile == nil else { throw ConfigurationError(message: "set --value or --value-file") }
        var sample = PatternSample()
        sample.name = name
        sample.burst = burst
        sample.identity = PluginIdentity(asUser: asUser, roles: asRoles)
        if let own = try value.map({ Array($0.utf8) }) ?? valueFile.map(Self.contents) {
            sample.value = own
            sample.newValue = own
        }
        if let newValue { sample.newValue = Array(newValue.utf8) }
        sample.keys = try given.map { pair in
            guard let sign = pair.utf8.firstIndex(of: UInt8(ascii: "=")), sign != pair.startIndex else {
                throw ConfigurationError(message: "--given takes KEY=VALUE, not \"\(pair)\"")
            }
            return (Array(pair.utf8[..<sign]), Array(pair.utf8[sign...].dropFirst()))
        }
        if let time {
            guard let seconds = Timestamp.parse(time) else {
                throw ConfigurationError(message: "--time must be like 2027-01-04T12:00:00Z")
            }
            sample.time = seconds
        }
        return sample
    }

    private static func contents(of path: String) throws -> [UInt8] {
        guard let data = FileManager.default.contents(atPath: path) else {
            throw ConfigurationError(message: "cannot read \"\(path)\"")
        }
        return Array(data)
    }

    private func check() throws -> PatternCheck {
        var file = file
        let operands = try file.flags(arguments, takesOperands: true).operands
        guard let path = operands.first, operands.count == 1 else {
            throw ConfigurationError(
                message: "plugin patterns needs one directory of a plugin, or one file of bindings")
        }
        var isPackage = false
        guard FileManager.default.fileExists(atPath: path, isDirectory: &isPackage) else {
            throw ConfigurationError(message: "\"\(path)\" does not exist")
        }
        if path.hasSuffix(".lua") { isPackage = true }
        if !isPackage {
            guard file.config == nil else { throw ConfigurationError(message: "name the file once, without --config") }
            file.config = path
        }
        let loaded = try LoadedConfiguration(file.flags(arguments, takesOperands: true))
        let settings = loaded.configuration
        let base = loaded.file.map(parentDirectory(of:)) ?? "."
        var environment = PluginEnvironment(
            configurationDirectory: base, sinkDirectory: "", extensions: Program.pluginExtensions)
        environment.secrets = SecretPrefixes(settings.plugins.secretPrefixes)
        environment.bundledDirectory = LoadedPlugins.bundledDirectory(settings)
        guard response.allSatisfy({ $0.contains("=") }) else {
            throw ConfigurationError(message: "--response takes NAME=JSON")
        }
        environment.stubProvider = { [response] name in
            StubProvider(
                response: response.last { $0.hasPrefix(name + "=") }.map { String($0.dropFirst(name.count + 1)) })
        }
        return try PatternCheck(
            package: isPackage ? path : nil, tables: settings.pluginBindings,
            folder: LoadedPlugins.directory(settings.plugins.directory, base: base), environment: environment)
    }

    private static func report(
        _ results: [(name: String, outcome: PatternCheck.Outcome)], intended: [String], _ sample: PatternSample
    ) -> String {
        var lines = ["Keys below \(sample.prefix.quotedForJSON):"]
        for (name, outcome) in results {
            guard let problem = outcome.problem else {
                lines.append("  ok        \(name)")
                continue
            }
            lines.append("  \(intended.contains(name) ? "intended" : "BROKEN  ")  \(name)")
            lines.append("            \(problem)")
        }
        let outcomes = results.map(\.outcome)
        lines.append("\(outcomes.count { $0.problem == nil }) of \(outcomes.count) patterns work.")
        let limits = outcomes.compactMap(\.hasReachedLimit)
        if !outcomes.contains(where: \.hasAskedPlugins) {
            lines.append("No plugin decides about these requests. Check --prefix and --as-user.")
        } else if results.allSatisfy({ $0.outcome.problem != nil && !intended.contains($0.name) }) {
            lines.append("If the policy needs other keys or values, set --name, --value, --given or --response.")
        } else if !limits.isEmpty, !limits.contains(true) {
            lines.append(
                "\(sample.burst) writes in a second have reached no limit. If the policy has one, raise --burst.")
        }
        return lines.joined(separator: "\n")
    }
}
