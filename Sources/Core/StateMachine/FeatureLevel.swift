// One number says what a cluster may write to its log and its databases, like Pebble's format major version.
//
// A cluster stays at its level while members are upgraded, so any member can go back to its previous release. When all
// members support a higher level, and no operator holds it back, the leader raises it with one log entry
// (Replica/Replica+FeatureLevel.swift). That entry is the point of no return.
//
// To add something that the previous release would misread:
// 1. Add a case, unless the present release has one already. The compiler then asks for its name and its migration
//    (ApplyFeatureLevel.swift).
// 2. Return it from `Command.Kind.featureLevel` for a new command. Compare it with `StateMachine.featureLevel` for anything
//    else.

/// What the members of a cluster must support. A level is named after the release that introduced it.
package enum FeatureLevel: UInt8, CaseIterable, Comparable, Sendable, CustomStringConvertible {
    /// The oldest supported level. The numbers are stored and sent, and begin with the one that release 0.5 reports.
    case version05 = 32
    /// Lineages have ids, and the alarm `otherHistory` exists. Scripts see every end of a lease, and have jobs. Logins of
    /// plugins are replicated. A lease knows the keys that scripts have attached, and its owner can lose it. Databases
    /// can have compressed records. Entries can have a time.
    case version06 = 33
    /// The entry that begins a restored lineage names its revision. The alarm `dispute` exists.
    /// A lineage records its concession. Leaders send commit offers. Records can be compressed with LZ4.
    /// A job records the prefixes that it derives.
    /// The caller of an entry can be an external user. The cluster stores settings.
    case version07 = 34

    package static let oldest = allCases[0]
    /// The highest level that this release supports.
    package static let newest = allCases[allCases.count - 1]

    /// The name in settings, metrics and the log.
    package var description: String {
        switch self {
        case .version05: "0.5"
        case .version06: "0.6"
        case .version07: "0.7"
        }
    }

    /// The highest level of this release that a number from another release includes.
    package init(atMost number: UInt32) { self = Self.allCases.last { $0.rawValue <= number } ?? .oldest }

    package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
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
