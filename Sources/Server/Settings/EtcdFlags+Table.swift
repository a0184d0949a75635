// How each etcd flag without a setting is handled. docs/generated/etcd-flags.md shows this table; a test compares
// the two.

extension EtcdFlags {
    private static let withoutDiscovery: Handling = .noted("without a discovery service it has no effect")
    private static let withoutProxy: Handling = .noted("without a proxy it has no effect")
    private static let hashes: Handling = .noted(
        "members compare their data every second and after every compaction in any case")
    private static let checkpoints: Handling = .noted(
        "lease checkpoints are always written, see lease.checkpoint-interval")
    private static let startCheck: Handling = .noted("log and database are checked at every start in any case")
    private static let localAddress: Handling = .missing("the system chooses the address that peers are dialled from")
    private static let version2: Handling = .missing("the v2 API is not served; its paths return status 501")

    static let rules: [Rule] = [
        // Discovery.
        Rule(
            names: ["discovery", "discovery-token", "discovery-endpoints"],
            otherwise: .rejectedAtBootstrap(
                "there is no discovery service, and this member would bootstrap its own cluster. Use "
                    + "--initial-cluster or --discovery-srv")),
        Rule(
            names: [
                "discovery-proxy", "discovery-fallback", "discovery-dial-timeout",
                "discovery-request-timeout", "discovery-keepalive-time", "discovery-keepalive-timeout",
                "discovery-cert", "discovery-key", "discovery-cacert", "discovery-user", "discovery-password",
            ],
            accepted: ["exit", "proxy"], otherwise: withoutDiscovery),
        Rule(
            names: ["discovery-insecure-transport", "discovery-insecure-skip-tls-verify"], isBoolean: true,
            accepted: ["true"], otherwise: withoutDiscovery),
        Rule(
            names: ["proxy"], accepted: ["off"],
            otherwise: .rejected("this version has no proxy mode. Use \"etcd grpc-proxy start\"")),
        Rule(
            names: [
                "proxy-failure-wait", "proxy-refresh-interval", "proxy-dial-timeout", "proxy-write-timeout",
                "proxy-read-timeout",
            ],
            accepted: ["5000", "30000", "1000", "0"], otherwise: withoutProxy),

        // Served APIs.
        Rule(names: ["enable-v2"], isBoolean: true, otherwise: version2),
        Rule(names: ["experimental-enable-v2v3"], otherwise: version2),
        Rule(names: ["v2-deprecation"], otherwise: .accepted),
        Rule(names: ["enable-pprof"], isBoolean: true, otherwise: .noted("Go's profiler has no counterpart here")),

        // Logging.
        Rule(names: ["logger"], otherwise: .noted("records are always structured")),
        Rule(names: ["debug"], isBoolean: true, otherwise: .missing("it has no effect. Use --log-level=debug")),
        Rule(names: ["log-package-levels"], otherwise: .missing("one level applies to all records, see --log-level")),
        Rule(
            names: ["enable-log-rotation"], isBoolean: true,
            otherwise: .missing("log files are not rotated by the node. Use logrotate with copytruncate")),
        Rule(names: ["log-rotation-config-json"], otherwise: .accepted),

        // Files and memory.
        Rule(
            names: ["max-wals", "max-snapshots"], accepted: ["5"],
            otherwise: .noted("the log keeps what a restart needs and removes the rest by itself")),
        Rule(
            names: ["backend-bbolt-freelist-type", "experimental-backend-bbolt-freelist-type"], accepted: ["map"],
            otherwise: .noted("the database is not bbolt")),
        Rule(
            names: ["bootstrap-defrag-threshold-megabytes", "experimental-bootstrap-defrag-threshold-megabytes"],
            accepted: ["0"], otherwise: .noted("free pages of the database are used again without defragmentation")),
        Rule(
            names: ["memory-mlock", "experimental-memory-mlock"], isBoolean: true,
            otherwise: .missing("memory is not locked. Switch off swap on the machine")),
        Rule(
            names: ["unsafe-no-fsync"], isBoolean: true,
            otherwise: .rejected("a write that is not synced could be lost after it was acknowledged. Leave it out")),

        // Checks.
        Rule(names: ["experimental-initial-corrupt-check"], isBoolean: true, otherwise: startCheck),
        Rule(
            names: ["compact-hash-check-time", "experimental-compact-hash-check-time"], accepted: ["1m", "1m0s"],
            otherwise: hashes),
        Rule(names: ["experimental-compact-hash-check-enabled"], isBoolean: true, otherwise: hashes),
        Rule(
            names: ["downgrade-check-time", "experimental-downgrade-check-time"], accepted: ["5s"],
            otherwise: .noted("Moonraft goes back to a release without the Downgrade call")),

        // Members and leases.
        Rule(
            names: ["raft-read-timeout", "raft-write-timeout"], accepted: ["5s"],
            otherwise: .noted("connections between members have their own settings, see [peers]")),
        Rule(
            names: ["initial-election-tick-advance"], isBoolean: true, accepted: ["true"],
            otherwise: .accepted),
        Rule(
            names: ["experimental-enable-lease-checkpoint", "experimental-enable-lease-checkpoint-persist"],
            isBoolean: true, otherwise: checkpoints),
        Rule(
            names: ["set-member-localaddr", "experimental-set-member-localaddr"], isBoolean: true,
            otherwise: localAddress),
        Rule(
            names: ["socket-reuse-port"], isBoolean: true,
            otherwise: .missing("a port is never shared, since each server would get a part of the clients")),
        Rule(names: ["socket-reuse-address"], isBoolean: true, otherwise: .noted("it is always on")),

        // Flags that etcd itself ignores, or no longer needs.
        Rule(
            names: ["experimental-stop-grpc-service-on-defrag"], isBoolean: true,
            otherwise: .noted("defragmentation stops no requests")),
        Rule(
            names: ["experimental-txn-mode-write-with-shared-buffer", "next-cluster-version-compatible"],
            isBoolean: true, accepted: ["true"], otherwise: .accepted),
        Rule(
            names: [
                "cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "force", "max-result-buffer",
                "max-retry-attempts", "peer-heartbeat-interval", "peer-election-timeout", "retry-interval", "snapshot",
                "v", "vv",
            ],
            isBoolean: true, otherwise: .noted("etcd ignores it too")),
    ]

    /// The features that `--feature-gates` switches.
    static let gateRules: [Rule] = [
        Rule(names: ["InitialCorruptCheck"], isBoolean: true, otherwise: startCheck),
        Rule(names: ["CompactHashCheck"], isBoolean: true, otherwise: hashes),
        Rule(names: ["LeaseCheckpoint", "LeaseCheckpointPersist"], isBoolean: true, otherwise: checkpoints),
        Rule(names: ["SetMemberLocalAddr"], isBoolean: true, otherwise: localAddress),
        Rule(
            names: [
                "AllAlpha", "AllBeta", "FastLeaseKeepAlive", "PriorityRequest", "StopGRPCServiceOnDefrag",
                "TxnModeWriteWithSharedBuffer",
            ],
            isBoolean: true, otherwise: .noted("it has no counterpart here")),
    ]
}
