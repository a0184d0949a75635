// The settings that `moonctl config apply` has given to the cluster. The state machine only stores them as text. Each member
// interprets them outside of apply, so they never decide what an entry does.

import MoonraftFormats
import MoonraftWire

/// One complete set of replicated settings. It replaces the set before it.
package struct SettingsVersion: Equatable, Sendable {
    /// Counts from 1. Version 0 has no values.
    package var number: UInt64 = 0
    /// The version to which a rollback leads.
    package var previous: UInt64 = 0
    /// Seconds since 1970.
    package var time: Int64 = 0
    package var author = ""
    package var message = ""
    /// In TOML syntax, by key.
    package var values: [String: String] = [:]
    /// Whether it has come with a restored backup, and so was meant for another cluster or another time.
    package var isRestored = false

    package init() {}
}

/// The last versions of the cluster's settings.
package struct SettingsHistory: Equatable, Sendable {
    // Limits. Replicated: they are constants of the product.
    package static let maxVersions = 20
    package static let maxVersionBytes = 64 << 10

    /// Oldest first.
    package private(set) var versions: [SettingsVersion] = []

    package init() {}

    package var current: SettingsVersion { versions.last ?? SettingsVersion() }

    /// Nil if the version is not kept.
    package subscript(number: UInt64) -> SettingsVersion? {
        number == 0 ? SettingsVersion() : versions.first { $0.number == number }
    }

    package mutating func markAsRestored() {
        for index in versions.indices { versions[index].isRestored = true }
    }

    /// The members have checked a version against its predecessor, so it cannot follow any other.
    mutating func apply(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyEffect {
        guard body.count <= Self.maxVersionBytes else { throw .malformed }
        let version = try SettingsVersion(body)
        guard version.number == current.number &+ 1 else { throw .settingsOutdated }
        versions = versions.suffix(Self.maxVersions - 1) + [version]
        return .settingsChanged
    }

    /// The changes of the backend that lead from `old` to this history.
    package func changes(since old: SettingsHistory) -> [BucketChange] {
        self == old ? [] : [BucketChange(bucket: .meta, key: Array(StateKey.settings.utf8), value: encoded)]
    }
}

extension SettingsVersion: ProtobufRepresentable {
    package init(proto: Format_SettingsVersion) {
        number = proto.number
        previous = proto.previous
        time = proto.time
        author = proto.author
        message = proto.message
        values = Dictionary(zip(proto.keys, proto.values)) { _, last in last }
        isRestored = proto.restored
    }

    package var proto: Format_SettingsVersion {
        let sorted = values.sorted { $0.key < $1.key }
        return .with {
            $0.number = number
            $0.previous = previous
            $0.time = time
            $0.author = author
            $0.message = message
            $0.keys = sorted.map(\.key)
            $0.values = sorted.map(\.value)
            $0.restored = isRestored
        }
    }
}

extension SettingsHistory: ProtobufRepresentable {
    package init(proto: Format_SettingsHistory) { versions = proto.versions.map(SettingsVersion.init(proto:)) }

    package var proto: Format_SettingsHistory { .with { $0.versions = versions.map(\.proto) } }
}
