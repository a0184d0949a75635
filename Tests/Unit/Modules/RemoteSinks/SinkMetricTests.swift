// The metrics of sinks to other systems.

import MoonraftModuleKit
import MoonraftRPC
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools
@testable import MoonraftRemoteSinks
@testable import MoonraftTestBasics

@Suite struct SinkMetricTests {
    private let fixture: PluginFixture

    init() throws {
        fixture = try PluginFixture(extensions: PluginExtensions(of: [RemoteSinksModule.self]))
    }

    /// The series that are not 0, as `name label… value`, without those that depend on the machine.
    private func series(_ set: PluginSet) -> [String] {
        (set.hostMetricFamilies() + set.sinkMetricFamilies()).flatMap { family -> [String] in
            let name = String(family.name.dropFirst("moonraft_plugin_".count))
            if ["duration_seconds", "vm_bytes", "info"].contains(name) { return [] }
            return family.samples.filter { $0.value != 0 }.map { sample in
                let labels: [String] = sample.labels.dropFirst().map(\.value)
                return ([name] + labels + ["\(Int(sample.value))"]).joined(separator: " ")
            }
        }
    }

    @Test func sinksToOtherSystemsShowHowFarTheyAre() throws {
        let (hooks, sinks) = try fixture.events("sink.open{ url = 'http://h' }", ["on_event": "function() end"])
        #expect(series(hooks.set) == ["sink_up out 1"])
        sinks.delivery.update { state in
            state.accepted = 100
            state.settled = 30
            state.deadLetters = 4
            state.requests = 9
            state.failures = 2
            state.waitingBytes = 555
            state.problem = "away"
        }
        #expect(
            series(hooks.set) == [
                "sink_delivered_total out 26", "sink_dead_letters_total out 4", "sink_requests_total out 9",
                "sink_failures_total out 2", "sink_waiting_lines out 70", "sink_waiting_bytes out 555",
            ])
    }

    @Test func committedMetricsAreTheGeneratedOnes() throws {
        let empty = PluginSet(environment: fixture.environment)
        let families = empty.hostMetricFamilies() + empty.sinkMetricFamilies()
        let names: [String] = families.map { "`\($0.name.dropFirst("moonraft_plugin_".count))`" }
        try Repository.expect("docs/plugins/develop.md", list: "metrics", is: names.joined(separator: ", ") + "\n")
    }
}
