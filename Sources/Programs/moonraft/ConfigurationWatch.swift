import Logging
import MoonraftBase
import MoonraftSettings
import MoonraftTOML
import MoonraftThreads

/// Follows the configuration file of a member with managed membership, because nothing in a pod can send it a signal.
/// Other members read it again only at SIGHUP.
struct ConfigurationWatch {
    private static let interval: Duration = .seconds(1)

    /// The last configuration that passed all checks.
    private(set) var loaded: LoadedConfiguration
    private(set) var leaderPriority: Int
    private let flags: CommandLineFlags
    private let logger: Logger
    /// The text at the last check; nil before the first.
    private var text: String?
    private var checkedAt: Instant = .distantPast

    init(_ loaded: LoadedConfiguration, flags: CommandLineFlags, logger: Logger) {
        self.loaded = loaded
        leaderPriority = loaded.configuration.cluster.leaderPriority
        self.flags = flags
        self.logger = logger
    }

    /// Reads the file at most once a second.
    ///
    /// - Parameter isMember: a member accepts only another size. A file that is half written could name other members.
    /// - Returns: whether `loaded` has changed.
    mutating func update(isMember: Bool) -> Bool {
        let now = Instant.now
        let old = loaded.configuration
        guard old.cluster.isManaged, let file = loaded.file, now - checkedAt >= Self.interval else {
            return false
        }
        checkedAt = now
        guard let latest = try? ConfigurationFile.read(file), latest != text else { return false }
        text = latest
        do {
            let new = try LoadedConfiguration(flags)
            let settings = new.configuration
            guard settings.cluster.isManaged, settings.member == old.member,
                settings.peers.advertise == old.peers.advertise
            else { throw ConfigurationError(message: "another identity, or the end of cluster.size, needs a restart") }
            if isMember, let wanted = old.cluster.wantedMembers,
                settings.cluster.wantedMembers?.differsOnlyInSize(from: wanted) != true
            {
                throw ConfigurationError(message: "only the size can change without a restart")
            }
            loaded = new
            adoptLeaderPriority(of: new)
        } catch {
            logger.warning("the file has changed, but the wanted members stay", metadata: ["reason": "\(error)"])
        }
        let size = loaded.configuration.cluster.size
        if size != old.cluster.size { logger.info("the wanted members have changed", metadata: ["size": "\(size)"]) }
        return loaded.configuration != old
    }

    /// - Returns: whether `leaderPriority` has changed.
    mutating func reloadLeaderPriority() -> Bool {
        guard loaded.file != nil else { return false }
        let old = leaderPriority
        do {
            adoptLeaderPriority(of: try LoadedConfiguration(flags))
        } catch {
            logger.warning("the file is invalid, so the leader priority stays", metadata: ["reason": "\(error)"])
        }
        return leaderPriority != old
    }

    private mutating func adoptLeaderPriority(of new: LoadedConfiguration) {
        let priority = new.configuration.cluster.leaderPriority
        guard exchange(&leaderPriority, with: priority) != priority else { return }
        logger.info("the leader priority has changed", metadata: ["priority": "\(priority)"])
    }
}
