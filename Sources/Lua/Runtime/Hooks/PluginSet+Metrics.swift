// The host's metrics about plugins (docs/plugins/develop.md#host-metrics).

import MoonraftMetrics

extension PluginSet {
    /// Families in a fixed order. A bound hook that never ran only has the series `calls`, with the value 0.
    package func hostMetricFamilies() -> [MetricFamily] {
        var calls = MetricFamily(.pluginCalls)
        var errors = MetricFamily(.pluginErrors)
        var denies = MetricFamily(
            .counter("moonraft_plugin_denies_total", "Denials and rejections that were enforced."))
        var warns = MetricFamily(
            .counter("moonraft_plugin_warns_total", "Denials that were not enforced, in modes warn and audit."))
        var slow = MetricFamily(.counter("moonraft_plugin_slow_calls_total", "Calls above the warning time."))
        var skips = MetricFamily(
            .counter("moonraft_plugin_breaker_skips_total", "Calls skipped by an open circuit breaker."))
        var switchedOff = MetricFamily(.pluginBreakerOpen)
        var differences = MetricFamily(
            .counter(
                "moonraft_plugin_shadow_differences_total",
                "Requests that a shadow decided differently from its plugin."))
        var duration = MetricFamily(.pluginDurationSeconds)
        duration.bounds = HookStatistics.bounds.map { Double($0) / 1e9 }
        var memory = MetricFamily(.gauge("moonraft_plugin_vm_bytes", "Memory of the VMs of a binding."))
        var rebuilds = MetricFamily(
            .counter("moonraft_plugin_vm_rebuilds_total", "VMs discarded after exceeding a budget."))
        var logDropped = MetricFamily(.counter("moonraft_plugin_log_dropped_total", "Log lines above the rate."))
        var seriesDropped = MetricFamily(
            .counter("moonraft_plugin_series_dropped_total", "Updates that went to the overflow series."))
        var sinkErrors = MetricFamily(.pluginSinkErrors)
        var healthy = MetricFamily(.pluginHealthy)
        var info = MetricFamily(.gauge("moonraft_plugin_info", "Bound plugins; always 1."))
        for plugin in plugins {
            let id = ("plugin", plugin.id)
            info.samples.append(
                MetricSample(
                    labels: [
                        id, ("name", plugin.manifest.name), ("version", plugin.version),
                        ("digest", plugin.package.digest),
                        ("mode", plugin.mode.rawValue),
                    ], value: 1))
            guard plugin.mode != .off else { continue }
            for (hook, statistics) in zip(PluginHook.allCases, plugin.shared.hookStatistics)
            where plugin.hooks.contains(hook) && hook != .initialize && hook != .shutdown {
                let labels = [id, ("hook", hook.name)]
                add(&calls, labels, statistics.calls, always: true)
                add(&denies, labels, statistics.denies)
                add(&warns, labels, statistics.warns)
                add(&slow, labels, statistics.slow)
                add(&skips, labels, statistics.skips)
                add(&switchedOff, labels, plugin.isSwitchedOff(hook) ? 1 : 0)
                if plugin.shadowOf != nil { add(&differences, labels, statistics.differences, always: true) }
                guard statistics.calls > 0 else { continue }
                var running: UInt64 = 0
                let buckets = statistics.durations.map { count in
                    running &+= count
                    return running
                }
                duration.samples.append(
                    MetricSample(labels: labels, value: Double(statistics.nanoseconds) / 1e9, buckets: buckets))
            }
            for (hook, counts) in plugin.shared.errors {
                for failure in HookFailure.allCases {
                    add(&errors, [id, ("hook", hook), ("reason", failure.name)], counts[failure.rawValue])
                }
            }
            memory.samples.append(MetricSample(labels: [id], value: Double(plugin.shared.memoryBytes)))
            add(&rebuilds, [id], plugin.shared.rebuilds, always: true)
            add(&logDropped, [id], plugin.shared.logDropped, always: true)
            add(&seriesDropped, [id], plugin.metrics.dropped, always: true)
            add(&sinkErrors, [id], plugin.shared.sinkErrors, always: true)
            if let isHealthy = plugin.shared.isHealthy {
                healthy.samples.append(MetricSample(labels: [id], value: isHealthy ? 1 : 0))
            }
        }
        return [
            calls, errors, denies, warns, slow, skips, switchedOff, differences, duration, memory, rebuilds, logDropped,
            seriesDropped,
            sinkErrors, healthy, info,
        ] + scriptMetricFamilies() + keySetMetricFamilies()
    }

    private func scriptMetricFamilies() -> [MetricFamily] {
        var calls = MetricFamily(
            .counter("moonraft_plugin_script_calls_total", "Calls of a procedure, and steps of a timer or a job."))
        var rejections = MetricFamily(
            .counter("moonraft_plugin_script_rejections_total", "Calls that the procedure or a policy rejected."))
        var failures = MetricFamily(.counter("moonraft_plugin_script_failures_total", "Calls and steps that failed."))
        var conflicts = MetricFamily(
            .counter("moonraft_plugin_script_conflicts_total", "Evaluations whose reads had changed at apply."))
        var success = MetricFamily(
            .gauge("moonraft_plugin_script_last_success_timestamp_seconds", "When a call or step last succeeded here."))
        for plugin in plugins where plugin.mode != .off && plugin.shadowOf == nil {
            for hook in HookSet.scripts.hooks {
                for name in plugin.manifest.scripts(hook) {
                    let labels = [("plugin", plugin.id), ("kind", hook.name), ("name", name)]
                    let counts = plugin.shared.statistics(of: name, hook).counts
                    add(&calls, labels, counts.calls, always: true)
                    add(&rejections, labels, counts.rejections)
                    add(&failures, labels, counts.failures, always: true)
                    add(&conflicts, labels, counts.conflicts, always: true)
                    if let time = counts.lastSuccess {
                        success.samples.append(MetricSample(labels: labels, value: time))
                    }
                }
            }
        }
        return calls.samples.isEmpty ? [] : [calls, rejections, failures, conflicts, success]
    }

    private func add(
        _ family: inout MetricFamily, _ labels: [(name: String, value: String)], _ value: UInt64, always: Bool = false
    ) {
        guard value > 0 || always else { return }
        family.samples.append(MetricSample(labels: labels, value: Double(value)))
    }
}

extension Metric {
    package static let pluginCalls = counter("moonraft_plugin_calls_total", "Calls of hooks.")
    package static let pluginErrors = counter("moonraft_plugin_errors_total", "Failed calls of hooks, by reason.")
    package static let pluginBreakerOpen = gauge(
        "moonraft_plugin_breaker_open", "1 while a hook is switched off after errors, else absent.")
    package static let pluginDurationSeconds = histogram("moonraft_plugin_duration_seconds", "Time in hooks.")
    package static let pluginSinkErrors = counter("moonraft_plugin_sink_errors_total", "Failed writes of sinks.")
    package static let pluginHealthy = gauge(
        "moonraft_plugin_healthy", "1 while the health hook reports no problem, else 0.")
}
