import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress

extension TracingModule {
    package static let checks = [
        // Runbook: The log line `traces cannot be exported` has the reason. Requests are not affected.
        Topic(
            .plugins,
            title: "Traces are lost",
            checks: [
                Check(
                    name: "traces-lost", severity: .info,
                    advice: "Repair the collector. If it works, sample fewer requests.",
                    logLines: ["traces cannot be exported"],
                    detector: .member { member in
                        let count = member.minute.increase(.tracingSpansDropped)
                        return when(
                            count > 0,
                            Symptom(
                                "\(Quantity.whole(count)) spans have not reached the collector in the last minute.",
                                overFor: member.timeSinceEnd { $0.increase(.tracingSpansDropped) }))
                    },
                    alerts: [
                        Alert(
                            "MoonraftTracesLost", .info, for: "15m",
                            "rate(\(Metric.tracingSpansDropped)[5m]) > 0",
                            summary: "{{ $labels.instance }} drops spans.")
                    ])
            ])
    ]
}
