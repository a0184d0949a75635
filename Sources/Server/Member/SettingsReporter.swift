import Glibc
import Logging
import MoonraftBase
import MoonraftModuleKit
import MoonraftNode
import MoonraftSettings
import MoonraftThreads

/// Tells the log and the bus what has changed in the settings, and what is not in use. It runs on the main thread, because
/// a log can block.
struct SettingsReporter {
    private let bus: EventBus
    private let logger: Logger
    private var inUse: SettingsInUse
    private var generation: Int?
    private var unused: [SettingDifference] = []
    private var problems: [String] = []

    init(_ inUse: SettingsInUse, _ bus: EventBus, logger: Logger) {
        self.inUse = inUse
        self.bus = bus
        self.logger = logger
    }

    /// - Parameter repeats: also logs again what is still not in use.
    /// - Returns: whether anything has changed or is not in use.
    @discardableResult
    mutating func report(_ state: MemberSettings.State, repeats: Bool = false) -> Bool {
        guard exchange(&generation, with: state.generation) != state.generation || repeats else { return false }
        let changes = exchange(&inUse, with: state.inUse).changes(to: state.inUse.configuration)
        for change in changes {
            let source = inUse.loaded.origin(of: change.key)
            logger.info(
                "a setting has changed",
                metadata: [
                    "setting": "\(change.key)", "from": "\(change.value)", "to": "\(change.otherValue)",
                    "source": "\(source)",
                ])
        }
        if !changes.isEmpty { bus.report(.settingsChanged(keys: changes.map(\.key))) }

        let knownValues = exchange(&unused, with: state.unusedValues)
        for value in unused where repeats || !knownValues.contains(value) && isUnexpected(value) {
            logger.warning(
                "a value of this member is not in use",
                metadata: [
                    "setting": "\(value.key)", "value": "\(value.otherValue)",
                    "reason": "it \(value.obstacle?.rawValue ?? "")",
                    "in-use": "\(value.value)", "source": "\(inUse.loaded.origin(of: value.key))",
                ])
        }
        let knownProblems = exchange(&problems, with: state.problems)
        for problem in problems where repeats || !knownProblems.contains(problem) {
            logger.warning("some settings cannot be used", metadata: ["reason": "\(problem)"])
        }
        return !changes.isEmpty || !unused.isEmpty || !problems.isEmpty
    }

    /// Flags are meant to override the file, and an edit is usually followed by its signal.
    private func isUnexpected(_ value: SettingDifference) -> Bool {
        value.obstacle == .restart || inUse.loaded.origin(of: value.key) == .applied(inUse.version)
    }
}

/// Polls the outside inputs, and tells the log and the modules which cannot be used. Confined to the main thread.
struct InputReporter {
    private static let interval = Duration.seconds(1)

    private let dataDirectory: String
    private let files: LoadedFiles
    private let logger: Logger
    private var polledAt = Instant.distantPast

    init(dataDirectory: String, _ files: LoadedFiles, logger: Logger) {
        self.dataDirectory = dataDirectory
        self.files = files
        self.logger = logger
    }

    mutating func poll() {
        guard .now - polledAt >= Self.interval else { return }
        polledAt = .now
        let problems = OutsideInputs.poll()
        for problem in problems.subtracting(files.problems.withLock { exchange(&$0, with: problems) }) {
            logger.error(
                "\(problem.consequence)", metadata: ["reason": "\(problem.reason)", "check": "input-unusable"])
        }
        // The member goes on with the files that it has open, so nothing else would notice.
        let log = dataDirectory + "/member/wal"
        let missing = access(log, F_OK) != 0 && errno == ENOENT ? log : nil
        if files.missingData.withLock({ exchange(&$0, with: missing) }) == nil, missing != nil {
            // Meaning: It was moved or deleted while the member was running. See the
            // [runbook](runbook.md#the-data-directory-is-missing).
            logger.error("the data directory is missing", metadata: ["path": "\(log)"])
        }
    }
}
