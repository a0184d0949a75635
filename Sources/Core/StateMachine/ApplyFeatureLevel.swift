// Raises the feature level (FeatureLevel.swift), and migrates the state.

import MoonraftFormats
import MoonraftWire

extension StateMachine {
    /// The table of migrations: converts the state from the level before. Every member does this at the same log entry.
    private func migrate(to level: FeatureLevel) {
        switch level {
        // No cluster is raised to the oldest level.
        case .version05: break
        // The level only permits new commands and fields. The state of an upgraded cluster is valid as it is.
        case .version06, .version07: break
        }
    }

    /// A level never falls, so an entry for the present level or a lower one changes nothing.
    func applyRaiseFeatureLevel(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        let number = (try decodeProto(body) as Format_RaiseFeatureLevel).level
        guard number <= configuration.supportedFeatureLevel.rawValue else {
            return ApplyResult(revision: store.currentRevision, effect: .featureLevelUnsupported(number))
        }
        let passed = FeatureLevel.allCases.filter { $0 > featureLevel && $0.rawValue <= number }
        for level in passed {
            migrate(to: level)
            featureLevel = level
        }
        return ApplyResult(revision: store.currentRevision, effect: passed.isEmpty ? .none : .featureLevelRaised)
    }

    /// Makes up for release 0.5, which skips the commands that it does not know and counts them as applied. It meets them if
    /// a member is taken back to it while the entry that raises the level is in the log, but not yet in the database. The
    /// member would stay at the old level, and later give the lineage a second id.
    ///
    /// - Parameter entries: the data of the applied entries that the log still has, in order.
    package func applyCommandsSkippedByRelease05(_ entries: some Sequence<[UInt8]>) {
        guard featureLevel == .version05, configuration.supportedFeatureLevel > .version05 else { return }
        for entry in entries {
            entry.withUnsafeBytes { bytes in
                // An entry that fails here has failed on the other members too.
                guard let command = try? Command.parse(bytes) else { return }
                if command.kind == .raiseFeatureLevel { _ = try? applyRaiseFeatureLevel(command.body) }
                if command.kind == .beginHistory { _ = try? applyBeginHistory(command.body) }
            }
        }
    }
}

extension Command {
    package static func raiseFeatureLevel(to level: FeatureLevel) -> [UInt8] {
        let request = Format_RaiseFeatureLevel.with { $0.level = UInt32(level.rawValue) }
        return encode(kind: .raiseFeatureLevel, origin: .core, body: request.encoded)
    }
}
