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
        featureLevel = level
        return ApplyResult(revision: store.currentRevision, effect: .featureLevelRaised)
    }
}

extension Command {
    package static func raiseFeatureLevel(to level: FeatureLevel) -> [UInt8] {
        let request = Format_RaiseFeatureLevel.with { $0.level = level.number }
        return encode(kind: .raiseFeatureLevel, origin: .core, body: request.encoded)
    }
}
