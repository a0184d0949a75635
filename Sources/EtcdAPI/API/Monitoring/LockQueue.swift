import FoundationEssentials
import MoonraftAdminWire
import MoonraftMVCC
import MoonraftNode
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads

/// The holder of a lock or the leader of an election, and those who wait for it. The store does not know locks, so they are
/// recognized by the keys that etcd's services and client libraries write.
package struct LockQueue {
    package struct Candidate {
        package let lease: LeaseSummary
        let createRevision: Int64
        package let isElection: Bool
    }

    static let maxNameBytes = 1024
    private static let maxListedWaiters = 20

    package let name: [UInt8]
    /// The holder comes first. It is never empty.
    private let candidates: [Candidate]

    package var holder: Candidate { candidates[0] }
    package var waiters: ArraySlice<Candidate> { candidates.dropFirst() }

    /// Finds the queues among the keys of leases. It reads only the key index.
    ///
    /// - Parameter maxKeys: a lease with more keys is only looked up in the queues that the other leases have.
    package static func all(in leases: [LeaseSummary], _ store: MVCCStore, maxKeys: Int = LeaseSummary.maxKeys)
        -> [LockQueue]
    {
        var queues: [[UInt8]: [Candidate]] = [:]
        var leases = leases.filter { !$0.isShared && $0.keyCount > 0 }
        _ = leases.partition { $0.keyCount > maxKeys }
        for lease in leases {
            let suffix = Array("/\(String(lease.id, radix: 16))".utf8)
            let keys = lease.keyCount > maxKeys ? queues.keys.prefix(lease.keyCount).map { $0 + suffix } : lease.keys
            for key in keys where key.count <= maxNameBytes {
                guard let convention = Convention(key, leaseSuffix: suffix),
                    let metadata = key.withUnsafeBytes(store.metadata(of:)), metadata.lease == lease.id
                else { continue }
                let version = key.withUnsafeBytes(store.newestVersion)
                let isElection = convention == .queue ? (version?.valueLength ?? 0) > 0 : convention == .leaderKey
                queues[convention == .queue ? Array(key.dropLast(suffix.count)) : key, default: []].append(
                    Candidate(lease: lease, createRevision: metadata.createRevision, isElection: isElection))
            }
        }
        return queues.map { LockQueue(name: $0, candidates: $1.sorted { $0.createRevision < $1.createRevision }) }
    }

    /// The longest queues first, and then by name. All members agree on that order.
    package static func precedes(_ left: LockQueue, _ right: LockQueue) -> Bool {
        left.waiters.count != right.waiters.count
            ? left.waiters.count > right.waiters.count : left.name.lexicographicallyPrecedes(right.name)
    }

    /// - Parameter now: seconds since 1970.
    package func holding(_ times: RevisionTimes, now: Int64, describe: (LeaseSummary) -> Moonraftpb_Holding)
        -> Moonraftpb_Holding
    {
        func row(_ candidate: Candidate) -> Moonraftpb_Holding {
            var row = describe(candidate.lease)
            if let created = times.seconds(of: candidate.createRevision) {
                row.ageSeconds = max(0, now - created.upperBound)
            }
            return row
        }
        var holding = row(holder)
        holding.key = Data(name)
        holding.waiters = waiters.prefix(Self.maxListedWaiters).map(row)
        holding.waiting = UInt64(waiters.count)
        return holding
    }

    private enum Convention {
        /// `NAME/LEASE`, of etcd's services and its Go client. A candidate in an election has a value.
        case queue
        /// One key below `/locks`, of python-etcd3, etcd3gw and tooz. Waiters write nothing.
        case lockKey
        /// One key `…/leader`, of Patroni.
        case leaderKey

        init?(_ key: [UInt8], leaseSuffix: [UInt8]) {
            if key.reversed().starts(with: leaseSuffix.reversed()) {
                self = .queue
            } else if key.starts(with: "/locks/".utf8) || key.starts(with: "/tooz/locks".utf8) {
                self = .lockKey
            } else if key.reversed().starts(with: "/leader".utf8.reversed()) {
                self = .leaderKey
            } else {
                return nil
            }
        }
    }
}

extension Moonraftpb_Holding {
    package init(_ summary: LeaseSummary) {
        self.init()
        lease = summary.id
        user = summary.owner
        grantedSeconds = summary.grantedTTLSeconds
        if let seconds = summary.remainingSeconds { remainingSeconds = seconds }
        keys = UInt64(summary.keyCount)
    }
}
