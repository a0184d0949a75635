import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress

extension RemoteSinksModule {
    package static let checks = [
        // Runbook: Events wait in the history, so fix the receiver before the next compaction. Audit records wait on
        // disk, and if too many wait, requests that need a record are rejected. See
        // [When records do not arrive](../plugins/audit.md#when-records-do-not-arrive).
        Topic(
            .plugins,
            title: "A webhook or syslog server gets nothing",
            checks: [
                Check(
                    name: "receiver-away", severity: .warning,
                    advice: "Repair the receiver, or the way to it. The member tries again by itself.",
                    command: "moonctl sink status",
                    leadsTo: [.sinkFails, .fullQueue], logLines: ["sink cannot deliver"],
                    detector: .member { member in
                        member.series(.pluginSinkUp, equal: 0).map {
                            Symptom(
                                "The sink \($0["sink"] ?? "") of the plugin \($0["plugin"] ?? "") cannot deliver.",
                                party: $0["plugin"] ?? "")
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftReceiverAway", .warning, for: "5m",
                            "\(Metric.pluginSinkUp) == 0",
                            summary:
                                """
                                The sink {{ $labels.sink }} of {{ $labels.plugin }} on {{ $labels.instance }} cannot \
                                deliver.
                                """)
                    ]),
                Check(
                    name: "dead-letters", severity: .warning,
                    advice: "Remove the cause, then send them again with `moonctl sink replay`.",
                    command: "moonctl sink dead-letters",
                    followsFrom: [.sinkFails], logLines: ["sink gave up lines"], isDamage: true,
                    detector: .member { member in
                        member.symptoms(ofPlugins: [.pluginSinkDeadLetters], within: .seconds(3600)) {
                            "\(Quantity.whole($1)) lines of the plugin \($0) were given up in the last hour."
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftDeadLetters", .warning,
                            "increase(\(Metric.pluginSinkDeadLetters)[1h]) > 0",
                            summary:
                                """
                                {{ printf "%.0f" $value }} lines of {{ $labels.plugin }} on {{ $labels.instance }} \
                                were given up.
                                """)
                    ]),
                Check(
                    name: "outbox-orphaned", severity: .warning,
                    advice: "Its sink was renamed or removed. Send the records with `moonctl sink replay --from`.",
                    command: "moonctl sink status",
                    detector: .member { member in
                        member.series(.pluginSinkOrphaned, equal: 1).map {
                            "No sink sends the outbox \($0["plugin"] ?? "")/\($0["sink"] ?? "")."
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftOrphanedOutbox", .warning, for: "5m",
                            "\(Metric.pluginSinkOrphaned) == 1",
                            summary:
                                """
                                No sink sends the outbox {{ $labels.plugin }}/{{ $labels.sink }} on \
                                {{ $labels.instance }}.
                                """)
                    ]),
            ],
            queues: [
                // Feeds wait from 50 %.
                Topic.Queue(
                    "outbox", title: "The outbox", bytes: .pluginSinkWaitingBytes,
                    limit: .pluginSinkCapacityBytes, share: 0.4,
                    advice: "The receiver of this sink is down or too slow.", command: "moonctl sink status")
            ])
    ]
}
