import ArgumentParser
import Glibc
import MoonraftCryptography
import MoonraftSettings
import MoonraftStorage
import MoonraftTOML

struct CheckCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Check settings and plugins without starting.",
        discussion: """
            If the file lists several members and none is selected, checks them all. It also loads the shared plugins that \
            are active in the data directory, which it does not change.
            """)

    @OptionGroup var file: ConfigurationOptions

    @Argument(parsing: .allUnrecognized, help: .settings, completion: .settings)
    var settings: [String] = []

    func run() throws {
        let configurations = try file.loadMembers(settings)
        var printed: Set<String> = []
        for loaded in configurations {
            try StoredFormats.check(dataDirectory: loaded.configuration.member.dataDirectory)
            let whose = configurations.count > 1 ? "\(loaded.configuration.member.name): " : ""
            let warnings = try loaded.warnings + ConfigurationReview(of: loaded).run()
            for warning in warnings where printed.insert(warning).inserted {
                print("warning: \(warning)")
            }
            for note in loaded.notes { print("note: \(note)") }
            let plugins = try LoadedPlugins(loaded) { line in
                guard line.level == .warning || line.level == .error else { return }
                let fields = line.fields.map { " \($0.name)=\($0.value)" }.joined()
                warn("warning: plugin \(line.plugin): \(line.message)\(fields)")
            }
            let mistakes = plugins.set.mistakes()
            if !mistakes.isEmpty {
                throw ConfigurationError(message: mistakes.map(\.description).joined(separator: "\n"))
            }
            // The file may be meant for a cluster that has its users already.
            for mistake in plugins.mistakesOfNewCluster(loaded.configuration) {
                print("warning: a new cluster does not start: \(mistake)")
            }
            do {
                let peers = try PeerTLS(loaded, logger: nil).problems(at: loaded.configuration.peers.advertise)
                for problem in try ClientTLS.check(loaded) + peers { print("warning: \(problem)") }
            } catch {
                let isElsewhere = !Self.hasKeys(loaded) && configurations.contains(where: Self.hasKeys)
                let hint = isElsewhere ? ". On a machine that has the keys of one member only, add --member NAME" : ""
                throw ConfigurationError(message: "\(whose)\(error)\(hint)")
            }
            for module in Program.modules { try module.check(loaded) { print("warning: \($0)") } }
            // Only the options, because the keys may be on another machine.
            do throws(JWTError) {
                _ = try TokenOptions(authToken: loaded.configuration.auth.token)
            } catch {
                throw loaded.failure("auth.token", error.message)
            }
            let users = loaded.configuration.auth.usersFile
            for warning in users.isEmpty ? [] : try DeclaredUsers.read(users).warnings { print("warning: \(warning)") }
            try Self.checkStoredSet(beside: plugins, in: loaded.configuration.member.dataDirectory, whose: whose)
            print("\(whose)configuration ok, \(plugins.set.plugins.count) plugins ok")
        }
    }

    /// A database that cannot be read is no error of the configuration: the member may repair it, or run as another user.
    private static func checkStoredSet(beside plugins: LoadedPlugins, in dataDirectory: String, whose: String) throws {
        let problem: String?
        do { problem = try plugins.problemOfStoredSet(in: dataDirectory) } catch {
            return print("warning: \(whose)the shared plugins are not checked: \(error)")
        }
        if let problem { throw ConfigurationError(message: whose + problem) }
    }

    /// Whether the private keys of this member are on this machine.
    private static func hasKeys(_ loaded: LoadedConfiguration) -> Bool {
        let keys = [loaded.configuration.clientTLS.key, loaded.configuration.peerTLS.key]
        return keys.allSatisfy { $0.isEmpty || access($0, F_OK) == 0 }
    }
}
