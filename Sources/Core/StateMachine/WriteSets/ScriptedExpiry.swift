// Scripts see the keys of a lease that expires, and can add writes to the same revision.
//
// The leader decides that a lease has expired, as always. If the lease has keys that a script follows, the host runs the
// script and proposes the revocation. If that has not happened in time, the leader revokes the lease without it, and the
// entry records which plugins have missed the keys.

import MoonraftFormats
import MoonraftKVCodec

/// The keys whose end a plugin must see.
package struct KeySubscription: Equatable, Sendable {
    /// The id of the binding.
    package var plugin: String
    package var intervals: [KeyInterval]

    package init(plugin: String, intervals: [KeyInterval]) {
        self.plugin = plugin
        self.intervals = intervals
    }

    /// - Parameter prefixes: none for all keys.
    package init(plugin: String, prefixes: [[UInt8]]) {
        self.init(plugin: plugin, intervals: (prefixes.isEmpty ? [[]] : prefixes).map(KeyInterval.init(prefix:)))
    }

    package func contains(_ key: [UInt8]) -> Bool { intervals.contains { $0.contains(key) } }
}

/// What the leader does about an expired lease while scripts subscribe to keys.
package enum ExpiryPlan: Equatable, Sendable {
    case propose([UInt8])
    /// The host has this much time to run the scripts of these plugins.
    case runScripts([String], milliseconds: Int64)
}

extension StateMachine {
    /// Call it for a lease of ``expiredLeases(now:dueBy:max:)``.
    ///
    /// - Parameter isContested: whether clients have changed its keys since the last plan.
    /// - Returns: nil unless this leader is about to revoke the lease.
    package func planExpiry(of id: Int64, _ subscriptions: [KeySubscription], isContested: Bool, now: LeaseTime)
        -> ExpiryPlan?
    {
        guard isExpiring(id), let lease = lessor.lease(id) else { return nil }
        let subscribers = subscriptions.filter { keys in lease.keys.contains { keys.contains($0.bytes) } }.map(\.plugin)
        let deadline = lease.expiry.adding(
            milliseconds: configuration.leaseGraceMilliseconds + StateMachineConfiguration.maxScriptDelayMilliseconds)
        let revocation = Command.leaseRevoke(id: id, origin: .core)
        if now >= deadline { return .propose(Command.missing(revocation, by: subscribers, under: plugins.activation)) }
        if !subscribers.isEmpty || isContested {
            lessor.queueRetry(lease, at: deadline)
            return .runScripts(subscribers, milliseconds: deadline.milliseconds(since: now))
        }
        // A put that attaches a followed key may be in the log already.
        var writeSet = PluginWriteSet()
        let intervals = subscriptions.flatMap(\.intervals)
        if let first = intervals.first {
            let all = intervals.reduce(first) { $0.joined(with: $1) }
            let keys = lease.keys.count { all.contains($0.bytes) }
            writeSet.reads = [
                TrackedRead(all.from, all.rangeEnd, .leased(id, keys: keys, since: store.currentRevision))
            ]
        }
        return .propose(Command.adding(writeSet.encoded, to: Command.evaluated(revocation, under: plugins.activation)))
    }

    /// Whether this member leads, and has decided that the lease has expired.
    package func isExpiring(_ id: Int64) -> Bool { lessor.isPrimary && lessor.lease(id)?.revocationWeight ?? 0 > 0 }
}

extension Command {
    /// Adds to a command of the core that these plugins have not seen its deletes.
    package static func missing(_ entry: [UInt8], by plugins: [String], under activation: UInt64) -> [UInt8] {
        var writeSet = PluginWriteSet()
        writeSet.missedBy = plugins
        return adding(writeSet.encoded, to: evaluated(entry, under: activation))
    }
}

/// The revisions in which keys have ended without the writes of one plugin, since a job has last repaired that.
package struct MissedEnds: Equatable, Sendable {
    package struct End: Equatable, Sendable {
        package var revision: Int64
        /// The lease that has expired; 0 for the key of a lock call that has given up.
        package var lease: Int64
        package var keys: Int
    }

    /// Older ends are only counted.
    package static let maxRecent = 10_000

    package private(set) var count: UInt64 = 0
    /// Oldest first.
    package private(set) var recent: [End] = []

    init() {}

    mutating func add(_ end: End) {
        count &+= 1
        if recent.count == Self.maxRecent { recent.removeFirst() }
        recent.append(end)
    }

    /// What is left after a repair that began at this revision; nil if nothing is.
    ///
    /// - Parameter dropsUnlisted: whether the ends that are only counted go in any case.
    func after(_ revision: Int64, dropsUnlisted: Bool = false) -> MissedEnds? {
        var left = self
        left.recent.removeAll { $0.revision <= revision }
        // If all recent ends are later, it is unknown how many of the older ones are too.
        if dropsUnlisted || left.recent.count < recent.count { left.count = UInt64(left.recent.count) }
        return left.recent.isEmpty ? nil : left
    }

    init(proto: Format_MissedEnds) {
        count = proto.count
        recent = proto.recent.suffix(Self.maxRecent).map {
            End(revision: $0.revision, lease: $0.lease, keys: Int(truncatingIfNeeded: $0.keys))
        }
    }

    func proto(of plugin: String) -> Format_MissedEnds {
        .with {
            $0.plugin = plugin
            $0.count = count
            $0.recent = recent.map { end in
                .with {
                    $0.revision = end.revision
                    $0.lease = end.lease
                    $0.keys = Int64(end.keys)
                }
            }
        }
    }
}
