// Property: a record written directly into a buffer gives the same line as one written through strings; metrics
// computed from records count what a script would count.

import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks

@Suite struct RecordTests {
    private func filled() -> AuditRecord {
        var op = PluginOp(
            kind: .range, key: Array("/old".utf8), rangeEnd: Array("/olf".utf8), value: Array("secret".utf8))
        op.path = "success.0"
        op.lease = 1
        op.limit = 2
        op.revision = 3
        op.number = 4
        op.previousKV = true
        op.ignoreValue = true
        op.ignoreLease = true
        op.keysOnly = true
        op.countOnly = true
        op.serializable = true
        op.target = .lease
        op.result = .less
        var request = PluginRequest(rpc: .txn, ops: [op])
        request.ttl = 5
        request.lease = 6
        request.revision = 7
        request.name = "somebody"
        var record = AuditRecord(
            stage: .completed, id: "old", microseconds: 8, clusterID: 9, memberID: 10, request: request, identity: alice
        )
        record.isAllowed = false
        record.code = 11
        record.message = "refused"
        record.resultRevision = 12
        record.term = 13
        record.index = 14
        record.hooksMicroseconds = 15
        record.raftMicroseconds = 16
        record.totalMicroseconds = 17
        return record
    }

    @Test func emptyOperationsCountForTheSizeOfARecord() {
        var record = filled()
        record.request.ops = Array(repeating: PluginOp(kind: .compare, key: []), count: 100)
        #expect(record.byteCount > 100 * MemoryLayout<PluginOp>.size)
    }

    @Test func prefixHoldsARangeWhenItHoldsItsKeys() {
        func keys(_ length: Int, _ bytes: [UInt8] = [0x00, 0x61, 0xFF]) -> [[UInt8]] {
            var all: [[UInt8]] = [[]]
            var last = all
            for _ in 0..<length {
                last = last.flatMap { key in bytes.map { key + [$0] } }
                all += last
            }
            return all
        }
        // Includes the bytes that follow those of keys and ends, so there is a key between any two of them.
        let universe = keys(3, [0x00, 0x01, 0x61, 0x62, 0xFF])
        var wrong = 0
        for key in keys(2) where !key.isEmpty {
            for end in keys(2) {
                let inside = universe.filter {
                    if end.isEmpty { return $0 == key }
                    return !$0.lexicographicallyPrecedes(key) && (end == [0] || $0.lexicographicallyPrecedes(end))
                }
                if inside.isEmpty { continue }
                for prefix in keys(2)
                where KeyMatch.within(key, end, prefix) != inside.allSatisfy({ $0.starts(with: prefix) }) {
                    wrong += 1
                }
            }
        }
        #expect(wrong == 0)
    }

    @Test func writtenWithoutATextInBetween() throws {
        let fixture = try PluginFixture()
        let lines = MemorySink.Lines()
        fixture.environment.openSink = { options throws(SinkError) in try MemorySink(options: options, target: lines) }
        try fixture.package(
            "p", manifest: "hooks = [\"init\", \"audit\"]\ncapabilities = [\"file.append\"]",
            lua: """
                local out, writer
                local form = { level = "full", key_hash = { "/secret/" }, extra = { a = 1 } }
                return { init = function() out = sink.open{ path = "a" } writer = out:records(form) end,
                  audit = function(rec)
                    local ok, problem = out:write(rec:json(form))
                    if not ok then return false, problem end
                    return writer:write(rec)
                  end }
                """)
        let events = try EventHooks(try fixture.load("[[plugin]]\nname = \"p\""))
        var records = [filled(), filled()]
        records[1].request = put("/secret/a", "x\ny")
        #expect(events.audit(records) == [.written, .written])
        #expect(lines.lines.count == 4)
        #expect(
            lines.lines[0] == lines.lines[1] && lines.lines[2] == lines.lines[3] && lines.lines[0] != lines.lines[2])
        lines.failure = "no space"
        let failed = EventHooks.AuditOutcome.failed(.auditFailure(of: "p", "the audit record cannot be written"))
        #expect(events.audit(records) == [failed, failed])
    }

    /// The same three ways: a script for each record, the node on the plugin thread, and an event loop.
    @Test func theNodeWritesAndCountsWhatAScriptWould() throws {
        var records = [filled(), filled(), filled()]
        records[0].request = put("/secret/a", "x\ny")
        records[1].request = put("/quiet/a")
        var results: [([String], Double?)] = []
        let script = "function(rec) rec:count() return writer:write(rec) end"
        for (audit, hasRecordPlan) in [(script, false), ("hook.records", false), ("hook.records", true)] {
            let fixture = try PluginFixture()
            let lines = MemorySink.Lines()
            fixture.environment.openSink = { options throws(SinkError) in
                try MemorySink(options: options, target: lines)
            }
            try fixture.package(
                "p",
                manifest: """
                    hooks = ["init", "audit"]
                    capabilities = ["file.append", "metrics"]
                    [failure]
                    audit = "open"
                    [metrics.a_total]
                    type = "counter"
                    """,
                lua: """
                    local writer
                    return { init = function()
                      writer = sink.open{ path = "a", chain = true }:records{
                        level = "full", rules = { { level = "none", prefixes = { "/quiet/" } } } }
                      metric.a_total:from_records{ value = "operations" }
                    end, audit = \(audit) }
                    """)
            let set = try fixture.load("[[plugin]]\nname = \"p\"")
            let events = try EventHooks(set)
            if hasRecordPlan {
                let encoder = AuditEncoder(set)
                #expect(!records.contains(where: encoder.othersUse))
                for record in records {
                    encoder.writeRecord(record)
                    #expect(events.audit(record, isSeen: true).isOptional)
                }
                events.write(try #require(encoder.finish()))
                #expect(encoder.finish() == nil)
            } else {
                for record in records { _ = events.audit(record) }
            }
            _ = events.flushAudit()
            results.append((lines.lines, set.plugins[0].metrics.value(0, key: [])?.value))
            let calls = set.plugins[0].shared.hookStatistics[Int(PluginHook.audit.rawValue) - 1].calls
            #expect(calls == 3)
        }
        #expect(results[0].0.count == 2 && results[0].1 == 3)
        #expect(results.allSatisfy { $0 == results[0] })
    }

    @Test func metricsFollowRecords() throws {
        let fixture = try PluginFixture()
        let metrics = """
            hooks = ["init", "audit"]
            capabilities = ["metrics"]
            [metrics.a_total]
            type = "counter"
            labels = ["p", "k", "r"]
            max_series = 2
            [metrics.b]
            type = "histogram"
            labels = ["rpc"]
            buckets = [1]
            [metrics.c]
            type = "gauge"
            """
        func lua(_ rule: String) -> String {
            "return { init = function() \(rule) end, audit = function(rec) rec:count() return true end }"
        }
        try fixture.package(
            "p", manifest: metrics,
            lua: lua(
                """
                metric.a_total:from_records{ value = "operations", labels = { "prefix", "kind", "result" }, prefixes = { "/", "/a/" } }
                metric.b:from_records{ value = "seconds", labels = { "rpc" }, except = { "range" } }
                """))
        let set = try fixture.load("[[plugin]]\nname = \"p\"\n[plugin.match]\nstages = [\"completed\"]")
        let events = try EventHooks(set)
        func record(_ request: PluginRequest, code: Int = 0) -> AuditRecord {
            var record = AuditRecord(
                stage: .completed, id: "r", microseconds: 1, clusterID: 1, memberID: 1, request: request,
                identity: alice)
            record.totalMicroseconds = 500_000
            record.code = code
            return record
        }
        let both = PluginRequest(rpc: .txn, ops: put("/a/1").ops + put("/b").ops)
        let outcomes = events.audit([record(put("/a/1")), record(both), record(both, code: 8), record(get("/a/1"))])
        #expect(outcomes.allSatisfy { $0 == .written })
        func value(_ metric: Int, _ labels: String...) -> Double? {
            set.plugins.first?.metrics.value(metric, key: MetricRegistry.key(labels))?.value
        }
        #expect(value(0, "/a/", "put", "ok") == 2 && value(0, "/", "put", "ok") == 1)
        // The limit on series is reached, so two failed puts and a read are counted as "other".
        #expect(value(0, "other", "other", "other") == 3 && set.plugins.first?.metrics.dropped == 3)
        #expect(value(1, "put") == 0.5 && value(1, "txn") == 1 && value(1, "range") == nil)
        for (rule, problem) in [
            ("metric.c:from_records{ value = 'operations' }", "c is a gauge, which cannot follow records"),
            ("metric.b:from_records{ value = 'operations' }", "b has 1 labels, got 0"),
            ("metric.b:from_records{ labels = { 'rpc' } }", "the rule needs a value"),
            ("metric.b:from_records{ value = 'x' }", "value must be"),
            ("metric.b:from_records{ value = 'seconds', labels = { 'user' } }", "labels are"),
            ("metric.b:from_records{ value = 'seconds', labels = { 'rpc' }, except = { 'x' } }", "unknown call x"),
            ("metric.b:from_records{ value = 'seconds', labels = { 'rpc' }, size = 1 }", "unknown field size"),
            ("for _ = 1, 17 do metric.b:from_records{ value = 'seconds', labels = { 'rpc' } } end", "more than 16"),
        ] {
            try fixture.package("q", manifest: metrics, lua: lua(rule))
            #expect(fixture.loadError("[[plugin]]\nname = \"q\"").contains(problem), "\(rule)")
        }
    }
}
