// Writes the metrics of plugins and of their host (docs/plugins/develop.md#host-metrics).

import MoonraftMetrics
import MoonraftPluginRuntime
import MoonraftStateMachine

/// Builds the plugins' part of a scrape.
package enum PolicyMetrics {
    /// - Parameter required: the activation of the cluster's plugins that this member needs.
    static func write(
        _ set: PluginSet, _ thread: PluginThreadStatistics, required: UInt64, evaluatedAgain: UInt64, conflicts: UInt64,
        timers: TimerTable, to out: inout Exposition
    ) {
        if set.isEmpty && required == 0 { return }
        out.write(.pluginSet, set.shared?.set ?? 0)
        out.write(.pluginSetLoaded, (set.shared?.activation ?? 0) >= required)
        out.write(
            .counter(
                "moonraft_plugin_judged_again_total",
                "Requests that were evaluated again because the cluster changed its plugins."), evaluatedAgain)
        out.write(
            .counter(
                "moonraft_plugin_conflicts_total",
                "Requests that were evaluated again because keys had changed since a script read them."), conflicts)
        appendRuns(set, timers, to: &out)
        for family in set.hostMetricFamilies() { out.write(family) }
        out.write(.pluginAuditDropped, thread.auditDropped)
        out.write(.pluginAuditGaps, thread.auditGaps)
        out.write(.pluginAuditRefusals, thread.auditRejections)
        out.write(.pluginAuditFailing, thread.isAuditFailing)
        out.write(.pluginThreadStallSeconds, thread.stallSeconds)
        out.write(
            .counter(
                "moonraft_plugin_events_dropped_total",
                "Events without a revision that were dropped because too many waited."), thread.droppedEvents)
        func feeds(_ metric: Metric, _ value: (FeedStatistics) -> Double) {
            out.write(metric, thread.feeds) { ([("plugin", $0.id)], value($0)) }
        }
        feeds(.gauge("moonraft_plugin_event_lag_revisions", "Revisions that a feed has not delivered yet.")) {
            Double($0.behind)
        }
        feeds(.pluginEventLagSeconds) { $0.secondsBehind }
        feeds(.counter("moonraft_plugin_event_retries_total", "Batches of events that a plugin rejected.")) {
            Double($0.retries)
        }
        feeds(.pluginEventSkipped) {
            Double($0.skipped)
        }
        feeds(.pluginEventGaps) {
            Double($0.gaps)
        }
    }

    /// The metrics of the replicated state. They are the same on all members.
    private static func appendRuns(_ set: PluginSet, _ timers: TimerTable, to out: inout Exposition) {
        let subscribers = set.keySubscriptions.map(\.plugin)
        if !subscribers.isEmpty {
            out.write(.pluginMissedEnds, subscribers) {
                ([("plugin", $0)], Double(timers.missed[$0]?.count ?? 0))
            }
        }
        if !set.derivations.isEmpty {
            let rows = set.derivations.flatMap { each in
                each.prefixes.map { (each, String(decoding: $0, as: UTF8.self)) }
            }
            out.write(.pluginDerivedState, rows) {
                ([("plugin", $0.plugin), ("prefix", $1), ("state", $0.state(in: timers).rawValue)], 1)
            }
        }
        let jobs = set.plugins.flatMap { plugin in plugin.jobs.keys.sorted().map { (plugin: plugin.id, name: $0) } }
        if jobs.isEmpty { return }
        func write(_ metric: Metric, _ value: (TimerState?) -> Double) {
            out.write(metric, jobs) {
                ([("plugin", $0.plugin), ("name", $0.name)], value(timers["\($0.plugin)/\($0.name)"]))
            }
        }
        write(.gauge("moonraft_plugin_job_running", "1 while a job runs.")) { $0?.cursor == nil ? 0 : 1 }
        write(.gauge("moonraft_plugin_job_findings", "Keys that the last run of a job has reported.")) {
            Double($0?.job?.findingCount ?? 0)
        }
    }
}

extension Metric {
    package static let pluginSet = gauge(
        "moonraft_plugin_set", "The set of plugins that this member has from the cluster; 0 for none.")
    package static let pluginSetLoaded = gauge(
        "moonraft_plugin_set_loaded",
        "1 if this member has loaded the plugins of the cluster; otherwise it rejects requests.")
    package static let pluginAuditDropped = counter(
        "moonraft_plugin_audit_dropped_total", "Best-effort audit records dropped because too many waited.")
    package static let pluginAuditGaps = counter(
        "moonraft_plugin_audit_gaps_total", "Completed requests whose required audit record could not be written.")
    package static let pluginAuditRefusals = counter(
        "moonraft_plugin_audit_refusals_total",
        "Requests rejected because their required audit record could not be written.")
    package static let pluginAuditFailing = gauge(
        "moonraft_plugin_audit_failing",
        "1 while requests are rejected because the sink of their required audit record fails or is stalled.")
    package static let pluginThreadStallSeconds = gauge(
        "moonraft_plugin_thread_stall_seconds",
        "How long the thread that writes audit records and delivers events has been stalled; 0 if it is not.")
    package static let pluginEventLagSeconds = gauge(
        "moonraft_plugin_event_lag_seconds", "For how many seconds a feed has been behind.")
    package static let pluginEventSkipped = counter(
        "moonraft_plugin_event_skipped_total", "Events skipped because the plugin's hook failed on them.")
    package static let pluginEventGaps = counter(
        "moonraft_plugin_event_gaps_total", "Times that events were compacted before a plugin received them.")
    package static let pluginMissedEnds = gauge(
        "moonraft_plugin_missed_ends",
        "How often keys have ended without the plugin's writes since a job last repaired that.")
    package static let pluginDerivedState = gauge(
        "moonraft_plugin_derived_state", "1 for the state that a derived prefix has: building, ready or stale.")
}
