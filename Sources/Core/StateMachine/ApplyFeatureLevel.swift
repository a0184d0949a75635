// Raises the feature level (FeatureLevel.swift).

import MoonraftFormats
import MoonraftWire

extension StateMachine {
    /// A level never falls, so an entry for the present level or a lower one changes nothing.
    func applyRaiseFeatureLevel(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        let level = FeatureLevel(number: (try decodeProto(body) as Format_RaiseFeatureLevel).level)
        guard level <= configuration.supportedFeatureLevel else {
            return ApplyResult(revision: store.currentRevision, effect: .featureLevelUnsupported(level))
        }
        guard level > featureLevel else { return ApplyResult(revision: store.currentRevision) }
        if featureLevel < .oldest, level >= .oldest { alignAfterMigration() }
        featureLevel = level
        return ApplyResult(revision: store.currentRevision, effect: .featureLevelRaised)
    }

    /// Members stop at different entries before a migration. So one has applied an entry with the old release and another with
    /// this one, and they have not noted it quite alike. From the end of the old level on, their states must be equal.
    private func alignAfterMigration() {
        auth.forgetCreations()
        plugins.storeAgain()
    }
}

extension Command {
    package static func raiseFeatureLevel(to level: FeatureLevel) -> [UInt8] {
        let request = Format_RaiseFeatureLevel.with { $0.level = level.number }
        return encode(kind: .raiseFeatureLevel, origin: .core, body: request.encoded)
    }
}
