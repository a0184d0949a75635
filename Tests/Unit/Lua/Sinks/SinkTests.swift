// Property: everything that a sink reported as written is in the file, complete and in order, across rotation,
// failure and restart; in a chained file every change is detected. Method: real files in a temporary directory,
// damaged byte by byte.

import Foundation
import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks
@testable import MoonraftPluginTools

@Suite struct SinkTests {
    private func write(_ sink: FileSink, _ line: String, now: Double = 0) throws {
        try Array(line.utf8).withUnsafeBytes { try sink.write($0, now: now) }
    }

    private func read(_ path: String) throws -> String { try String(contentsOfFile: path, encoding: .utf8) }

    @Test func batchesReachTheFile() throws {
        let fixture = try PluginFixture()
        let directory = fixture.root + "/sinks"
        var options = SinkOptions(path: "a/b.jsonl")
        options.mode = 0o640
        let sink = try FileSink(directory: directory, options: options)
        try write(sink, "one")
        try write(sink, "two")
        #expect(try read(directory + "/a/b.jsonl") == "")
        try sink.flush(now: 0)
        #expect(try read(directory + "/a/b.jsonl") == "one\ntwo\n")
        // A second writer is rejected until the first one has closed the file.
        #expect(throws: SinkError.self) { try FileSink(directory: directory, options: options) }
        sink.close()
        let attributes = try FileManager.default.attributesOfItem(atPath: directory + "/a/b.jsonl")
        #expect((attributes[.posixPermissions] as? Int ?? 0) & 0o777 == 0o640)
        // A torn last line was never acknowledged.
        try (read(directory + "/a/b.jsonl") + "thr").write(
            toFile: directory + "/a/b.jsonl", atomically: false, encoding: .utf8)
        let again = try FileSink(directory: directory, options: options)
        try write(again, "three")
        try again.flush(now: 0)
        #expect(try read(directory + "/a/b.jsonl") == "one\ntwo\nthree\n")
    }

    @Test func rotation() throws {
        let fixture = try PluginFixture()
        let directory = fixture.root + "/sinks"
        var options = SinkOptions(path: "x.log")
        options.maxBytes = 1024
        options.maxFiles = 3
        options.maxAge = 60
        let sink = try FileSink(directory: directory, options: options)
        var now = 1_700_000_000.0
        for i in 0..<40 {
            try write(sink, "\(i) " + String(repeating: "x", count: 200))
            try sink.flush(now: now)
            now += 1
        }
        func files() throws -> [String] { try FileManager.default.contentsOfDirectory(atPath: directory).sorted() }
        #expect(try files().count == 4)
        let newest = try read("\(directory)/\(try files().last ?? "")").split(separator: "\n").count
        #expect(newest <= 5)
        // Rotation by age, when time passes.
        try write(sink, "late")
        try sink.flush(now: now)
        try sink.tick(now: now + 59)
        let before = try files()
        try sink.tick(now: now + 61)
        #expect(try files() != before && files().count == 4)
    }

    /// A batch that fails (here because its directory is gone at rotation) counts as never written, also in the chain.
    @Test func chainGoesOnAfterAFailure() throws {
        let fixture = try PluginFixture()
        let directory = fixture.root + "/sinks"
        var options = SinkOptions(path: "x.log")
        options.isChained = true
        options.maxBytes = 1024
        let sink = try FileSink(directory: directory, options: options)
        let line = "{\"text\":\"\(String(repeating: "x", count: 600))\"}"
        try write(sink, line)
        try sink.flush(now: 1)
        let first = try read(directory + "/x.log")
        try FileManager.default.removeItem(atPath: directory)
        try "in the way".write(toFile: directory, atomically: false, encoding: .utf8)
        try write(sink, line)
        #expect(throws: SinkError.self) { try sink.flush(now: 2) }
        try FileManager.default.removeItem(atPath: directory)
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        try first.write(toFile: directory + "/x.log", atomically: false, encoding: .utf8)
        try write(sink, line)
        try sink.flush(now: 3)
        let files = try FileManager.default.contentsOfDirectory(atPath: directory).sorted().reversed().map {
            "\(directory)/\($0)"
        }
        #expect(files.count == 2)
        #expect(try ChainVerifier.verify([files], keys: []).records == 2)
    }

    @Test func aDeletedFileIsMadeAgain() throws {
        let fixture = try PluginFixture()
        let path = fixture.root + "/sinks/x.log"
        var options = SinkOptions(path: "x.log")
        options.isChained = true
        let sink = try FileSink(directory: fixture.root + "/sinks", options: options)
        for (line, now) in [("{\"n\":1}", 1.0), ("{\"n\":2}", 2.0)] {
            try write(sink, line)
            try sink.flush(now: now)
            try sink.tick(now: now)
            if now == 1 { try FileManager.default.removeItem(atPath: path) }
            try sink.tick(now: now)
        }
        #expect(try ChainVerifier.verify([[path]], keys: []).chains.first?.firstSequence == 2)
    }

    @Test(arguments: ["../x", "/x", "a/../b", ".x", "a//b", "", "a/b/c/d/e", "a b", "-x"])
    func pathsStayInside(_ path: String) { #expect(!SinkFunctions.isSinkPath(path)) }

    @Test func linksAreNotFollowed() throws {
        let fixture = try PluginFixture()
        let directory = fixture.root + "/sinks"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        try FileManager.default.createSymbolicLink(
            atPath: directory + "/x", withDestinationPath: fixture.root + "/target")
        try FileManager.default.createSymbolicLink(atPath: directory + "/d", withDestinationPath: fixture.root)
        #expect(throws: SinkError.self) { try FileSink(directory: directory, options: SinkOptions(path: "x")) }
        #expect(throws: SinkError.self) { try FileSink(directory: directory, options: SinkOptions(path: "d/x")) }
    }

    /// If the last record of a file has one of the largest numbers, no chain wrote it.
    @Test(arguments: [UInt64.max, UInt64.max - 1] as [UInt64]) func aChainWithoutANextNumberIsNotContinued(
        _ number: UInt64
    ) throws {
        let fixture = try PluginFixture()
        let directory = fixture.root + "/sinks"
        var options = SinkOptions(path: "x.log")
        options.isChained = true
        let digits = String(repeating: "0", count: 64)
        try fixture.write(
            "sinks/x.log", "{\"seq\":\(number),\"prev\":\"\(digits)\",\"hash\":\"\(digits)\"}\n")
        let error = #expect(throws: SinkError.self) { try FileSink(directory: directory, options: options) }
        #expect(error?.message.contains("no hash chain to continue") == true)
    }

    @Test(arguments: [nil, Array("key".utf8)] as [[UInt8]?])
    func chainShowsEveryChange(_ key: [UInt8]?) throws {
        let fixture = try PluginFixture()
        let directory = fixture.root + "/sinks"
        var options = SinkOptions(path: "x.log")
        options.isChained = true
        options.chainKey = key
        options.maxBytes = 2000
        // With rotation and reopening in between.
        for start in [0, 4, 8] {
            let sink = try FileSink(directory: directory, options: options)
            for i in start..<start + 4 {
                try write(
                    sink, "{\"n\":\(i),\"text\":\"some longer text so that files rotate at some point or other\"}")
                try sink.flush(now: 1_700_000_000 + Double(i))
            }
            #expect(throws: SinkError.self) { try write(sink, "no object") }
            sink.close()
        }
        let ordered = RotatedFiles.all(of: directory + "/x.log")
        #expect(ordered.count > 1)
        let report = try ChainVerifier.verify([ordered], keys: [key].compactMap(\.self))
        #expect(
            report.records == 12 && report.chains.first?.firstSequence == 1 && report.chains.first?.lastSequence == 12)
        #expect(
            try PluginReports.verifyChains([ordered], keys: [key].compactMap(\.self)).hasPrefix(
                "12 records hold, 1 to 12\n"))
        if key != nil { #expect(throws: ChainVerifier.Defect.self) { try ChainVerifier.verify([ordered], keys: []) } }
        // Every byte of a small file matters.
        let path = directory + "/spoiled"
        let lines = try ordered.map(read).joined().split(separator: "\n").prefix(3).map(String.init)
        let text = Array((lines.joined(separator: "\n") + "\n").utf8)
        for i in text.indices {
            var spoiled = text
            spoiled[i] ^= 1
            try Data(spoiled).write(to: URL(fileURLWithPath: path))
            #expect(throws: ChainVerifier.Defect.self, "byte \(i)") {
                try ChainVerifier.verify([[path]], keys: [key].compactMap(\.self))
            }
        }
        func check(_ lines: [String]) throws -> String {
            try (lines.joined(separator: "\n") + "\n").write(toFile: path, atomically: false, encoding: .utf8)
            do {
                return "\(try ChainVerifier.verify([[path]], keys: [key].compactMap(\.self)).records)"
            } catch { return error.message }
        }
        #expect(try check(lines) == "3")
        #expect(try check([lines[0], lines[2]]) == "record 2 is missing")
        #expect(try check([lines[1], lines[0]]) == "2")
        #expect(try check([lines[0], lines[0]]) == "1")
        #expect(try check([lines[1], lines[2]]) == "2")
        try (lines[0] + "\n" + lines[1].dropLast(3)).write(toFile: path, atomically: false, encoding: .utf8)
        #expect(throws: ChainVerifier.Defect(file: path, line: 2, message: "the last line is not finished")) {
            try ChainVerifier.verify([[path]], keys: [key].compactMap(\.self))
        }
    }

    private static let auditLua = """
        local out
        return { init = function(conf) out = sink.open{ path = "audit.log", chain = true } end,
          audit = function(rec)
            if rec.key == "/spin" then for i = 1, 1e7 do end end
            if rec.key == "/refuse" then return false, "no" end
            return out:write(rec:json{ level = "full", key_hash = {"/secret/"} })
          end }
        """

    private func record(_ request: PluginRequest, stage: AuditRecord.Stage = .decided) -> AuditRecord {
        AuditRecord(
            stage: stage, id: "r1", microseconds: 1_700_000_000_000_001, clusterID: 0xC, memberID: 0xD,
            request: request,
            identity: alice)
    }

    @Test func requiredAndBestEffort() throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"init\", \"audit\"]\ncapabilities = [\"file.append\"]", lua: Self.auditLua)
        let set = try fixture.load("[[plugin]]\nname = \"p\"")
        #expect(set.auditNeed(.decided, put("/a"), alice) == .required)
        let events = try EventHooks(set)
        let failed = EventHooks.AuditOutcome.failed(.auditFailure(of: "p", "the audit record cannot be written"))
        #expect(
            events.audit([record(put("/a")), record(put("/refuse")), record(put("/b"))]) == [
                .written, failed, .written,
            ])
        let path = fixture.root + "/sinks/audit.log"
        let before = try read(path)
        #expect(before.split(separator: "\n").count == 2)
        #expect(
            before.hasPrefix(
                "{\"id\":\"r1\",\"stage\":\"decided\",\"time\":\"2023-11-14T22:13:20.000001Z\",\"rpc\":\"put\",\"allowed\":true,\"code\":0,\"cluster\":\"c\",\"member\":\"d\",\"peer\":\"127.0.0.1:5\",\"user\":\"alice\",\"roles\":[\"writer\"],\"source\":\"plugin\",\"ops\":[{\"kind\":\"put\",\"key\":\"/a\",\"value_size\":1,\"value_hash\":\""
            ))
        // If the budget is exceeded in the middle of a batch, no accepted line is lost, and the sink continues.
        #expect(
            events.audit([record(put("/c")), record(put("/spin")), record(put("/secret/d"))]) == [
                .written, failed, .written,
            ])
        let lines = try read(path)
        #expect(
            lines.split(separator: "\n").count == 4 && lines.hasPrefix(before) && !lines.contains("/secret/d")
                && lines.contains("key_hash"))
        events.shutdown()
        #expect(try ChainVerifier.verify([[path]], keys: []).records == 4)

        let relaxed = try fixture.load(
            "[[plugin]]\nname = \"p\"\nallow_relax = true\n[plugin.failure]\naudit = \"open\"\n[plugin.match]\nstages = [\"completed\"]\nrpcs = [\"put\"]"
        )
        #expect(
            relaxed.auditNeed(.decided, put("/a"), alice) == .none
                && relaxed.auditNeed(.completed, put("/a"), alice) == .bestEffort)
        #expect(relaxed.auditNeed(.completed, get("/a"), alice) == .none)
        let best = try EventHooks(relaxed)
        #expect(best.audit([record(put("/refuse"), stage: .completed)]) == [.written])
    }

    /// With `plugins.audit-rule = "any"`, one of the required plugins is enough, but there must be one.
    @Test func oneRequiredRecordIsEnough() throws {
        let fixture = try PluginFixture()
        fixture.environment.auditRule = .any
        for name in ["p", "q"] {
            try fixture.package(
                name, manifest: "hooks = [\"audit\"]",
                lua: "return { audit = function(rec) return rec.key ~= \"/\(name)\" and rec.key ~= \"/none\" end }")
        }
        let both = "[[plugin]]\nname = \"p\"\n[[plugin]]\nname = \"q\"\norder = 5\n"
        let events = try EventHooks(try fixture.load(both))
        let outcomes = events.audit(["/a", "/p", "/q", "/none"].map { record(put($0)) })
        #expect(outcomes.prefix(3).allSatisfy { $0 == .written } && outcomes[3] != .written)
        fixture.environment.auditRule = .each
        let strict = try EventHooks(try fixture.load(both))
        #expect(strict.audit(["/a", "/p"].map { record(put($0)) }).map { $0 == .written } == [true, false])

        fixture.environment.auditRule = .any
        let some = try fixture.load("[[plugin]]\nname = \"p\"\n[plugin.match]\nprefixes = [\"/p/\"]")
        #expect(!some.isUnrecorded(put("/p/a"), alice) && some.isUnrecorded(put("/a"), alice))
        #expect(
            !some.isUnrecorded(get("/a"), alice) && some.selects(.put, key: Array("/a".utf8), rangeEnd: []) == .audit)
        #expect(fixture.loadError("[[plugin]]\nname = \"p\"\nmode = \"off\"").contains("every write would be rejected"))
    }

    @Test func failingDiskFailsTheWholeBatch() throws {
        let fixture = try PluginFixture()
        let lines = MemorySink.Lines()
        fixture.environment.openSink = { options throws(SinkError) in try MemorySink(options: options, target: lines) }
        try fixture.package(
            "p", manifest: "hooks = [\"init\", \"audit\"]\ncapabilities = [\"file.append\"]", lua: Self.auditLua)
        let set = try fixture.load("[[plugin]]\nname = \"p\"")
        let events = try EventHooks(set)
        lines.failure = "no space"
        let outcomes = events.audit([record(put("/a")), record(put("/b"))])
        #expect(outcomes.allSatisfy { $0 != .written })
        lines.failure = nil
        #expect(events.audit([record(put("/c"))]) == [.written])
        #expect(lines.lines.count == 1 && lines.lines[0].contains("\"seq\":1,"))
        #expect(set.plugins[0].shared.sinkErrors > 0)
    }

    @Test func eventsMetricsHealth() throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p",
            manifest: """
                hooks = ["on_event", "metrics_collect", "health", "shutdown"]
                capabilities = ["metrics", "store"]
                critical = true
                [metrics.seen]
                type = "gauge"
                """,
            lua: """
                local seen, ok = 0, true
                return {
                  on_event = function(batch)
                    for _, e in ipairs(batch) do
                      if e.key == "/p/bad" then ok = false return false, "later" end
                      assert(e.type == "put" and e.value == "v" and e.reason == "client" and e.id == e.revision .. ".0" or e.type == "alarm" and e.fields.kind == "NOSPACE")
                      seen = seen + 1
                    end
                  end,
                  metrics_collect = function() metric.seen:set(seen) end,
                  health = function() return ok, "not well" end,
                  shutdown = function() store.set("down", true) end,
                }
                """)
        let set = try fixture.load("[[plugin]]\nname = \"p\"\n[plugin.match]\nprefixes = [\"/p/\"]")
        let events = try EventHooks(set)
        func event(_ key: String, _ revision: Int64) -> HookEvent {
            var event = HookEvent(type: "put", id: "\(revision).0", revision: revision, sub: 0, time: 1, source: "c/d")
            event.keyValue = PluginKeyValue(
                key: Array(key.utf8), value: [0x76], createRevision: revision, modRevision: revision, version: 1)
            event.reason = "client"
            return event
        }
        var alarm = HookEvent(type: "alarm", id: "2.3", revision: 0, sub: 0, time: 1, source: "c/d")
        alarm.fields = [("kind", .text("NOSPACE"))]
        #expect(events.subscribers.map(\.id) == ["p"])
        #expect(events.deliver([event("/p/a", 2), event("/q/a", 3), alarm], to: 0).isTaken)
        #expect(events.health() == [PluginHealth(id: "p", isHealthy: true, isCritical: true, text: "")])
        #expect(events.deliver([event("/p/b", 4), event("/p/bad", 5)], to: 0) == .rejected("later"))
        #expect(events.health() == [PluginHealth(id: "p", isHealthy: false, isCritical: true, text: "not well")])
        events.run(.metricsCollect)
        #expect(set.metricFamilies().first?.samples.first?.value == 3)
        events.shutdown()
        #expect(set.plugins[0].shared.store.get(Array("down".utf8), now: 0) == .boolean(true))
    }

    @Test func timestamps() {
        for (text, seconds) in [
            ("1970-01-01T00:00:00Z", 0.0), ("2000-02-29T12:30:45.5Z", 951_827_445.5), ("1969-12-31T23:59:59Z", -1),
            ("2024-12-31T23:59:59+01:30", 1_735_684_199), ("9999-12-31T23:59:59Z", 253_402_300_799),
        ] {
            #expect(Timestamp.parse(text) == seconds)
        }
        for bad in [
            "", "2023-02-29T00:00:00Z", "2024-13-01T00:00:00Z", "2024-01-01T24:00:00Z", "2024-01-01T00:00:00",
            "2024-01-01T00:00:00.Z", "2024-01-01T00:00:00Zx",
        ] {
            #expect(Timestamp.parse(bad) == nil)
        }
        for seconds in stride(from: -60_000_000_000.0, to: 250_000_000_000, by: 1_234_567_891.25) {
            let again = Timestamp.rfc3339(seconds).flatMap(Timestamp.parse) ?? 0
            #expect(abs(again - seconds) < 0.0001)
        }
        #expect(Timestamp.rfc3339(.infinity) == nil && Timestamp.rfc3339(1e12) == nil)
    }

    @Test func theSignOfAnOffsetIsAlsoThatOfItsMinutes() {
        let noon = Timestamp.parse("2024-12-31T12:00:00Z")
        #expect(noon != nil && Timestamp.parse("2024-12-31T08:30:00-03:30") == noon)
        #expect(Timestamp.parse("2024-12-31T15:30:00+03:30") == noon)
    }
}
