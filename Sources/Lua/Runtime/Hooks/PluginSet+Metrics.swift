// The metrics that plugins define, and the host's metrics about plugins (docs/plugins/develop.md#host-metrics).

import MoonraftMetrics
import OrderedCollections

extension PluginSet {
    private var declaredMetrics: [(plugin: LoadedPlugin, declaration: MetricDeclaration)] {
        // A shadow comes after the plugins that are in force.
        let running = plugins.filter { $0.mode != .off }
        return (running.filter { $0.shadowOf == nil } + running.filter { $0.shadowOf != nil }).flatMap { plugin in
            plugin.metrics.declarations.map { (plugin, $0) }
        }
    }

    /// Bindings share a family if they declare it alike, and the label `plugin` tells their series apart. Any other use of a name
    /// would make the whole page invalid. A shadow may differ from the version that it will replace.
    var metricMistakes: [BindingMistake] {
        var owners = MetricOwners(environment)
        var mistakes: [BindingMistake] = []
        // Every pair is listed, so that removing one plugin never reveals a conflict that seems new.
        for (plugin, declaration) in declaredMetrics {
            var named = Set<String?>()
            for conflict in owners.conflicts(of: declaration)
            where (conflict.plugin == nil || conflict.plugin != plugin.shadowOf)
                && named.insert(conflict.plugin).inserted
            {
                mistakes.append(plugin.mistake("metrics.\(declaration.name)", "\(conflict.text); choose another name"))
            }
            owners.add(declaration, of: plugin.id)
        }
        return mistakes
    }

    /// The series of the plugins' own metrics. Those that would make the page invalid are left out: a plugin stays in force
    /// when a new release takes its name.
    ///
    /// - Parameter isLeader: only the leader shows what is computed from stored keys, so a sum over the members is right.
    package func metricFamilies(isLeader: Bool = true) -> [MetricFamily] {
        var owners = MetricOwners(environment)
        var families = OrderedDictionary<String, MetricFamily>()
        for (plugin, declaration) in declaredMetrics {
            let conflicts = owners.conflicts(of: declaration)
            guard conflicts.allSatisfy({ $0.differsOnlyInBuckets && plugin.shadowOf == nil }) else { continue }
            owners.add(declaration, of: plugin.id)
            families[declaration.name, default: MetricFamily(declaration.metric)].samples +=
                plugin.metrics.samples(of: declaration.name, isLeader: isLeader)
        }
        return Array(families.values)
    }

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
        let bounds = HookStatistics.bounds.map { Double($0) / 1e9 }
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
                let sum = Double(statistics.nanoseconds) / 1e9
                duration.samples.append(
                    MetricSample(labels: labels, Histogram(bounds: bounds, counts: statistics.durations, sum: sum)))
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

/// Who has which names on the page.
private struct MetricOwners {
    struct Conflict {
        /// Nil for the member.
        let plugin: String?
        let text: String
        /// The page stays valid then, because each series has its own bounds.
        var differsOnlyInBuckets = false
    }

    private let ofMember: Set<String>
    private var ofPlugins: [String: [(plugin: String, declaration: MetricDeclaration)]] = [:]

    init(_ environment: PluginEnvironment) { ofMember = environment.extensions.metricNames }

    mutating func add(_ declaration: MetricDeclaration, of plugin: String) {
        for name in declaration.metric.seriesNames { ofPlugins[name, default: []].append((plugin, declaration)) }
    }

    /// Who has a name of the metric's series for something else.
    func conflicts(of declaration: MetricDeclaration) -> [Conflict] {
        var conflicts: [Conflict] = []
        for name in declaration.metric.seriesNames {
            if ofMember.contains(name) {
                conflicts.append(Conflict(plugin: nil, text: "\(name) is a metric of the member itself"))
            }
            for (owner, other) in ofPlugins[name] ?? [] {
                let isAlike = other.name == declaration.name && other.kind == declaration.kind
                if isAlike && other.buckets == declaration.buckets { continue }
                let what = isAlike ? "with other buckets" : "for the \(other.kind.rawValue) \(other.name)"
                let text = "the plugin \"\(owner)\" has \(name) \(what)"
                conflicts.append(Conflict(plugin: owner, text: text, differsOnlyInBuckets: isAlike))
            }
        }
        return conflicts
    }
}
