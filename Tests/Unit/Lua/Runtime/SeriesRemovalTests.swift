// Property: a series lasts until a script removes it, or until the scrape after the one that has computed it.
// Method: hooks that run the Lua code of the test, and all series of a metric compared at once.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct SeriesRemovalTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    /// The series of the metric `m`, with room for two, after each scrape. Each scrape runs the next piece of code.
    private func scrapes(of type: String = "gauge", start: String = "", _ steps: [String]) throws -> [String] {
        let name = type == "counter" ? "m_total" : "m"
        try fixture.package(
            "p",
            manifest: """
                hooks = ["init", "metrics_collect"]
                capabilities = ["metrics", "store"]
                metrics.\(name) = { type = "\(type)", labels = ["service"], max_series = 2 }
                """,
            lua: """
                local m = metric.\(name)
                local steps = { \(steps.map { "function() \($0) end" }.joined(separator: ", ")) }
                return {
                  init = function() \(start) end,
                  metrics_collect = function() return steps[store.incr("step")]() end,
                }
                """)
        let set = try fixture.load("[[plugin]]\nname = \"p\"")
        let hooks = try EventHooks(set)
        return steps.map { _ in
            hooks.run(.metricsCollect)
            let samples = set.metricFamilies()[0].samples
            return samples.map { "\($0.labels[1].value)=\(Int($0.value))" }.sorted().joined(separator: " ")
        }
    }

    @Test func aGaugeDoesNotOutliveItsKeys() throws {
        let steps = ["m:set(1, 'db') m:set(2, 'web')", "m:inc(1, 'web') m:inc(1, 'new') m:inc(1, 'new')", ""]
        #expect(try scrapes(steps) == ["db=1 web=2", "new=2 web=1", ""])
    }

    @Test(arguments: ["error('x')", "return false", "while true do end"])
    func aFailedScrapeKeepsTheLastSeries(_ failure: String) throws {
        #expect(try scrapes(["m:set(1, 'db')", "m:set(2, 'web') \(failure)", ""]) == ["db=1", "db=1", ""])
    }

    @Test func whatOtherHooksHaveSetStaysUntilItIsRemoved() throws {
        let steps = ["while true do end", "m:set(1, 'db')", "", "m:set(1, 'db') m:remove('db') m:remove('fixed')"]
        #expect(try scrapes(start: "m:set(7, 'fixed')", steps) == ["fixed=7", "db=1 fixed=7", "fixed=7", ""])
    }

    @Test func theOverflowSeriesOfAScrapeEndsWithIt() throws {
        let steps = ["for _, name in ipairs{ 'a', 'b', 'c', 'd' } do m:inc(1, name) end", "m:set(1, 'd')"]
        #expect(try scrapes(steps) == ["a=1 b=1 other=2", "d=1"])
    }

    @Test func aRemovedSeriesFreesItsPlaceAndBeginsAgain() throws {
        let steps = [
            "m:inc(1, 'a') m:inc(2, 'b') m:inc(3, 'c')", "m:remove('a') m:remove('none') m:inc(4, 'c') m:inc(1, 'b')",
            "m:remove('b') m:inc(1, 'b') m:inc(1, 'a')",
        ]
        #expect(try scrapes(of: "counter", steps) == ["a=1 b=2 other=3", "b=3 c=4 other=3", "b=1 c=4 other=4"])
    }

    @Test func recordsFindTheirSeriesAfterARemoval() throws {
        let registry = MetricRegistry(
            [
                MetricDeclaration(name: "m", kind: .counter, help: "", labels: ["l"], buckets: [], maxSeries: 9)
            ], of: "p")
        let keys = ["a", "b"].map { MetricRegistry.key([$0]) }
        let places = keys.compactMap { registry.place(0, key: $0) }
        registry.remove(0, key: keys[0])
        registry.apply(zip(places, [1.0, 2]).map { .init(metric: 0, place: $0, update: .add, value: $1) })
        #expect(keys.map { registry.value(0, key: $0)?.value } == [1, 2])
    }
}
