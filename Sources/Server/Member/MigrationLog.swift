import Logging
import MoonraftBase
import MoonraftNode
import MoonraftSettings
import MoonraftThreads
import MoonraftUpgrade
import Synchronization

/// Logs how the migration of an earlier format goes.
private final class MigrationLog: Sendable {
    private static let pause = Duration.seconds(2)

    private let logger: Logger
    private let times = Mutex<(start: Instant, nextLine: Instant)?>(nil)

    init(_ logger: Logger) { self.logger = logger }

    func note(_ event: DatabaseMigration.Event) {
        let now = Instant.now
        times.withLock { times in
            let start = times?.start ?? now
            switch event {
            case .progress(let format, let done, let total):
                guard now >= times?.nextLine ?? now else { return }
                times = (start, now + Self.pause)
                // Meaning: An earlier release has written the data directory. Until the [migration](../../UPGRADING.md) ends, a stop
                // changes nothing.
                logger.info(
                    "migrating the database", metadata: ["format": "\(format)", "percent": "\(100 * done / total)"])
            case .finished:
                // Meaning: The data directory has the present format, and the earlier release no longer opens it.
                logger.info("migrated the database", metadata: ["took": "\((now - start).wholeMilliseconds)ms"])
            }
        }
    }
}

extension NodeOptions {
    /// The options of a member that is about to open its data directory.
    init(_ settings: NodeConfiguration, logger: Logger) {
        self.init(settings)
        onMigration = { [log = MigrationLog(logger)] in log.note($0) }
    }
}
