import MoonraftStateMachine

extension LoadedPlugin {
    /// Its derived prefixes, grouped by the job that builds them.
    package var derivations: [Derivation] {
        Dictionary(grouping: derived, by: \.job).sorted { $0.key < $1.key }.map { job, prefixes in
            Derivation(
                job: "\(id)/\(job)", prefixes: prefixes.map(\.prefix), sources: prefixes.flatMap(\.sources),
                fingerprint: prefixes[0].runFingerprint(plugin: id))
        }
    }
}

extension DerivedPrefix {
    fileprivate func runFingerprint(plugin: String) -> Derivation.Fingerprint {
        Array("\(plugin)/\(job)@\(fingerprint)".utf8)
    }

    /// - Parameter plugin: the id of its binding.
    package func state(in table: TimerTable, plugin: String) -> DerivedState {
        DerivedState(table["\(plugin)/\(job)"], runFingerprint(plugin: plugin))
    }
}

extension DerivedState {
    fileprivate init(_ last: TimerState?, _ fingerprint: Derivation.Fingerprint) {
        if let run = last?.job, run.derivation?.fingerprint == fingerprint, !run.isOutdated, !run.isCancelled {
            self = last?.cursor == nil ? .ready : .building
        } else {
            self = .stale
        }
    }
}

extension Derivation {
    /// While writes keep bypassing the hook, a rebuild begins at most this often.
    private static let minRebuildIntervalMilliseconds: UInt64 = 1000

    package func state(in table: TimerTable) -> DerivedState { DerivedState(table[job], fingerprint) }

    /// What the leader does about the job.
    package enum Action: Sendable {
        /// Goes on with the present run, if there is one.
        case proceed
        case wait
        case rebuild
    }

    /// - Parameter now: milliseconds since 1970.
    package func action(after last: TimerState?, now: Int64) -> Action {
        guard let last, let run = last.job, run.derivation?.fingerprint == fingerprint else { return .rebuild }
        guard run.isOutdated else { return .proceed }
        // The clock of an earlier leader may have been ahead.
        return (now &- last.startedAt).magnitude < Self.minRebuildIntervalMilliseconds ? .wait : .rebuild
    }
}
