/// The limits of the state machine. A setting of the operator must never decide how an entry is applied: the data
/// of members with different settings would diverge, for example during a rolling change. Such limits are checked
/// before an entry is proposed (operations of a transaction, the minimum TTL of a lease, the number of learners),
/// and the entry holds the result. Limits marked "replicated" are constants of the product and only change with the
/// cluster version.
package struct StateMachineConfiguration: Sendable {
    /// Largest size of the backend in bytes (etcd `quota-backend-bytes`). 0 means 2 GiB; a negative number means no
    /// limit. Above the quota a write is still applied but returns `noSpace`, so this setting only decides the
    /// response and what a leader appends, never how an entry changes the state.
    package var quotaBytes: Int64 = 0
    /// Shorter TTLs are raised to this value. Replicated. The proposer of a grant raises the TTL further according
    /// to the election timeout.
    package var minimumLeaseTTLSeconds: Int64 = 1
    /// Longer TTLs are rejected. Replicated.
    package var maxLeaseTTLSeconds: Int64 = 9_000_000_000
    /// Largest response of a transaction in bytes. Above it, further ranges are not read and the response is an error.
    package var maxResponseBytes = TxnReader.maxResponseBytes
    /// The maximum number of active alarms. Needed because a client can name any member id. Replicated.
    package var maxAlarms = 1024
    /// The maximum number of members, including learners. Replicated.
    package var maxMembers = 64

    /// How long after its end a lease is revoked. Clients that renew at the last moment rely on this, because etcd
    /// only looks for expired leases twice a second.
    package var leaseGraceMilliseconds: Int64 = 500
    /// The maximum number of expired leases and keys whose revocation may be in progress; a single larger lease is
    /// still allowed. A client's write waits behind at most this many, and tens of thousands of leases can still expire
    /// per second.
    package var outstandingLeaseRevokes = 2000
    /// An expired lease is returned again if its revocation has not been applied after this time.
    package var leaseRevokeRetryMilliseconds: Int64 = 3000
    /// How long scripts can delay the end of keys that they cannot forbid.
    package static let maxScriptDelayMilliseconds: Int64 = 5000
    /// Longest time between two updates of the lease clock while a checkpoint depends on it.
    package var leaseCheckpointIntervalMilliseconds: Int64 = 300_000
    /// The maximum number of leases in one checkpoint command.
    package var leaseCheckpointsPerCommand = 1000

    package static let defaultQuotaBytes: Int64 = 2 * 1024 * 1024 * 1024

    /// The simulator and tests raise this to act as a later release.
    package var supportedFeatureLevel = FeatureLevel.newest
    /// The level that the cluster must have before a command enters its log, if that is not the oldest one.
    package var commandLevels: [Command.Kind: FeatureLevel] = [:]

    /// Gives an entry its present form while the feature level is below the oldest one (Core/Upgrade/EarlierEntries.swift).
    package var translateEarlierEntry: @Sendable ([UInt8], StateMachine) -> [UInt8] = { _, _ in
        preconditionFailure("the entries of an earlier release have no translation")
    }

    package init() {}

    /// The effective quota; nil when there is none.
    package var effectiveQuotaBytes: Int64? {
        if quotaBytes < 0 { return nil }
        return quotaBytes == 0 ? Self.defaultQuotaBytes : quotaBytes
    }
}
