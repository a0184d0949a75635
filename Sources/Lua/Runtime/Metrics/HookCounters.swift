import MoonraftMetrics
import Synchronization

/// How a call of a hook can fail.
package enum HookFailure: Int, CaseIterable, Sendable {
    case lua, instructions, time, memory, result
    /// A step of a timer or a job has not taken effect, for example because a policy has rejected its writes.
    case step

    package var name: String {
        switch self {
        case .lua: "lua"
        case .instructions: "instructions"
        case .time: "time"
        case .memory: "memory"
        case .result: "result"
        case .step: "step"
        }
    }
}

/// Statistics of one hook of one binding.
package struct HookStatistics: Sendable, Equatable {
    /// Upper bounds of the duration buckets, in nanoseconds; the last bucket is unbounded.
    package static let bounds: [UInt64] = [
        1_000, 2_000, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 5_000_000, 50_000_000,
    ]

    package var calls: UInt64 = 0
    package var denies: UInt64 = 0
    package var warns: UInt64 = 0
    package var slow: UInt64 = 0
    package var skips: UInt64 = 0
    /// Decisions of a shadow that differ from those of the plugin that it follows.
    package var differences: UInt64 = 0
    package var nanoseconds: UInt64 = 0
    package var errors = [UInt64](repeating: 0, count: HookFailure.allCases.count)
    package var durations = [UInt64](repeating: 0, count: bounds.count + 1)

    package init() {}
}

/// Counters that one VM writes and any thread reads.
final class HookCounters: Sendable {
    // A row for each hook: calls, denies, warns, slow, skips, nanoseconds, differences, errors, durations.
    private static let errors = 7
    private static let durations = errors + HookFailure.allCases.count
    private static let row = durations + HookStatistics.bounds.count + 1
    private let cells = CounterArray(count: row * PluginHook.allCases.count)

    private static func start(_ hook: PluginHook) -> Int { (Int(hook.rawValue) - 1) * row }

    /// The bucket of a duration. A linear search is fast, because there are few buckets and most calls are short.
    private static func bucket(_ nanoseconds: UInt64) -> Int {
        var bucket = 0
        while bucket < HookStatistics.bounds.count && nanoseconds > HookStatistics.bounds[bucket] { bucket += 1 }
        return bucket
    }

    func called(_ hook: PluginHook, nanoseconds: UInt64, slow: Bool, failure: HookFailure?) {
        let start = Self.start(hook)
        cells.add(start)
        cells.add(start + Self.durations + (nanoseconds == 0 ? 0 : Self.bucket(nanoseconds)))
        if nanoseconds > 0 { cells.add(start + 5, nanoseconds) }
        if slow { cells.add(start + 3) }
        if let failure { cells.add(start + Self.errors + failure.rawValue) }
    }

    /// Counts calls whose duration is not known.
    func called(_ hook: PluginHook, times: UInt64) { cells.add(Self.start(hook), times) }

    func denied(_ hook: PluginHook) { cells.add(Self.start(hook) + 1) }
    func warned(_ hook: PluginHook) { cells.add(Self.start(hook) + 2) }
    func skipped(_ hook: PluginHook) { cells.add(Self.start(hook) + 4) }
    func differed(_ hook: PluginHook) { cells.add(Self.start(hook) + 6) }

    func add(to total: inout [HookStatistics]) {
        for (hook, i) in zip(PluginHook.allCases, total.indices) {
            let first = Self.start(hook)
            total[i].calls &+= cells[first]
            total[i].denies &+= cells[first + 1]
            total[i].warns &+= cells[first + 2]
            total[i].slow &+= cells[first + 3]
            total[i].skips &+= cells[first + 4]
            total[i].nanoseconds &+= cells[first + 5]
            total[i].differences &+= cells[first + 6]
            for j in total[i].errors.indices { total[i].errors[j] &+= cells[first + Self.errors + j] }
            for j in total[i].durations.indices { total[i].durations[j] &+= cells[first + Self.durations + j] }
        }
    }
}

/// What one procedure, timer or job has done on this member. The hooks of a plugin share one for their conflicts. Any thread.
package final class ScriptStatistics: Sendable {
    package enum Outcome {
        case success
        /// A procedure or a policy has said no.
        case rejection
        case failure
    }

    package struct Counts: Sendable {
        /// Calls or steps that have ended, however often each was evaluated.
        package var calls: UInt64 = 0
        package var rejections: UInt64 = 0
        package var failures: UInt64 = 0
        /// Entries that had no effect, because keys had changed since they were read.
        package var conflicts: UInt64 = 0
        /// Seconds since 1970.
        package var lastSuccess: Double?
        /// Of a timer or a job.
        package var lastFailure: (time: Double, reason: String)?
        package var lastConflictKey: [UInt8]?
    }

    private let state = Mutex(Counts())

    package var counts: Counts { state.withLock { $0 } }

    /// - Parameter now: seconds since 1970.
    package func note(_ outcome: Outcome, now: Double) {
        state.withLock { counts in
            counts.calls &+= 1
            switch outcome {
            case .success: counts.lastSuccess = now
            case .rejection: counts.rejections &+= 1
            case .failure: counts.failures &+= 1
            }
        }
    }

    func noteFailure(_ reason: String, now: Double) { state.withLock { $0.lastFailure = (now, reason) } }

    package func noteConflict(at key: [UInt8]) {
        state.withLock { counts in
            counts.conflicts &+= 1
            counts.lastConflictKey = key
        }
    }
}
