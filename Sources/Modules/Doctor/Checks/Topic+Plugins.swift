import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress

// The checks of plugins and of what they write.

extension Topic {
    private static let feedLag = Threshold(.pluginEventLagSeconds, above: 60)

    static let plugins: [Topic] = [
        // Runbook: The log and `moonctl plugin status` have the first error, and `moonraft check` with the member's
        // configuration names every plugin that fails. Nobody can log in meanwhile, so run `moonctl` on the
        // [admin socket](../operating/plugins.md#who-may-manage-plugins).
        //
        // | Cause | What to do |
        // |---|---|
        // | A file is missing beside the member's configuration file | Add it. The member recovers within five seconds |
        // | The member's file binds a plugin with the same id | Correct the file, and restart the member |
        // | A stored plugin was written for an earlier release | Push new versions of all plugins that fail in one `moonctl plugin push`, with `--bindings` if their settings change, and activate that set |
        // | The set was activated by mistake | `moonctl plugin rollback`, or `moonctl plugin deactivate` if no set was active before it. Without a set, its policies are off |
        Topic(
            .plugins,
            title: "Plugins are missing",
            signs: ["`this member has not loaded the plugins of the cluster`"],
            checks: [
                Check(
                    name: "plugins-missing", severity: .critical,
                    advice:
                        "Correct the error on that member, which then recovers by itself. If the set itself is wrong, push and activate a corrected one, or use `moonctl plugin rollback`.",
                    command: "moonctl plugin status",
                    leadsTo: [.notServing], logLines: ["the plugins of the cluster cannot be loaded"],
                    detector: .member { member in
                        when(
                            member.latest.value(.pluginSetLoaded) == 0,
                            "The plugins of the cluster are not loaded, so requests are rejected.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftPluginsMissing", .critical, for: "1m",
                            "\(Metric.pluginSetLoaded) == 0",
                            summary:
                                "{{ $labels.instance }} cannot load the plugins of the cluster and rejects requests.")
                    ])
            ]),
        // Runbook: Requests that a failing hook must evaluate are rejected, unless its
        // [failure policy](../plugins/hooks.md#failure-policies) is `open`. They then pass unchecked. If a budget is
        // the cause, raise it in `[plugin.budget]`. If the errors began with a new set, use `moonctl plugin rollback`.
        Topic(
            .plugins,
            title: "A plugin fails",
            signs: ["`policy could not be evaluated`"],
            checks: [
                // A rejection is no error of the hook that makes it, but one of a timer or job whose step it stops.
                Check(
                    name: "plugin-fails", severity: .warning,
                    advice: "Correct the plugin, or the data on which it fails.",
                    command: "moonctl plugin errors",
                    leadsTo: [.pluginFails], followsFrom: [.pluginFails, .sinkFails],
                    logLines: ["hook failed", "job failed", "timer failed", "procedure failed"],
                    detector: .member { $0.failingPlugins },
                    alerts: [
                        Alert(
                            "MoonraftPluginFails", .warning, for: "5m",
                            "sum by (job, instance, plugin, hook) (rate(\(Metric.pluginErrors)[5m])) > 0",
                            summary:
                                "The hook {{ $labels.hook }} of {{ $labels.plugin }} fails on {{ $labels.instance }}.")
                    ]),
                Check(
                    name: "plugin-switched-off", severity: .warning,
                    advice: "Fix the cause of its errors. Then find what it has missed with `moonctl plugin scan`.",
                    command: "moonctl plugin errors",
                    followsFrom: [.pluginFails], logLines: ["hook failed", "plugin is switched off"],
                    detector: .member { member in
                        member.series(.pluginBreakerOpen, equal: 1).map {
                            Symptom(
                                "The plugin \($0["plugin"] ?? "") is switched off after errors: requests pass without its hook \($0["hook"] ?? "").",
                                party: $0["plugin"] ?? "")
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftPluginSwitchedOff", .warning, for: "1m",
                            "max_over_time(\(Metric.pluginBreakerOpen)[2m]) == 1",
                            summary:
                                "The hook {{ $labels.hook }} of {{ $labels.plugin }} is switched off on {{ $labels.instance }}."
                        )
                    ]),
                Check(
                    name: "plugin-unhealthy", severity: .warning,
                    advice: "Remove the cause that the plugin names.",
                    command: "moonctl plugin status",
                    leadsTo: [.pluginRejects], followsFrom: [.pluginFails, .sinkFails],
                    logLines: ["plugin is not healthy"],
                    detector: .member { member in
                        member.series(.pluginHealthy, equal: 0).map {
                            Symptom("The plugin \($0["plugin"] ?? "") reports a problem.", party: $0["plugin"] ?? "")
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftPluginUnhealthy", .warning, for: "5m",
                            "\(Metric.pluginHealthy) == 0",
                            summary: "The plugin {{ $labels.plugin }} on {{ $labels.instance }} reports a problem.")
                    ]),
            ]),
        // Runbook: See [Keep hooks fast](../plugins/hooks.md#keep-hooks-fast).
        Topic(
            .plugins,
            title: "A plugin is slow",
            checks: [
                Check(
                    name: "plugin-slow", severity: .warning,
                    advice:
                        "Every request of the same event loop waits meanwhile. Bind the plugin to fewer keys, or let it do less.",
                    leadsTo: [.delay], followsFrom: [.starved, .pluginFails],
                    detector: .member { member in
                        let name: Metric = .pluginDurationSeconds
                        let slow = member.recentWindows.flatMap { window in
                            let hooks = window.histograms(name, by: "plugin") {
                                ["authz", "admit_mutate", "admit_validate"].contains($0["hook"])
                            }
                            // A procedure may take long, unless it keeps an event loop busy.
                            let procedures = window.histograms(name, by: "plugin") { $0["hook"] == "procedure" }
                            // The mean would also count the times when the whole process had to wait.
                            return Array(
                                hooks.filter {
                                    $1.count(above: 0.0005) >= max(10, $1.count / 4)
                                        || $1.count(above: 0.005) >= max(20, $1.count / 100)
                                })
                                + [hooks, procedures].joined().filter { $1.sum > 0.3 * max(10, window.seconds) }
                        }
                        return Dictionary(slow) { first, _ in first }.map { plugin, calls in
                            Symptom(
                                "The plugin \(plugin) is slow: a call of its hooks takes \(Quantity.latency(calls.mean)) on average.",
                                command: member.hasNewPluginSet ? "moonctl plugin rollback" : "moonctl top --by time",
                                party: plugin,
                                overFor: member.timeSinceEnd {
                                    Double($0.histograms(name, by: "plugin")[plugin]?.count(above: 0.0005) ?? 0)
                                })
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftPluginSlow", .warning, for: "10m",
                            Alert.failing("plugin-slow"),
                            summary: "A plugin on {{ $labels.instance }} delays requests.")
                    ])
            ]),
        // Runbook: A lease has expired, and the plugin that [follows its keys](../plugins/scripts.md#when-keys-end) has
        // failed or was too slow, so what it keeps about them is now wrong. A job that reads the missed keys from the
        // history must run before their revision is compacted. The alert ends when a job that declares `repairs` has
        // run completely, or when the plugin is unbound.
        Topic(
            .plugins,
            title: "A plugin has missed keys",
            checks: [
                Check(
                    name: "plugin-missed-keys", severity: .warning,
                    advice: "Find the cause with `moonctl plugin errors`. Then run the repair job of the plugin.",
                    command: "moonctl plugin run PLUGIN/JOB",
                    followsFrom: [.pluginFails],
                    detector: .anyMember { member in
                        member.latest[.pluginMissedEnds].filter { $0.value > 0 }.map {
                            Symptom(
                                "Keys have ended without the writes of the plugin \($0.key["plugin"] ?? "").",
                                party: $0.key["plugin"] ?? "")
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftPluginMissedKeys", .warning,
                            "max by (job, plugin) (\(Metric.pluginMissedEnds)) > 0",
                            summary: "Keys have ended without the writes of the plugin {{ $labels.plugin }}.")
                    ])
            ]),
        // Runbook: An index or a total is [stale or being built](../plugins/scripts.md#when-they-are-rebuilt). That is
        // normal for a while after a migration or a change of its plugin. A unique field can reject writes meanwhile.
        // If it lasts, look at the job in `moonctl plugin status`:
        //
        // | The job | Do this |
        // |---|---|
        // | fails | find the cause with `moonctl plugin errors` |
        // | is cancelled | `moonctl plugin run PLUGIN/JOB` |
        // | has found keys that the plugin has not written | choose another prefix, or [delete them](../plugins/scripts.md#a-prefix-that-has-keys-of-clients) |
        // | begins again and again | writes bypass the hook. It fails with the policy `open`, or [members have different plugins](#members-have-different-files) |
        Topic(
            .plugins,
            title: "Derived keys are not ready",
            checks: [
                Check(
                    name: "derived-not-ready", severity: .warning,
                    advice:
                        "The leader rebuilds them, unless the prefix has keys that the plugin has not written. Then delete those. Otherwise see whether the job fails or begins again.",
                    command: "moonctl plugin status",
                    leadsTo: [.pluginRejects], followsFrom: [.pluginFails, .noLeader, .noSpace],
                    detector: .anyMember { member in
                        member.latest[.pluginDerivedState].filter { $0.key["state"] != "ready" }.map {
                            Symptom(
                                "The derived prefix \($0.key["prefix"] ?? "") is \($0.key["state"] ?? "").",
                                party: $0.key["plugin"] ?? "")
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftDerivedKeysNotReady", .warning, for: "15m",
                            #"max by (job, plugin) (\#(Metric.pluginDerivedState){state!="ready"}) > 0"#,
                            summary: "The derived keys of the plugin {{ $labels.plugin }} are not ready.")
                    ])
            ]),
        // Runbook: The disk of `DATA/sinks` is full, fails or [stalls](../plugins/audit.md#a-stalled-disk), or too many
        // records wait for a [receiver](#a-webhook-or-syslog-server-gets-nothing). `/readyz?verbose` and the log give
        // the reason. The member rejects requests that need a record, and continues without a restart when the cause is
        // gone.
        Topic(
            .plugins,
            title: "Audit records cannot be written",
            signs: ["`the audit record cannot be written`"],
            checks: [
                Check(
                    name: "audit-fails", severity: .critical,
                    advice:
                        "Repair the file or the disk that takes the records. Send the clients to the other members meanwhile.",
                    leadsTo: [.auditFails, .outputFails], followsFrom: [.auditFails, .diskFails],
                    logLines: ["audit sink failed", "audit record not written", "sink failed"],
                    detector: .member { member in
                        let isFailing = member[.pluginAuditFailing] == 1
                        return when(
                            isFailing || member.minute.increase(.pluginAuditRefusals) > 0,
                            Symptom(
                                "Requests are rejected, because their audit records cannot be written.",
                                overFor: isFailing ? nil : member.timeSinceEnd { $0.increase(.pluginAuditRefusals) }))
                    },
                    alerts: [
                        Alert(
                            "MoonraftAuditFails", .critical, for: "1m",
                            "\(Metric.pluginAuditFailing) == 1 or rate(\(Metric.pluginAuditRefusals)[5m]) > 0",
                            summary:
                                "{{ $labels.instance }} rejects requests because it cannot write their audit records.")
                    ]),
                Check(
                    name: "plugin-thread-stalled", severity: .critical,
                    advice: "Look at the disk of DATA/sinks. A restart would lose the records that wait.",
                    leadsTo: [.auditFails, .outputFails, .delay], followsFrom: [.diskFails],
                    logLines: ["the plugin thread is stalled"],
                    detector: .member { member in
                        let seconds = member[.pluginThreadStallSeconds]
                        return when(
                            seconds > 0,
                            "Audit records and change feeds have waited for a disk for \(Quantity.period(seconds)).")
                    },
                    alerts: [
                        Alert(
                            "MoonraftPluginThreadStalled", .critical, for: "1m",
                            "\(Metric.pluginThreadStallSeconds) > 0",
                            summary:
                                "Audit records and change feeds on {{ $labels.instance }} wait for a stalled disk.")
                    ]),
            ]),
        // Runbook:
        // - `moonraft_plugin_audit_gaps_total`: a required *completed* record was not written. The *decided* record exists.
        // - `moonraft_plugin_audit_dropped_total`: too many records waited, because the disk was stalled or too slow. Or an
        //   activated audit plugin did not start on this member.
        // - `moonraft_plugin_sink_errors_total`: a write failed; `audit sink failed` in the log has the error. A best-effort audit has lost
        //   those records. A change feed repeats its events.
        Topic(
            .plugins,
            title: "The audit has a gap",
            checks: [
                Check(
                    name: "audit-gap", severity: .critical,
                    advice:
                        """
                        The records cannot be restored, so note the time for your auditors. Then look at the \
                        disk of DATA/sinks.
                        """,
                    followsFrom: [.outputFails, .auditFails, .diskFails],
                    logLines: ["audit sink failed", "audit record not written"], isDamage: true,
                    detector: .member { member in
                        func lost(in window: MetricWindow) -> Double {
                            window.increase(.pluginAuditGaps) + window.increase(.pluginAuditDropped)
                        }
                        let count = lost(in: member.hour)
                        return when(
                            count > 0,
                            Symptom(
                                "\(Quantity.whole(count)) audit records were lost in the last hour.",
                                overFor: member.timeSinceEnd(lost)))
                    },
                    alerts: [
                        Alert(
                            "MoonraftAuditGap", .critical,
                            """
                            increase(\(Metric.pluginAuditGaps)[1h]) +
                            increase(\(Metric.pluginAuditDropped)[1h]) > 0
                            """,
                            summary: #"{{ $labels.instance }} has lost {{ printf "%.0f" $value }} audit records."#)
                    ]),
                Check(
                    name: "sink-fails", severity: .warning,
                    advice: "Repair the file or the disk that takes its lines.",
                    leadsTo: [.sinkFails, .outputFails], followsFrom: [.auditFails, .diskFails, .sinkFails],
                    logLines: ["audit sink failed", "sink failed"],
                    detector: .member { member in
                        member.symptoms(ofPlugins: [.pluginSinkErrors], within: .seconds(3600)) { plugin, _ in
                            "The plugin \(plugin) could not write some of its lines in the last hour."
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftSinkFails", .warning,
                            "increase(\(Metric.pluginSinkErrors)[1h]) > 0",
                            summary:
                                """
                                The plugin {{ $labels.plugin }} on {{ $labels.instance }} could not write some of \
                                its lines.
                                """)
                    ]),
            ]),
        // Runbook: `curl http://127.0.0.1:2379/readyz?verbose` shows how far each feed is behind. The log line
        // `change feed waits` has a plugin's reason, and `moonctl sink status` a receiver's. A change is safe as long
        // as its revision is in the history, so fix the cause before the next compaction.
        //
        // - **The plugin rejects events,** for example because its disk is full. The feed resumes by itself when the cause is gone.
        // - **The hook fails on every event.** Fix the plugin and reload it. `hook failed` in the log has the error.
        // - **The hook failed on one event,** and the feed skipped it. The log names the event. If the hook exceeded a budget,
        //   raise `[plugin.budget]`.
        // - **Changes were compacted** before the feed could read them. Keep more history with `--auto-compaction-retention`.
        //   Programs that read the feed must read the keys again.
        Topic(
            .plugins,
            title: "A change feed is behind",
            checks: [
                Check(
                    name: "feed-behind", severity: .warning,
                    advice: "Fix the cause before the next compaction.",
                    command: "moonctl plugin errors",
                    followsFrom: [.pluginFails, .sinkFails, .auditFails, .diskFails],
                    logLines: ["hook failed", "sink failed"],
                    detector: .member { member in
                        feedLag.exceeded(by: member).map {
                            Symptom(
                                "The change feed \($0.key["plugin"] ?? "") has been behind for \(Quantity.period($0.value)).",
                                party: $0.key["plugin"] ?? "")
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftFeedBehind", .warning, for: "4m", feedLag.expression,
                            summary:
                                """
                                The change feed {{ $labels.plugin }} on {{ $labels.instance }} has been behind for 5 \
                                minutes.
                                """)
                    ]),
                Check(
                    name: "feed-incomplete", severity: .warning,
                    advice: "Programs that read the feed must read the keys again.",
                    command: "moonctl plugin errors",
                    followsFrom: [.pluginFails, .sinkFails], logLines: ["hook failed"], isDamage: true,
                    detector: .member { member in
                        member.symptoms(ofPlugins: [.pluginEventGaps, .pluginEventSkipped], within: .seconds(3600)) {
                            plugin, _ in
                            "The change feed \(plugin) has left out changes in the last hour."
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftFeedIncomplete", .warning,
                            """
                            increase(\(Metric.pluginEventGaps)[1h]) +
                            increase(\(Metric.pluginEventSkipped)[1h]) > 0
                            """,
                            summary:
                                "The change feed {{ $labels.plugin }} on {{ $labels.instance }} has left out changes.")
                    ]),
            ]),
    ]
}

extension RecentPast {
    /// A plugin that fails in a smaller share of its calls is more likely to get unusual requests than to be broken.
    private static var minShareForRollback: Double { 0.2 }

    fileprivate var failingPlugins: [Symptom] {
        func errors(of plugin: String, by label: String) -> [String: Double] {
            minute.increases(.pluginErrors, by: label) { $0["plugin"] == plugin }
        }
        let change = events(of: [.activation]).first.map { " The last change: \($0)." } ?? ""
        let found = symptoms(ofPlugins: [.pluginErrors]) { plugin, count in
            "The plugin \(plugin) has failed \(Quantity.whole(count)) times in the last minute.\(change)"
        }
        return found.map { symptom in
            var symptom = symptom
            let hooks = errors(of: symptom.party, by: "hook")
            symptom.subject = symptom.party
            symptom.weight = hooks.values.reduce(0, +)
            // A failed step is tried again after up to a minute, so a pause does not show that it works.
            if hooks["timer"] != nil || hooks["job"] != nil { symptom.overFor = nil }
            if hooks["authn"] != nil || hooks["authz"] != nil { symptom.leadsTo.append(.loginFails) }
            if hooks["audit"] != nil, minute.increase(.pluginSinkErrors) == 0 { symptom.leadsTo.append(.auditFails) }
            let calls =
                minute.increases(.pluginCalls, by: "plugin") { hooks[$0["hook"] ?? ""] != nil }[symptom.party] ?? 0
            let budgets = errors(of: symptom.party, by: "reason").keys.filter(
                ["time", "instructions", "memory"].contains)
            if !budgets.isEmpty {
                symptom.advice = """
                    It has spent its budget of \(budgets.sorted().listed). Split a request that is very large. Otherwise \
                    correct the plugin, or raise [plugin.budget].
                    """
            } else if hasNewPluginSet, symptom.weight >= Self.minShareForRollback * calls {
                symptom.advice = "Correct the plugin. The set is new, so `moonctl plugin rollback` helps meanwhile."
            }
            return symptom
        }
    }
}
