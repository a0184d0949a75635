import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress

// The checks of certificates, key sets and ports.

extension Topic {
    private static let certificateNoticeDays = 14

    static let security: [Topic] = [
        // Runbook: If a CA certificate in `trusted-ca-file` expires, so does every certificate that it has signed;
        // [replace them](../operating/security.md#replace-certificates) first. If the next revocation list in
        // `crl-file` is due, the old list still applies.
        Topic(
            .security,
            title: "A certificate expires",
            checks: [
                Check(
                    name: "certificate-expires", severity: .warning,
                    advice:
                        """
                        Replace the file; no restart is needed. Once it has expired, clients or members cannot \
                        connect.
                        """,
                    followsFrom: [.oldCertificate],
                    detector: .member { member in
                        member.certificates.flatMap { each in
                            // Revocation lists are often made every week, and an old one still applies.
                            each.isRevocationList
                                ? when(each.secondsLeft < 0, "\(each.subject) is overdue.")
                                : when(
                                    (1..<Double(certificateNoticeDays) * 86_400).contains(each.secondsLeft),
                                    "\(each.subject) expires in \(Quantity.period(each.secondsLeft)).")
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftCertificateExpires", .warning, for: "1m",
                            "\(Metric.certificateExpiry) - time() < \(certificateNoticeDays) * 86400",
                            summary:
                                """
                                The certificate {{ $labels.name }} ({{ $labels.file }}) on {{ $labels.instance }} \
                                expires in {{ humanizeDuration $value }}.
                                """)
                    ]),
                Check(
                    name: "certificate-expired", severity: .critical,
                    advice: "Replace the file now; no restart is needed. New connections fail, and open ones stay.",
                    leadsTo: [.handshakeFails], followsFrom: [.oldCertificate],
                    detector: .member { member in
                        member.certificates.filter { $0.secondsLeft < 1 && !$0.isRevocationList }.map {
                            "\($0.subject) expired \(Quantity.period(-$0.secondsLeft)) ago."
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftCertificateExpired", .critical, for: "1m",
                            Alert.failing("certificate-expired"),
                            summary: "A certificate on {{ $labels.instance }} has expired.")
                    ]),
            ]),
        Topic(
            .security,
            title: "A file or a host name cannot be used",
            checks: [
                Check(
                    name: "input-unusable", severity: .warning,
                    advice: "Correct it soon, because a restart forgets the last good one. The member needs no signal.",
                    leadsTo: [.oldCertificate],
                    detector: .member(
                        onRecord { member in
                            member.facts.inputProblems.map {
                                "\($0.consequence.prefix(1).uppercased())\($0.consequence.dropFirst()): \($0.reason)."
                            }
                        }),
                    alerts: [
                        Alert(
                            "MoonraftInputUnusable", .warning, for: "5m", Alert.failing("input-unusable"),
                            summary: "{{ $labels.instance }} cannot use a new certificate, secret or address.")
                    ])
            ]),
        Topic(
            .security,
            title: "A binding has a mistake",
            checks: [
                Check(
                    name: "binding-mistake", severity: .warning,
                    advice: "Correct the binding, and push or reload it. Until then, its policy has a hole.",
                    detector: .member(onRecord { member in member.facts.bindingMistakes.map { "\($0)." } }),
                    alerts: [
                        Alert(
                            "MoonraftBindingMistake", .warning, for: "5m", Alert.failing("binding-mistake"),
                            summary: "A policy on {{ $labels.instance }} has a hole.")
                    ])
            ]),
        // Runbook: `key set cannot be refreshed` in the log has the reason. If the keys would expire before the repair
        // and none has been withdrawn, raise `keys_max_age`.
        Topic(
            .security,
            title: "A key set cannot be refreshed",
            checks: [
                Check(
                    name: "key-set-stale", severity: .warning,
                    advice:
                        "Repair the identity provider, the way to it, or the file. The member tries again by itself.",
                    logLines: ["key set cannot be refreshed"],
                    detector: .member { member in
                        member.failingKeySets.filter { $0.secondsLeft > 0 }.map {
                            "\($0.subject) cannot be refreshed. Its tokens will be rejected in \(Quantity.period($0.secondsLeft))."
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftKeySetStale", .warning, for: "30m", Alert.failing("key-set-stale"),
                            summary: "{{ $labels.instance }} cannot refresh the keys of an identity provider.")
                    ]),
                Check(
                    name: "key-set-expired", severity: .critical,
                    advice:
                        "Repair the identity provider, the way to it, or the file. The member tries again by itself.",
                    leadsTo: [.loginFails], logLines: ["key set cannot be refreshed"],
                    detector: .member { member in
                        member.failingKeySets.filter { $0.secondsLeft <= 0 }.map {
                            "\($0.subject) has expired or has never been read, so its tokens are rejected."
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftKeySetExpired", .critical, for: "1m", Alert.failing("key-set-expired"),
                            summary: "{{ $labels.instance }} has no valid keys of an identity provider.")
                    ]),
            ]),
        // Runbook: The check cannot see a firewall. If you rely on one, use `moonctl doctor --fail-on critical`.
        Topic(
            .security,
            title: "A port is open to everybody",
            checks: [
                Check(
                    name: "open-client-port", severity: .warning,
                    advice: "Add the user root and enable authentication, or require client certificates.",
                    command: "moonctl user add root && moonctl user grant-role root root && moonctl auth enable",
                    detector: .member(
                        onRecord { member in
                            member.facts.openClientURLs.map {
                                "Anybody who reaches \($0) can read and change all keys, without authentication."
                            }
                        }),
                    alerts: [
                        Alert(
                            "MoonraftOpenClientPort", .warning, for: "1h",
                            Alert.failing("open-client-port"),
                            summary: "{{ $labels.instance }} serves other machines without authentication.")
                    ]),
                Check(
                    name: "open-peer-port", severity: .warning,
                    advice:
                        "Use https:// peer URLs with --peer-client-cert-auth, or let only members reach the port.",
                    detector: .member(
                        onRecord { member in
                            member.facts.openPeerURLs.map {
                                "Anybody who reaches \($0) can act as a member, without authentication."
                            }
                        }),
                    alerts: [
                        Alert(
                            "MoonraftOpenPeerPort", .info, for: "1h",
                            Alert.failing("open-peer-port"),
                            summary: "{{ $labels.instance }} accepts members without a certificate.")
                    ]),
            ]),
    ]
}

extension RecentPast {
    fileprivate var failingKeySets: [(subject: String, secondsLeft: Double)] {
        series(.pluginKeySetUp, equal: 0).map { labels in
            let expiry = latest[.pluginKeySetExpirySeconds][labels] ?? 0
            return (
                "The key set of \(labels["source"] ?? "") in the plugin \(labels["plugin"] ?? "")",
                expiry - Double(time)
            )
        }
    }

    /// The certificates and the revocation lists in use.
    fileprivate var certificates: [(subject: String, secondsLeft: Double, isRevocationList: Bool)] {
        latest[.certificateExpiry].map { labels, expiry in
            let isList = labels["file"] == "crl-file"
            let name = isList ? "The revocation list" : "The certificate \"\(labels["name"] ?? "")\""
            return ("\(name) in \(labels["use"] ?? "")-tls.\(labels["file"] ?? "")", expiry - Double(time), isList)
        }
    }
}
