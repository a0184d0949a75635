import MoonraftTOML
import MoonraftText

/// The flags of etcd 3.4 to 3.7 that have no setting here. Each is accepted or rejected by its value. The same applies
/// to the `ETCD_` variable of a flag and to its key in etcd's configuration file.
///
/// A value is accepted if it is off, empty, or matches Moonraft's behavior. A feature that Moonraft provides in another
/// way is accepted with a log line. A value is rejected if the node would be less safe than its operator believes.
package enum EtcdFlags {
    /// How a value is handled.
    enum Handling: Equatable, Sendable {
        case accepted
        /// Accepted with a line in the log: Moonraft does this anyway, or it means nothing here.
        case noted(String)
        /// Accepted with a warning: Moonraft lacks the requested feature.
        case missing(String)
        case rejected(String)
        /// Rejected unless the member has data.
        case rejectedAtBootstrap(String)
    }

    /// Flags that are handled in the same way.
    struct Rule: Sendable {
        let names: [String]
        /// A boolean flag takes its value after an equals sign only; alone it means true.
        var isBoolean = false
        /// Values that are accepted silently, besides the empty value and, for a Boolean, false.
        var accepted: [String] = []
        let otherwise: Handling
    }

    /// A line for the log about one flag.
    package struct Notice: Equatable, Sendable {
        enum Kind { case note, warning, bootstrapError }

        let kind: Kind
        let reason: String
        /// How the flag was given.
        let source: String

        init(_ kind: Kind, _ reason: String, source: String = "") {
            self.kind = kind
            self.reason = reason
            self.source = source
        }

        var text: String { "\(source): \(reason)" }
    }

    /// Flags that etcd has renamed, with their current names.
    static let renamed: [String: String] = [
        "experimental-compaction-batch-limit": "compaction-batch-limit",
        "experimental-compaction-sleep-interval": "compaction-sleep-interval",
        "experimental-corrupt-check-time": "corrupt-check-time",
        "experimental-distributed-tracing-address": "distributed-tracing-address",
        "experimental-distributed-tracing-instance-id": "distributed-tracing-instance-id",
        "experimental-distributed-tracing-sampling-rate": "distributed-tracing-sampling-rate",
        "experimental-distributed-tracing-service-name": "distributed-tracing-service-name",
        "experimental-enable-distributed-tracing": "enable-distributed-tracing",
        "experimental-max-learners": "max-learners",
        "experimental-peer-skip-client-san-verification": "peer-skip-client-san-verification",
        "experimental-snapshot-catchup-entries": "snapshot-catchup-entries",
        "experimental-warning-apply-duration": "warning-apply-duration",
        "experimental-warning-unary-request-duration": "warning-unary-request-duration",
        "experimental-watch-progress-notify-interval": "watch-progress-notify-interval",
        "log-output": "log-outputs",
    ]

    /// Former names by current name, in byte order.
    static let formerNames: [String: [String]] =
        Dictionary(grouping: renamed.keys.sorted()) { renamed[$0] ?? $0 }

    /// Each flag's rule, by its name without dashes.
    static let rulesByName: [String: Rule] = {
        var rules: [String: Rule] = [:]
        for rule in Self.rules {
            for name in rule.names { rules[name] = rule }
        }
        return rules
    }()

    private static let featureGates = "feature-gates"

    /// Whether etcd has a flag of this name and Moonraft has no setting for it.
    static func isKnown(_ name: String) -> Bool { name == featureGates || rulesByName[name] != nil }

    private static let flagsByVariable: [String: String] = {
        var flags: [String: String] = [:]
        for name in rulesByName.keys.sorted() + [featureGates] {
            flags[Setting.environmentName(prefix: "ETCD", name)] = name
        }
        return flags
    }()

    /// The known flag that a variable such as `ETCD_LOGGER` corresponds to.
    static func flag(ofVariable name: String) -> String? { flagsByVariable[name] }

    /// Evaluates the value of a known flag.
    ///
    /// - Parameter source: how the flag was given, `--logger` or `ETCD_LOGGER`. Every message begins with it.
    /// - Returns: the messages to log.
    /// - Throws: if the value is malformed, or the node must not start with it.
    static func remarks(
        on name: String, _ text: String, givenAs source: String
    ) throws(ConfigurationError) -> [Notice] {
        do {
            let remarks: [Notice]
            if name == featureGates {
                remarks = try gateRemarks(text)
            } else if let rule = rulesByName[name] {
                remarks = try evaluate(rule, text)
            } else {
                preconditionFailure("etcd has no flag --\(name)")
            }
            return remarks.map { Notice($0.kind, $0.reason, source: source) }
        } catch {
            throw ConfigurationError(message: "\(source): \(error.message)")
        }
    }

    /// At most one remark.
    private static func evaluate(_ rule: Rule, _ text: String) throws(SettingText.Problem) -> [Notice] {
        if rule.isBoolean {
            let isOn = try text.isEmpty ? false : SettingText.boolean(text)
            if !isOn || rule.accepted.contains("true") { return [] }
        } else if text.isEmpty || rule.accepted.contains(text) {
            return []
        }
        switch rule.otherwise {
        case .accepted: return []
        case .noted(let reason): return [Notice(.note, reason)]
        case .missing(let reason): return [Notice(.warning, reason)]
        case .rejectedAtBootstrap(let reason): return [Notice(.bootstrapError, reason)]
        case .rejected(let reason): throw SettingText.Problem(message: reason)
        }
    }

    /// `--feature-gates=InitialCorruptCheck=true,LeaseCheckpoint=false`: each gate is evaluated like a flag.
    private static func gateRemarks(_ text: String) throws(SettingText.Problem) -> [Notice] {
        var remarks: [Notice] = []
        for part in SettingText.list(text) {
            let chunks = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let gate = chunks[0]
            guard chunks.count == 2 else {
                throw SettingText.Problem(message: "missing bool value for \(gate)")
            }
            guard let rule = gateRules.first(where: { $0.names.contains(String(gate)) }) else {
                remarks.append(Notice(.warning, "\(gate) is unknown and has no effect"))
                continue
            }
            remarks += try evaluate(rule, String(chunks[1])).map {
                Notice($0.kind, "\(gate): \($0.reason)")
            }
        }
        return remarks
    }
}

// MARK: - Documentation

extension EtcdFlags {
    /// The table of docs/generated/etcd-flags.md: which values are accepted silently, and how all others are
    /// handled.
    package static var page: String {
        var lines = ["| Flag of etcd | Accepted in silence | Any other value |", "|---|---|---|"]
        for rule in rules { lines.append(row(rule, rule.names.map { "`--\($0)`" })) }
        for rule in gateRules { lines.append(row(rule, rule.names.map { "`--feature-gates=\($0)`" })) }
        return lines.joined(separator: "\n") + "\n"
    }

    private static func row(_ rule: Rule, _ names: [String]) -> String {
        var accepted = rule.isBoolean ? ["false"] + rule.accepted : ["empty"] + rule.accepted.map { "`\($0)`" }
        let outcome: String
        switch rule.otherwise {
        case .accepted:
            accepted = ["any"]
            outcome = ""
        case .noted(let reason): outcome = "logged: \(reason)"
        case .missing(let reason): outcome = "**warned**: \(reason)"
        case .rejected(let reason): outcome = "**rejected**: \(reason)"
        case .rejectedAtBootstrap(let reason): outcome = "**rejected** unless the member has data: \(reason)"
        }
        let isNeverEvaluated = rule.isBoolean && rule.accepted.contains("true")
        return
            "| \(names.joined(separator: ", ")) | \(accepted.joined(separator: ", ")) | \(isNeverEvaluated ? "" : outcome) |"
    }
}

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
