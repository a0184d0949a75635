// The server's command line: selects and runs a verb.

import CSupport
import Configuration
import FoundationEssentials
import Node

#if canImport(Glibc)
    import Glibc
#endif

@main
enum Moonraft {
    static func main() {
        let arguments = Array(processArguments().dropFirst())
        let verb = arguments.first.flatMap { $0.hasPrefix("-") ? nil : $0 }
        let rest = verb == nil ? arguments : Array(arguments.dropFirst())
        do {
            switch verb {
            case nil, "serve": try ServeVerb.run(rest)
            case "check": try CheckVerb.run(rest)
            case "config": try ConfigVerb.run(rest)
            case "plugin" where rest.contains(where: isHelp): print(Usage.text)
            case "audit" where rest.prefix(1).contains(where: isHelp): print(Usage.text)
            case "snapshot" where rest.prefix(1).contains(where: isHelp): print(Usage.text)
            case "plugin" where PolicyTrialVerb.names.contains(rest.first ?? ""):
                try PolicyTrialVerb.run(rest, warn: warn) { fail($0) }
            case "plugin": try PluginVerb.run(rest)
            case "audit": try AuditVerb.run(rest)
            case "snapshot": try SnapshotVerb.run(rest)
            case "version": print(VersionVerb.text)
            case "help": print(Usage.text)
            case "gateway", "grpc-proxy":
                throw ConfigurationError(
                    message:
                        "\"\(verb ?? "")\" is not in this version; etcd's own \"etcd \(verb ?? "")\" works with Moonraft"
                )
            case let other?:
                throw ConfigurationError(message: "unknown verb \"\(other)\"\n\(Usage.text)")
            }
        } catch {
            fail("\(error)")
        }
    }

    private static func isHelp(_ argument: String) -> Bool { argument == "--help" || argument == "-h" }

    private static func processArguments() -> [String] {
        let arguments = moonraft_arguments()
        return (0...).lazy.map { arguments[$0] }.prefix { $0 != nil }.compactMap { $0.map { String(cString: $0) } }
    }

    /// Ends the process with a message on standard error.
    static func fail(_ message: String, code: Int32 = 1) -> Never {
        warn(message)
        exit(code)
    }

    /// Writes a message to standard error.
    static func warn(_ message: String) {
        let line = Array("moonraft: \(message)\n".utf8)
        _ = write(STDERR_FILENO, line, line.count)
    }
}

enum Usage {
    static let text = """
        usage: moonraft [serve] [--config FILE] [flags]   run a node
               moonraft check [--config FILE] [flags]     check settings and plugins without starting
               moonraft config --effective [...]          print the settings that would be in force
               moonraft config --members --config FILE    list the members of a file with their client URLs
               moonraft plugin test|check|digest DIR...   work on plugins
               moonraft plugin replay DIR [FILE...]       show what a policy would have refused
               moonraft plugin scan DIR [FILE]            show which keys a policy would refuse now
               moonraft plugin types                      print the plugin API's types for editors
               moonraft audit verify FILE                 check an audit log's hash chain and signatures
               moonraft audit query [flags] [FILE...]     find audit records: --id, --user, --prefix, --since, --refused
               moonraft snapshot status|verify FILE       show the contents of a backup, or check it
               moonraft snapshot restore FILE [flags]     make a data folder for a new cluster from a backup, a
                                                          snapshot of etcd or a data folder of etcd
               moonraft snapshot save FILE [flags]        back up the data folder of a stopped node
               moonraft version                           print the version, the commit and the formats
        """
}

/// `config --effective` prints the settings that would be in force and where each value comes from. `config
/// --members` prints one line for each member in the file.
enum ConfigVerb {
    static func run(_ arguments: [String]) throws {
        if arguments.contains("--members") {
            return try listMembers(CommandLineFlags(arguments.filter { $0 != "--members" }))
        }
        guard arguments.contains("--effective") else {
            print(ConfigurationPage.reference)
            return
        }
        let flags = try CommandLineFlags(arguments.filter { $0 != "--effective" })
        let loaded = try LoadedConfiguration(
            flags: flags, environment: ProcessInfo.processInfo.environment)
        let plugins = try? LoadedPlugins(loaded, log: { _ in })
        print(
            ConfigurationPage.effective(
                loaded,
                isSecret: { table, path in
                    // If the plugins cannot be loaded, treat every value as secret.
                    plugins?.isSecret(table, path) ?? true
                }))
    }

    private static func listMembers(_ flags: CommandLineFlags) throws {
        let configurations = try LoadedConfiguration.all(
            flags: flags, environment: ProcessInfo.processInfo.environment)
        for loaded in configurations {
            let urls = loaded.configuration.clients.advertise.map(\.description).joined(separator: ",")
            print("\(loaded.configuration.member.name) \(urls)")
        }
    }
}

/// `check`: checks everything that a start would check, without starting. If the file lists several members and
/// none is selected, it checks all of them.
enum CheckVerb {
    static func run(_ arguments: [String]) throws {
        let configurations = try LoadedConfiguration.all(
            flags: CommandLineFlags(arguments), environment: ProcessInfo.processInfo.environment)
        for loaded in configurations {
            for warning in loaded.warnings { print("warning: \(warning)") }
            for note in loaded.notes { print("note: \(note)") }
            let plugins = try LoadedPlugins(loaded) { line in
                guard line.level == .warning || line.level == .error else { return }
                let fields = line.fields.map { " \($0.name)=\($0.value)" }.joined()
                Moonraft.warn("plugin \(line.plugin): \(line.message)\(fields)")
            }
            try ClientTLS.check(loaded)
            _ = try PeerTLS(loaded, logger: nil)
            let whose = configurations.count > 1 ? "\(loaded.configuration.member.name): " : ""
            print("\(whose)configuration ok, \(plugins.set.plugins.count) plugins ok")
        }
    }
}
