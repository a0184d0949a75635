// The parts of `GET /plugins` that come from a plugin's statistics and from the replicated state of its timers and jobs.

import MoonraftAdminWire
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftPluginRuntime
import MoonraftStateMachine
import MoonraftText

extension HookStatus {
    private static let maxMissedRevisions = 100

    init(_ plugin: LoadedPlugin, _ table: TimerTable) {
        self.init()
        let counts = plugin.shared.hookConflicts.counts
        if plugin.mode == .warn { warning = plugin.shared.recentWarning(now: plugin.environment.clock.monotonic()) }
        conflicts = counts.conflicts
        lastConflictKey = counts.lastConflictKey.map(HookScope.shown)
        missed = table.missed[plugin.id]?.count ?? 0
        missedRevisions = table.missed[plugin.id]?.recent.suffix(Self.maxMissedRevisions).map(\.revision) ?? []
        let prefixes = (plugin.shadowOf == nil ? plugin.derivations : []).flatMap { derivation in
            derivation.prefixes.map {
                Derived(
                    prefix: String(decoding: $0, as: UTF8.self), state: derivation.state(in: table).rawValue,
                    job: derivation.job)
            }
        }
        derived = prefixes.isEmpty ? nil : prefixes
    }
}

extension ScriptStatus {
    /// The procedures of a plugin, and those of its timers and jobs that can run.
    static func all(of plugin: LoadedPlugin, _ table: TimerTable, _ store: MVCCStore) -> [ScriptStatus] {
        let procedures = (plugin.shadowOf == nil ? plugin.manifest.procedures : []).map {
            ScriptStatus($0, .procedure, plugin)
        }
        let timers = plugin.timers.sorted { $0.key < $1.key }.map { name, schedule in
            let state = table["\(plugin.id)/\(name)"]
            var status = ScriptStatus(name, .timer, plugin, state)
            status.due = state.flatMap(schedule.due).flatMap(time)
            return status
        }
        let jobs = plugin.jobs.sorted { $0.key < $1.key }.map { name, schedule in
            let state = table["\(plugin.id)/\(name)"]
            var status = ScriptStatus(name, .job, plugin, state)
            status.run = state.flatMap { JobRunStatus($0, schedule, store) }
            return status
        }
        return procedures + timers + jobs
    }

    private init(_ name: String, _ hook: PluginHook, _ plugin: LoadedPlugin, _ state: TimerState? = nil) {
        self.init(kind: hook.name, name: name, help: plugin.manifest.help["\(hook.name)s.\(name)"] ?? "")
        let counts = plugin.shared.statistics(of: name, hook).counts
        calls = counts.calls
        rejections = counts.rejections
        failures = counts.failures
        conflicts = counts.conflicts
        lastConflictKey = counts.lastConflictKey.map(HookScope.shown)
        if hook == .procedure { lastSuccess = counts.lastSuccess.flatMap { Timestamp.rfc3339($0) } }
        // A run may have come to its end since, on any member. A job has its failure in the replicated state.
        if hook == .timer, let last = counts.lastFailure, last.time * 1000 > Double(state?.completedAt ?? 0) {
            lastFailure = Timestamp.rfc3339(last.time)
            failure = last.reason
        }
        guard let state else { return }
        if state.completedAt != 0 { lastSuccess = Self.time(state.completedAt) }
        if state.steps > 0 || state.job != nil {
            lastRun = Self.time(state.startedAt)
            version = state.version.isEmpty ? nil : state.version
        }
    }

    private static func time(_ milliseconds: Int64) -> String? { Timestamp.rfc3339(Double(milliseconds) / 1000) }
}

extension JobRunStatus {
    fileprivate init?(_ timer: TimerState, _ schedule: JobSchedule, _ store: MVCCStore) {
        guard let job = timer.job else { return nil }
        self.init(
            number: job.run, state: timer.cursor != nil ? .running : job.isCancelled ? .cancelled : .done,
            steps: timer.steps)
        failure = job.failure.isEmpty ? nil : job.failure
        findings = job.findings.map { Finding(key: String(decoding: $0.key, as: UTF8.self), text: $0.text) }
        reported = job.findingCount
        guard let cursor = timer.cursor, !schedule.prefixes.isEmpty else { return }

        func count(_ key: [UInt8], _ end: [UInt8]) -> UInt64 {
            UInt64(key.withUnsafeBytes { key in end.withUnsafeBytes { store.total(key: key, rangeEnd: $0).keys } })
        }
        let intervals = schedule.prefixes.map(KeyInterval.init(prefix:))
        let sizes = intervals.map { count($0.from, $0.rangeEnd) }
        total = sizes.reduce(0, +)
        done =
            intervals.firstIndex { $0.contains(cursor) }.map {
                sizes[..<$0].reduce(0, +) + count(intervals[$0].from, cursor)
            } ?? 0
    }
}
