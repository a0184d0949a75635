// One number says what a cluster may write to its log and its databases, like Pebble's format major version.
//
// A cluster stays at its level while members are upgraded, so any member can go back to its previous release. When all
// members support a higher level, and no operator holds it back, the leader raises it with one log entry
// (Replica/Replica+FeatureLevel.swift). That entry is the point of no return.
//
// To add something that the previous release would misread:
// 1. Add a case, unless the present release has one already. The compiler then asks for its name and its migration.
// 2. Return it from `Command.Kind.featureLevel` for a new command. Compare it with `StateMachine.featureLevel` for anything
//    else.

import MoonraftFormats
import MoonraftWire

/// What the members of a cluster must support. A level is named after the release that introduced it.
package enum FeatureLevel: UInt8, CaseIterable, Comparable, Sendable, CustomStringConvertible {
    /// The oldest supported level. The numbers are stored and sent, and begin with the one that release 0.5 reports.
    case version05 = 32
    /// Histories have ids, and the alarm `otherHistory` exists.
    case version06 = 33

    package static let oldest = allCases[0]
    /// The highest level that this release supports.
    package static let newest = allCases[allCases.count - 1]

    /// The name in settings, metrics and the log.
    package var description: String {
        switch self {
        case .version05: "0.5"
        case .version06: "0.6"
        }
    }

    /// The highest level of this release that a number from another release includes.
    package init(atMost number: UInt32) { self = Self.allCases.last { $0.rawValue <= number } ?? .oldest }

    package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

extension StateMachine {
    /// The table of migrations: converts the state from the level before. Every member does this at the same log entry.
    private func migrate(to level: FeatureLevel) {
        switch level {
        // No cluster is raised to the oldest level.
        case .version05: break
        // The level only permits a command and an alarm. The state of an upgraded cluster is valid as it is.
        case .version06: break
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
}

extension Command {
    package static func raiseFeatureLevel(to level: FeatureLevel) -> [UInt8] {
        let request = Format_RaiseFeatureLevel.with { $0.level = UInt32(level.rawValue) }
        return encode(kind: .raiseFeatureLevel, origin: .core, body: request.encoded)
    }
}

/// The data has a feature level that only a later release supports.
package struct UnsupportedFeatureLevel: Error, Equatable, Sendable, CustomStringConvertible {
    package let number: UInt32

    package init(number: UInt32) { self.number = number }

    package var description: String {
        "the cluster has feature level number \(number), but this release supports at most \(FeatureLevel.newest) "
            + "(number \(FeatureLevel.newest.rawValue)); run a later release. The data is unchanged"
    }
}
