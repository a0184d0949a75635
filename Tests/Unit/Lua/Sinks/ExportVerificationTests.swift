// Property: records that come back from a log store can be verified, and each missing or changed one is found.
// Method: the lines of real sinks, mixed and rewritten as stores do.

import Foundation
import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks

@Suite struct ExportVerificationTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    private func lines(_ records: [AuditRecord], to sink: String = "stdout = true") throws -> [String] {
        let (hooks, sinks) = try fixture.events(
            "sink.open{ \(sink), chain = true }:records{ level = 'full', extra = { b = 'x', a = 1 } }",
            ["audit": "hook.records"])
        #expect(hooks.audit(records).allSatisfy { $0 == .written })
        hooks.shutdown()
        return sinks.lines.lines
    }

    private func puts(_ count: Int) -> [AuditRecord] { (1...count).map { .of(put("/k\($0)")) } }

    private func verify(_ lines: [String]) throws -> ChainVerifier.Report {
        try fixture.write("export", lines.joined(separator: "\n"))
        return try ChainVerifier.verify([[fixture.root + "/export"]], keys: [])
    }

    private func defect(_ lines: [String]) -> String {
        #expect(throws: ChainVerifier.Defect.self) { try verify(lines) }?.description ?? ""
    }

    @Test func oneGapDoesNotHideTheNext() throws {
        let all = try lines(puts(6))
        let text = defect([all[5], all[0], all[2]])
        #expect(text.contains("record 2 is missing") && text.contains("records 4 to 5 are missing"))
    }

    @Test func aForgedRecordIsFoundWithOrWithoutAHash() throws {
        let all = try lines(puts(2))
        let forged = try lines(puts(1) + [.of(put("/forged"))])
        #expect(defect(all + forged).contains("two different records have the number 2"))
        #expect(defect(all + [#"{"id":"r","stage":"decided"}"#]).contains("no chain fields"))
    }

    @Test func aStoreMaySortEscapeWrapAndAddFields() throws {
        let long = [UInt8](repeating: 0xFF, count: 2000)
        var compare = PluginOp(kind: .compare, key: [0x6B])
        compare.target = .lease
        compare.number = 5
        var write = PluginOp(kind: .put, key: long, value: [0xFF])
        write.lease = 7
        write.previousKV = true
        var record = AuditRecord.of(PluginRequest(rpc: .txn, ops: [compare, write] + put("/é\u{1}").ops))
        record.details = [("z", .integer(1)), ("a", .array([.object([("y", .null), ("b", .string("/"))])]))]
        for field in RecordField.all {
            switch field.access {
            case .integer(_, let set), .microseconds(_, let set): set(&record, 7)
            case .boolean(_, let set): set(&record, true)
            case .text(_, _, let set): set(&record, "success")
            }
        }
        record.stage = .completed
        let line = try #require(try lines([record]).first)
        let object = try JSONSerialization.jsonObject(with: Data((line.dropLast() + #","host":"h"}"#).utf8))
        let sorted = String(
            decoding: try JSONSerialization.data(withJSONObject: object, options: .sortedKeys), as: UTF8.self)
        for stored in [sorted, #"{"hits":[{"_source":\#(sorted)}]}"#, #"{"log":\#((sorted + "\n").quotedForJSON)}"#] {
            let report = try verify([stored])
            #expect(report.records == 1 && report.addedFields == ["host"], "is a field missing in RecordLayout?")
            #expect(defect([stored.replacing("é", with: "e")]).contains("was changed"))
        }
    }

    @Test func aForwardedChainSurvivesARestart() throws {
        fixture.environment.keepsState = true
        let chains = try verify(lines(puts(1)) + lines(puts(1))).chains
        #expect(chains.map { $0.firstSequence...$0.lastSequence } == [1...2])
    }
}
