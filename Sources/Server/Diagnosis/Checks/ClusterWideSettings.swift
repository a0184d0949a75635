/// The settings that change what clients get, what the archive keeps, or how members judge each other, so they should be the
/// same everywhere.
package let clusterWideSettingKeys: Set<String> = [
    "auth.anonymous-status-and-keepalive", "auth.password-change-ends-watches", "auth.token", "auth.token-ttl",
    "backup.keep", "backup.recipients", "backup.retention",
    "compaction.auto-mode", "compaction.auto-retention", "compaction.quota-percent", "limits.max-request-bytes",
    "limits.max-txn-ops", "limits.max-txn-steps", "plugins.audit-rule", "plugins.secret-prefixes",
    "raft.election-timeout", "raft.heartbeat-interval", "raft.pre-vote", "storage.quota",
]
