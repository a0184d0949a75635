// Start scripts written for etcd work with Moonraft: the node refuses to start only if it would be less safe than
// the flag asks for. Tests each flag of etcd 3.4 to 3.7 with the values that people give it.

import Foundation
import Testing

@testable import MoonraftSettings
@testable import MoonraftTestBasics

@Suite struct EtcdFlagsTests {
    /// What a start line leads to: "silent", "noted", "warned" or "refused".
    private func outcome(_ arguments: [String], environment: [String: String] = [:]) -> String {
        do {
            let loaded = try load(nil, arguments, environment: environment)
            return loaded.warnings.isEmpty ? loaded.notes.isEmpty ? "silent" : "noted" : "warned"
        } catch {
            return "refused"
        }
    }

    private static let values: [(expected: String, flags: [String])] = [
        (
            "silent",
            [
                "auth-token=simple", "auth-token=jwt,pub-key=a,sign-method=RS256", "auth-token-ttl=60",
                "auth-token-ttl=300", "bcrypt-cost=4", "auto-tls=false", "backend-bbolt-freelist-type=map",
                "backend-batch-interval=0", "backend-batch-limit=0", "bcrypt-cost=10",
                "bootstrap-defrag-threshold-megabytes=0", "cert-file=", "cipher-suites=", "client-cert-auth=false",
                "compact-hash-check-time=1m", "corrupt-check-time=0s", "corrupt-check-time=1h",
                "experimental-corrupt-check-time=4h", "cors=*", "cors=", "cors=http://a,http://b",
                "discovery=",
                "discovery-fallback=proxy",
                "discovery-srv=", "downgrade-check-time=5s", "enable-grpc-gateway=false", "enable-grpc-gateway",
                "enable-log-rotation=false",
                "enable-pprof=false", "enable-v2=false", "experimental-compaction-batch-limit=1000",
                "experimental-initial-corrupt-check=false", "experimental-max-learners=2",
                "experimental-snapshot-catchup-entries=5000", "experimental-txn-mode-write-with-shared-buffer",
                "experimental-warning-apply-duration=100ms", "experimental-watch-progress-notify-interval=5s",
                "feature-gates=", "feature-gates=LeaseCheckpoint=false", "host-whitelist=*", "host-whitelist=localhost",
                "initial-cluster-token=", "initial-election-tick-advance=false", "key-file=",
                "listen-client-http-urls=http://127.0.0.1:2382", "log-level=INFO", "log-output=stderr",
                "log-outputs=systemd/journal", "log-rotation-config-json={\"maxsize\": 100}", "max-snapshots=5",
                "max-wals=5",
                "memory-mlock=false", "metrics=basic", "metrics=extensive", "peer-auto-tls=false",
                "peer-client-cert-auth=false",
                "proxy=off",
                "proxy-read-timeout=0", "quota-backend-bytes=8589934592", "raft-read-timeout=5s",
                "self-signed-cert-validity=1", "snapshot-count=0", "snapshot-count=100000", "socket-reuse-port=false",
                "cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "experimental-peer-skip-client-san-verification",
                "tls-max-version=", "tls-max-version=TLS1.3", "tls-min-version=TLS1.2", "unsafe-no-fsync=false",
                "v2-deprecation=not-yet",
            ]
        ),
        (
            "noted",
            [
                "compact-hash-check-time=10s",
                "enable-pprof", "enable-pprof=true", "experimental-backend-bbolt-freelist-type=array",
                "experimental-bootstrap-defrag-threshold-megabytes=100", "experimental-compact-hash-check-enabled=true",
                "experimental-enable-lease-checkpoint",
                "experimental-enable-lease-checkpoint-persist=true", "experimental-initial-corrupt-check=true",
                "experimental-stop-grpc-service-on-defrag=true", "feature-gates=InitialCorruptCheck=true",
                "feature-gates=InitialCorruptCheck=true,LeaseCheckpoint=true,CompactHashCheck=true", "logger=capnslog",
                "logger=zap", "max-snapshots=10", "max-wals=0", "proxy-failure-wait=1", "snapshot",
                "socket-reuse-address",
            ]
        ),
        (
            "warned",
            [
                // Without an https:// URL the files of TLS are not used.
                "auto-tls", "auto-tls=true", "cert-file=/a.crt", "key-file=/a.key", "peer-auto-tls",
                "peer-cert-file=/a.crt", "peer-trusted-ca-file=/ca.crt",
                "debug", "enable-log-rotation", "enable-v2",
                "enable-v2=true", "experimental-enable-v2v3=/v2", "experimental-memory-mlock=true",
                "feature-gates=SomethingNew=true", "log-package-levels=etcdserver=DEBUG",
                "self-signed-cert-validity=0", "set-member-localaddr", "socket-reuse-port=true",
            ]
        ),
        (
            "refused",
            [
                // Without an https:// URL these would keep nobody out.
                "client-cert-auth", "client-crl-file=/a", "peer-cert-allowed-cn=a", "peer-client-cert-auth=true",
                "trusted-ca-file=/ca.crt",
                "discovery=https://discovery.example.org/1",
                "discovery-token=1", "enable-v2=maybe",
                "feature-gates=InitialCorruptCheck",
                "proxy=on", "proxy=readonly", "election-timeout=50001", "tls-max-version=TLS1.1",
                "tls-min-version=SSL3", "unsafe-no-fsync",
            ]
        ),
    ]

    @Test func everyFlagIsEvaluatedByItsValue() {
        for (expected, flags) in Self.values {
            for flag in flags {
                #expect(outcome(["--\(flag)"]) == expected, "--\(flag)")
                // The environment variable has the same effect.
                let chunks = flag.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
                let variable = Setting.environmentName(prefix: "ETCD", String(chunks[0]))
                let text = chunks.count == 2 ? String(chunks[1]) : "true"
                #expect(outcome([], environment: [variable: text]) == expected, "\(variable)=\(text)")
            }
        }
    }

    /// Every flag that `etcd --help` of 3.4 to 3.7 lists is known. The suites of the modules test the flags that those add.
    @Test func everyFlagOfEtcdIsKnown() {
        let own = ["config-file", "version"]
        for name in Self.flagsOfEtcd.split(whereSeparator: \.isWhitespace).map(String.init) {
            let isSetting = SettingTable.core.byFlag[name] != nil
            #expect(isSetting || EtcdFlags.isKnown(name) || own.contains(name), "--\(name)")
            #expect(!isSetting || !EtcdFlags.isKnown(name), "--\(name) is a setting and has a rule")
        }
    }

    private static let flagsOfEtcd = """
        advertise-client-urls auth-token auth-token-ttl auto-compaction-mode auto-compaction-retention auto-tls
        backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bcrypt-cost
        bootstrap-defrag-threshold-megabytes cert-file cipher-suites client-cert-allowed-hostname client-cert-auth
        client-cert-file client-crl-file client-key-file compact-hash-check-time compaction-batch-limit
        compaction-sleep-interval config-file corrupt-check-time cors data-dir debug discovery discovery-cacert
        discovery-cert discovery-dial-timeout discovery-endpoints discovery-fallback discovery-insecure-skip-tls-verify
        discovery-insecure-transport discovery-keepalive-time discovery-keepalive-timeout discovery-key
        discovery-password discovery-proxy discovery-request-timeout discovery-srv discovery-srv-name discovery-token
        discovery-user downgrade-check-time election-timeout enable-grpc-gateway enable-log-rotation enable-pprof
        enable-v2 experimental-backend-bbolt-freelist-type experimental-bootstrap-defrag-threshold-megabytes
        experimental-compact-hash-check-enabled experimental-compact-hash-check-time experimental-compaction-batch-limit
        experimental-compaction-sleep-interval experimental-corrupt-check-time experimental-downgrade-check-time
        experimental-enable-lease-checkpoint experimental-enable-lease-checkpoint-persist experimental-enable-v2v3
        experimental-initial-corrupt-check experimental-memory-mlock experimental-peer-skip-client-san-verification
        experimental-snapshot-catchup-entries experimental-stop-grpc-service-on-defrag
        experimental-txn-mode-write-with-shared-buffer experimental-warning-apply-duration
        experimental-warning-unary-request-duration experimental-watch-progress-notify-interval feature-gates
        force-new-cluster grpc-keepalive-interval grpc-keepalive-min-time grpc-keepalive-timeout heartbeat-interval
        host-whitelist initial-advertise-peer-urls initial-cluster initial-cluster-state initial-cluster-token
        initial-election-tick-advance key-file listen-client-http-urls listen-client-urls listen-metrics-urls
        listen-peer-urls log-format log-level log-output log-outputs log-package-levels log-rotation-config-json logger
        max-concurrent-streams max-learners max-request-bytes max-snapshots max-txn-ops max-wals memory-mlock metrics
        name next-cluster-version-compatible peer-auto-tls peer-cert-allowed-cn peer-cert-allowed-hostname
        peer-cert-file peer-client-cert-auth peer-client-cert-file peer-client-key-file peer-crl-file peer-key-file
        peer-skip-client-san-verification peer-trusted-ca-file pre-vote proxy proxy-dial-timeout proxy-failure-wait
        proxy-read-timeout proxy-refresh-interval proxy-write-timeout quota-backend-bytes raft-read-timeout
        raft-write-timeout self-signed-cert-validity snapshot-catchup-entries snapshot-count socket-reuse-address
        socket-reuse-port strict-reconfig-check tls-max-version tls-min-version trusted-ca-file unsafe-no-fsync
        v2-deprecation version warning-apply-duration warning-unary-request-duration watch-progress-notify-interval
        """

    @Test func remarksNameTheFlagAndSayWhatToDo() throws {
        #expect(try load(nil, ["--logger", "zap"]).notes == ["--logger: records are always structured"])
        #expect(
            try load(nil, [], environment: ["ETCD_ENABLE_V2": "true"]).warnings == [
                "ETCD_ENABLE_V2: the v2 API is not served; its paths return status 501"
            ])
        #expect(
            try load(nil, ["--feature-gates=InitialCorruptCheck=true"]).notes == [
                "--feature-gates: InitialCorruptCheck: log and database are checked at every start in any case"
            ])
    }

    @Test func valuesBeyondOurBoundsAreRoundedWithAWarning() throws {
        let standard = NodeConfiguration()
        let loaded = try load(
            nil,
            [
                "--auth-token-ttl=999999999", "--bcrypt-cost=32", "--quota-backend-bytes=262144",
                "--max-concurrent-streams=0", "--snapshot-count=18446744073709551615",
                "--cipher-suites=TLS_RSA_WITH_3DES_EDE_CBC_SHA,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
            ], environment: ["ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL": "10ms"])
        let settings = loaded.configuration
        #expect(settings.auth.tokenSeconds == 31_536_000 && settings.auth.bcryptCost == standard.auth.bcryptCost)
        #expect(settings.storage.quotaBytes == 1 << 20 && settings.transport == standard.transport)
        #expect(settings.raft.snapshotCount == 100_000_000)
        #expect(settings.watch.progressNotifyInterval == .milliseconds(100))
        #expect(settings.tls.cipherSuites == ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"])
        #expect(loaded.warnings.count == 7)
        #expect(
            loaded.warnings[0] == "--auth-token-ttl: 999999999 is out of range, expected 1 to 31536000; using 31536000")
        #expect(try loadEtcdFile("max-txn-ops: 2000000").configuration.limits.maxTransactionOperations == 1_000_000)
    }

    @Test func moonraftsOwnNamesKeepTheirBounds() {
        #expect(failure(nil, ["--auth.bcrypt-cost=32"]).contains("out of range"))
        #expect(failure(nil, [], environment: ["MOONRAFT_AUTH_BCRYPT_COST": "32"]).contains("out of range"))
    }

    /// Scripts that start several versions of etcd set a flag under both its old and its new name.
    @Test func aFormerNameMaySayTheSameAsThePresentOne() throws {
        let names = ["ETCD_WARNING_APPLY_DURATION", "ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION"]
        let same = try load(nil, [], environment: [names[0]: "2s", names[1]: "2s"])
        #expect(same.configuration.log.slowApply == .seconds(2))
        #expect(failure(nil, [], environment: [names[0]: "2s", names[1]: "3s"]).contains("set the same thing"))
    }

    // MARK: - etcd's configuration file

    private func loadEtcdFile(
        _ text: String, _ arguments: [String] = [], environment: [String: String] = [:]
    ) throws -> LoadedConfiguration {
        let flags = try CommandLineFlags(["--config-file", "e.yml"] + arguments, table: .core)
        return try LoadedConfiguration(flags: flags, environment: environment) { _ in text }
    }

    @Test func etcdsFileMayHaveTheLineEndsOfWindows() throws {
        let entries = try EtcdConfigurationFile.parse(text: "name: n1\r\ndata-dir: /d\r\n", file: "e.yml")
        #expect(entries.map(\.text) == ["n1", "/d"])
    }

    @Test func etcdsOwnFileIsRead() throws {
        let loaded = try loadEtcdFile(
            """
            # As k3s and etcd's sample write it.
            name: 'n1'   # quoted
            data-dir: /var/lib/etcd
            heartbeat-interval: 500
            election-timeout: 5000
            listen-client-urls: http://[::1]:2379,http://10.0.0.1:2379
            advertise-client-urls: "http://10.0.0.1:2379"
            initial-cluster: n1=http://localhost:2380
            grpc-keepalive-min-time: 7000000000
            auto-compaction-retention: "1"
            log-outputs:
            - stderr
            - /tmp/x
            cipher-suites: [
              TLS_A,
              TLS_B
            ]
            client-transport-security:
              cert-file:
              client-cert-auth: false
            peer-transport-security:
              allowed-cn:
              auto-tls: false
            logger: zap
            """)
        let c = loaded.configuration
        #expect(c.member.name == "n1" && c.member.dataDirectory == "/var/lib/etcd")
        #expect(c.raft.heartbeatInterval == .milliseconds(500) && c.raft.electionTimeout == .seconds(5))
        #expect(c.clients.listen.count == 2 && c.clients.advertise.map(\.host) == ["10.0.0.1"])
        #expect(c.keepalive.minimumTime == .seconds(7) && c.automaticCompaction == .periodic(.seconds(3600)))
        #expect(c.log.outputs == ["stderr", "/tmp/x"])
        #expect(c.tls.cipherSuites == ["TLS_A", "TLS_B"])
        #expect(loaded.notes == ["e.yml:24:1: logger: records are always structured"])
        #expect(loaded.warnings.isEmpty)
    }

    @Test func etcdsFileReplacesItsFlagsAndVariables() throws {
        let loaded = try loadEtcdFile(
            "name: a\n", ["--name", "b", "--limits.max-txn-ops", "9"],
            environment: ["ETCD_DATA_DIR": "/d", "MOONRAFT_LOG_LEVEL": "warn"])
        #expect(loaded.configuration.member.name == "a" && loaded.configuration.member.dataDirectory == "a.etcd")
        #expect(
            loaded.configuration.limits.maxTransactionOperations == 9 && loaded.configuration.log.level == .warn)
        #expect(
            loaded.warnings == ["ignored, since etcd's configuration file is given: --name, ETCD_DATA_DIR"])
        let variable = try LoadedConfiguration(
            flags: CommandLineFlags([]), environment: ["ETCD_CONFIG_FILE": "e.yml"]
        ) { _ in "name: v" }
        #expect(variable.configuration.member.name == "v" && variable.warnings.isEmpty)
    }

    @Test func errorsInEtcdsFileHaveTheirPlace() throws {
        func problem(_ text: String) -> String {
            do {
                return try loadEtcdFile(text).warnings.first ?? "no problem"
            } catch {
                return "\(error)"
            }
        }
        #expect(problem("a: 1\n") == "e.yml:1:1: unknown key \"a\" has no effect")
        #expect(problem("name: x\nmax-txn-ops: many").hasPrefix("e.yml:2:1: max-txn-ops: expected an integer"))
        #expect(problem("client-transport-security:\n  auto-tls: x").hasPrefix("e.yml:2:3: auto-tls: expected true or"))
        #expect(problem("socket-options:\n  what: a") == "e.yml:2:3: unknown key \"socket-what\" has no effect")
        for text in ["name", "- a"] { #expect(problem(text).hasPrefix("e.yml:1:1: expected keys with values")) }
        #expect(problem("name: x\n  more: y").hasPrefix("e.yml:2:7: invalid YAML: mapping values are not allowed"))
        #expect(problem("name: x\ndata-dir: *a") == "e.yml:2:11: invalid YAML: found undefined alias")
        #expect(problem("name: x\ndata-dir: \u{1}").hasPrefix("e.yml:2:11: invalid YAML: control characters"))
        #expect(problem("name:\n  a: b") == "e.yml:1:1: name: expected a value or a list of values")
        #expect(problem("peer-transport-security: on").hasPrefix("e.yml:1:26: expected keys with values"))
        #expect(problem("other:\n- a: [b]") == "e.yml:1:1: unknown key \"other\" has no effect")
    }

    // MARK: - Documentation

    @Test func committedTableIsTheGeneratedOne() throws {
        try Repository.expect(
            "docs/generated/etcd-flags.md", from: "<!-- begin flags -->", to: "<!-- end flags -->", is: EtcdFlags.page)
    }
}
