import ArgumentParser
import MoonraftTOML
import MoonraftTracing

struct CheckCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Check settings and plugins without starting.",
        discussion: "If the file lists several members and none is selected, checks them all.")

    @OptionGroup var file: ConfigurationOptions

    @Argument(parsing: .allUnrecognized, help: .settings, completion: .settings)
    var settings: [String] = []

    func run() throws {
        let configurations = try file.loadMembers(settings)
        for loaded in configurations {
            let whose = configurations.count > 1 ? "\(loaded.configuration.member.name): " : ""
            for warning in loaded.warnings { print("warning: \(warning)") }
            for note in loaded.notes { print("note: \(note)") }
            let plugins = try LoadedPlugins(loaded) { line in
                guard line.level == .warning || line.level == .error else { return }
                let fields = line.fields.map { " \($0.name)=\($0.value)" }.joined()
                warn("plugin \(line.plugin): \(line.message)\(fields)")
            }
            do {
                let peers = try PeerTLS(loaded, logger: nil).problems(at: loaded.configuration.peers.advertise)
                for problem in try ClientTLS.check(loaded) + peers { print("warning: \(problem)") }
            } catch {
                if whose.isEmpty { throw error }
                throw ConfigurationError(
                    message: "\(whose)\(error). On a machine that has the keys of one member only, add --member NAME")
            }
            try ScheduledBackups.check(loaded.configuration)
            _ = try TracingOptions(loaded) { print("warning: \($0)") }
            let users = loaded.configuration.auth.usersFile
            if !users.isEmpty { _ = try DeclaredUsers.read(users) }
            print("\(whose)configuration ok, \(plugins.set.plugins.count) plugins ok")
        }
    }
}
