import MoonraftPluginSinks
import MoonraftStateMachine
import MoonraftTOML
import MoonraftText

/// When a timer runs.
package enum TimerSchedule: Sendable, Equatable {
    /// At each multiple of this many milliseconds since 1970, so the runs do not drift.
    case interval(Int64)
    case calendar(CronExpression, TimeZoneRules)

    /// Each run is an entry of the log.
    static let shortestMilliseconds: Int64 = 100

    /// Reads a table with `every`, or with `cron` and `zone`.
    init(_ reader: TOMLReader) throws(ConfigurationError) {
        try reader.allow(["every", "cron", "zone", "help"])
        let zone = try reader.string("zone")
        switch (try reader.duration("every"), try reader.string("cron")) {
        case (let nanoseconds?, nil):
            guard zone == nil else { throw reader.error("zone", "belongs to cron") }
            guard nanoseconds / 1_000_000 >= Self.shortestMilliseconds else {
                throw reader.error("every", "must be at least \(Self.shortestMilliseconds)ms")
            }
            self = .interval(Int64(nanoseconds / 1_000_000))
        case (nil, let text?):
            guard let rules = TimeZones.shared.rules(zone ?? "UTC") else {
                throw reader.error("zone", "this system has no time zone \"\(zone ?? "")\"")
            }
            do {
                self = .calendar(try CronExpression(text), rules)
            } catch {
                throw reader.error("cron", error.message)
            }
        default:
            throw ConfigurationError(
                location: reader.table.location, message: "\(reader.path): set either every or cron")
        }
    }

    /// Reads the tables `[timers.NAME]`.
    static func all(in reader: TOMLReader?) throws(ConfigurationError) -> [String: TimerSchedule] {
        var schedules: [String: TimerSchedule] = [:]
        for name in reader?.table.keys ?? [] {
            if let table = try reader?.table(name) { schedules[name] = try TimerSchedule(table) }
        }
        return schedules
    }

    /// What the leader does about a timer.
    package enum Action: Equatable {
        /// Nothing until this time.
        case wait(until: Int64)
        /// Records this state without a run. The schedule counts from then on.
        case begin(TimerState)
        /// Runs a step, after which the timer has this state.
        case run(TimerState, cursor: [UInt8]?)
    }

    /// A run that began so much later than now was timed by a wrong clock, and must not stop the timer until then.
    static let maxSkewMilliseconds: Int64 = 3_600_000

    /// The year 10,000.
    private static let endOfTime: Int64 = 253_402_300_800_000

    /// All times that were missed since the last run cause one run.
    ///
    /// - Parameters:
    ///   - last: nil for a new timer.
    ///   - version: of the plugin.
    ///   - now: milliseconds since 1970.
    package func action(after last: TimerState?, version: String = "", now: Int64) -> Action {
        var state = TimerState()
        state.sequence = (last?.sequence ?? 0) &+ 1
        state.startedAt = now
        state.version = version
        state.completedAt = last?.completedAt ?? 0
        guard let last, last.job == nil, (0...now + Self.maxSkewMilliseconds).contains(last.startedAt) else {
            return .begin(state)
        }
        if let cursor = last.cursor {
            state.startedAt = last.startedAt
            state.version = last.version
            state.steps = last.steps &+ 1
            return .run(state, cursor: cursor)
        }
        let due = next(after: last.startedAt)
        state.steps = 1
        return due <= now ? .run(state, cursor: nil) : .wait(until: due)
    }

    /// When the run after this state is due, in milliseconds since 1970; nil if its time is none that a clock shows.
    package func due(after last: TimerState) -> Int64? {
        (0..<Self.endOfTime).contains(last.startedAt) ? next(after: last.startedAt) : nil
    }

    /// The first time of the schedule after `time`. Both are milliseconds since 1970.
    package func next(after time: Int64) -> Int64 {
        switch self {
        case .interval(let interval): (max(time, 0) / interval + 1) * interval
        case .calendar(let cron, let zone): cron.next(after: time / 1000, in: zone) * 1000
        }
    }
}

/// When a job runs, and over which keys.
package struct JobSchedule: Sendable, Equatable {
    package enum Start: String, CaseIterable, Sendable {
        /// Only by `moonctl plugin run`.
        case manual
        /// Also when the cluster first enforces a plugin with this job.
        case once
        /// Also for each new version, and whenever the plugin is enforced again after a pause.
        case activation
    }

    /// How a job makes up for the ends of keys that its plugin has missed.
    package enum Repairs: String, Sendable {
        /// It builds its data anew, so a complete run repairs all of them.
        case all
        /// It gets one after the other, and reads their keys from history.
        case each
    }

    package let start: Start
    /// The prefixes through which its cursor goes, in this order. They only serve to show its progress.
    package internal(set) var prefixes: [[UInt8]]
    package let repairs: Repairs?

    /// Reads a table `[jobs.NAME]`.
    init(_ reader: TOMLReader) throws(ConfigurationError) {
        try reader.allow(["start", "prefixes", "repairs", "help"])
        let name = try reader.string("start") ?? Start.manual.rawValue
        guard let start = Start(rawValue: name) else {
            throw reader.error("start", "expected \"manual\", \"once\" or \"activation\", found \"\(name)\"")
        }
        self.start = start
        prefixes = try reader.strings("prefixes")?.map { Array($0.text.utf8) } ?? []
        let kind = try reader.string("repairs")
        repairs = kind.flatMap(Repairs.init)
        if let kind, repairs == nil { throw reader.error("repairs", "expected \"all\" or \"each\", found \"\(kind)\"") }
    }

    /// Whether the leader must begin a run by itself. That replaces a run in progress.
    ///
    /// - Parameter version: of the plugin, which is enforced.
    package func isDue(after last: TimerState?, version: String) -> Bool {
        guard let last, let job = last.job else { return start != .manual }
        return start == .activation && (job.isOutdated || last.version != version)
    }
}

extension TimerState {
    /// The state of a job whose next run has begun, before its first step.
    ///
    /// - Parameter now: milliseconds since 1970.
    package static func beginningJob(
        after last: TimerState?, version: String, arguments: [UInt8] = [], building derivation: Derivation? = nil,
        revision: Int64, now: Int64
    ) -> TimerState {
        var job = JobState()
        job.run = (last?.job?.run ?? 0) &+ 1
        job.arguments = arguments
        job.derivation = derivation
        job.revision = revision
        job.completedVersion = last?.job?.completedVersion ?? ""
        var state = TimerState()
        state.sequence = (last?.sequence ?? 0) &+ 1
        state.startedAt = now
        state.cursor = []
        state.version = version
        state.completedAt = last?.completedAt ?? 0
        state.job = job
        return state
    }

    /// The state of a job that cannot begin. It keeps the claim of its last run, in case the operator goes back.
    package static func stoppedJob(after last: TimerState?, by obstacle: JobState.Finding, version: String, now: Int64)
        -> TimerState
    {
        var state = beginningJob(after: last, version: version, building: last?.job?.derivation, revision: 0, now: now)
        state.cursor = nil
        state.job?.isCancelled = true
        state.job?.isOutdated = true
        state.job?.failure = obstacle.text
        state.job?.findings = [JobState.Finding(key: obstacle.key, text: "has keys of clients")]
        state.job?.findingCount = 1
        return state
    }

    /// The same state for the next entry. The table keeps the findings so far.
    package var following: TimerState {
        var state = self
        state.sequence &+= 1
        state.job?.findings = []
        return state
    }
}
