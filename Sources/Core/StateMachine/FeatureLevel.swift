// One number says what a cluster may write to its log and its databases, like Pebble's format major version.
//
// A cluster stays at its level while members are upgraded, so any member can go back to its previous release. When all
// members support a higher level, and no operator holds it back, the leader raises it with one log entry
// (Replica/Replica+Membership.swift). That entry is the point of no return.
//
// To add something that the previous release would misread:
// 1. Add a level to `all`, unless the present release has one already. If the state must be converted, do that in
//    `applyRaiseFeatureLevel`, so that every member does it at the same entry.
// 2. Enter a new command in `StateMachineConfiguration.commandLevels`. For anything else, compare the level with
//    `StateMachine.featureLevel`.

/// What the members of a cluster must support. A level is named after the release that introduced it.
///
/// A peer may name a level of a later release, so any number is a level.
package struct FeatureLevel: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The levels of this release, ascending.
    package static let all = [(level: FeatureLevel(number: 35), name: "0.8"), (level: release09, name: "0.9")]

    /// The level of a new cluster.
    package static let oldest = all[0].level
    /// The highest level that this release supports.
    package static let newest = all[all.count - 1].level

    /// Entries are signed, and records keep their authors.
    package static let release09 = FeatureLevel(number: 36)

    // Data of releases before 0.8 keeps its level until a leader of this release raises it, and their entries must have the
    // effect that they had then. Core/Upgrade translates them. Where that cannot be done, apply compares the level.
    package static let release05 = FeatureLevel(number: 32)
    /// Scripts see the end of a lease, a lease knows the keys that they have attached, and its owner can lose it.
    package static let release06 = FeatureLevel(number: 33)

    /// It is stored and sent.
    package let number: UInt32

    package init(number: UInt32) { self.number = number }

    /// The name in settings and in the log.
    package var description: String { Self.all.first { $0.level == self }?.name ?? "number \(number)" }

    package static func < (left: Self, right: Self) -> Bool { left.number < right.number }
}

/// The data has a feature level that only a later release supports.
package struct UnsupportedFeatureLevel: Error, Equatable, Sendable, CustomStringConvertible {
    package let level: FeatureLevel

    package init(_ level: FeatureLevel) { self.level = level }

    package var description: String {
        "the cluster has feature level \(level), but this release supports at most \(FeatureLevel.newest) "
            + "(number \(FeatureLevel.newest.number)); run a later release. The data is unchanged"
    }
}
