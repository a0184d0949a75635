// The checks of all bounded resources. `Resource.all` has their thresholds and their advice.

import MoonraftMetrics
import MoonraftModuleKit

extension Topic {
    static let limits: [Topic] = [
        // Runbook: `moonctl top` lists each resource with its use, its limit and its largest user, and `moonctl doctor`
        // says what to do. If many keys were deleted by mistake, [undo that](../operating/backups.md#undo-a-prefix)
        // before the next compaction.
        //
        // `fast-change` reports a number that has doubled, or keys that have lost a quarter, within five minutes. It
        // cannot know whether that was intended, and it misses a slower leak.
        Topic(
            .limits,
            title: "A resource is near its limit or changes fast",
            checks: [
                Check(
                    name: "near-limit", severity: .warning, advice: "",
                    detector: .member(onRecord { ResourceReading.all(of: $0).compactMap(\.shortage) }),
                    alerts: [
                        Alert(
                            "MoonraftNearLimit", .warning, for: "5m", "\(Metric.resourceNearLimit) == 1",
                            summary:
                                "{{ $labels.instance }} is near its limit of {{ $labels.resource }}, or will be soon.")
                    ]),
                Check(
                    name: "fast-change", severity: .warning, advice: "",
                    detector: .member(onRecord { ResourceReading.all(of: $0).compactMap(\.change) }),
                    alerts: [
                        Alert(
                            "MoonraftFastChange", .info, for: "1m", Alert.failing("fast-change"),
                            summary:
                                "{{ $labels.instance }} has lost many keys, or gained many connections, watchers or leases."
                        )
                    ]),
            ])
    ]
}
