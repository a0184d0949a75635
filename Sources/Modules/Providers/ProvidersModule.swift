import MoonraftMetrics
import MoonraftModuleKit
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftProgress

/// Calls the other systems that plugins ask.
package final class ProvidersModule: Module {
    package static func extendPlugins(_ extensions: inout PluginExtensions) { extensions.provider = HTTPProvider.self }

    private let plugins: PolicyEngine?

    package init(_ member: MemberHandle) { plugins = member.plugins }

    private var providers: [HTTPProvider] {
        (plugins?.holder.current.plugins ?? []).flatMap(\.providers).compactMap { $0.provider as? HTTPProvider }
    }

    package func stop() { for provider in providers { provider.stop() } }

    package func writeMetrics(to out: inout Exposition) {
        let rows = providers.map { provider in
            (
                labels: [("plugin", provider.options.plugin), ("provider", provider.options.name)],
                statistics: provider.statistics, durations: provider.durations
            )
        }
        if rows.isEmpty { return }
        let calls = rows.flatMap { row in
            row.statistics.results.sorted { $0.key < $1.key }.map {
                (row.labels + [("result", $0.key)], Double($0.value))
            }
        }
        out.write(.providerCalls, calls) { $0 }
        out.write(
            .counter("moonraft_provider_cache_hits_total", "Responses of providers that came from the cache."), rows
        ) {
            ($0.labels, Double($0.statistics.cacheHits))
        }
        out.write(.gauge("moonraft_provider_waiting_requests", "Requests that wait for a provider."), rows) {
            ($0.labels, Double($0.statistics.waitingRequests))
        }
        out.write(.providerUp, rows) { ($0.labels, $0.statistics.isUp ? 1 : 0) }
        out.write(.providerDurations, histograms: rows.map { ($0.labels, $0.durations.snapshot) })
    }

    package static let checks = [
        // Runbook: The log line `hook failed` has the details. Doctor also names a provider whose calls take 250 ms or
        // more. If too many requests wait for a provider that works, raise its `cache` or its `max_connections`.
        Topic(
            .plugins, title: "A provider does not respond", signs: ["`no response from the provider`"],
            checks: [
                Check(
                    name: "provider-fails", severity: .warning,
                    advice: "Check that system, and the table [plugin.providers] of the binding. "
                        + "Only the requests that ask it are affected.",
                    command: "moonctl plugin errors", leadsTo: [.delay], logLines: ["provider is down"],
                    detector: .member { failures(of: $0) + delays(of: $0) },
                    alerts: [
                        Alert(
                            "MoonraftProviderFails", .warning, for: "5m",
                            "sum without (result) (rate(\(Metric.providerCalls){result!~\"ok|rejected\"}[2m])) > 0",
                            summary: "{{ $labels.instance }} gets no response from the provider {{ $labels.provider }}."
                        )
                    ])
            ])
    ]

    private static let slowCalls = (count: UInt64(5), meanSeconds: 0.25)

    /// A slow provider is only information, unless it explains slow requests.
    private static func delays(of member: any RecentPast) -> [Symptom] {
        let window = member.window(.seconds(10))
        return window.new.histograms(.providerDurations, since: window.old).compactMap { labels, calls in
            guard calls.count >= slowCalls.count, calls.mean >= slowCalls.meanSeconds else { return nil }
            let provider = name(of: labels)
            var symptom = Symptom(
                "The provider \(provider) is slow: a call takes \(Quantity.latency(calls.mean)) on average.",
                party: labels["plugin"] ?? "")
            symptom.severity = .info
            symptom.subject = provider
            return symptom
        }
    }

    private static func name(of labels: [String: String]) -> String {
        "\(labels["provider"] ?? "") of the plugin \(labels["plugin"] ?? "")"
    }

    private static func failures(of member: any RecentPast) -> [Symptom] {
        symptoms(in: member.minute).map { symptom in
            var symptom = symptom
            symptom.overFor = member.timeSinceEnd { window in
                symptoms(in: window).first { $0.subject == symptom.subject }?.weight ?? 0
            }
            return symptom
        }
    }

    /// One symptom for each provider with failures. It names the most frequent cause, rather than the pause that follows from it.
    static func symptoms(in window: MetricWindow) -> [Symptom] {
        let series = window.new.increases(.providerCalls, since: window.old)
        let byProvider = Dictionary(grouping: series) { name(of: $0.key) }
        return byProvider.sorted { $0.key < $1.key }.compactMap { provider, series in
            let failures = series.compactMap { labels, count in
                ProviderFailure.Kind(rawValue: labels["result"] ?? "").map { (kind: $0, count: count) }
            }
            let causes = failures.filter { $0.kind != .paused }
            guard let cause = (causes.isEmpty ? failures : causes).max(by: { $0.count < $1.count }) else { return nil }
            let failed = failures.reduce(0) { $0 + $1.count }
            let all = Quantity.whole(series.reduce(0) { $0 + $1.value })
            var symptom = Symptom(
                "In the last minute, \(Quantity.whole(failed)) of \(all) calls of the provider \(provider) failed: \(cause.kind.explanation).",
                party: series.first?.key["plugin"] ?? "")
            symptom.subject = provider
            symptom.weight = failed
            symptom.leadsTo = [.pluginFails]
            return symptom
        }
    }
}

extension Metric {
    static let providerCalls = counter(
        "moonraft_provider_calls_total", "Calls of providers, by their result. Requests that share a call count once.")
    static let providerDurations = histogram("moonraft_provider_duration_seconds", "Time of the calls of providers.")
    static let providerUp = gauge(
        "moonraft_provider_up", "0 from the pause of a provider's calls until it responds, else 1.")
}
