// Records that took different kinds of sink to a log store can be verified together.

import Foundation
import MoonraftModuleKit
import MoonraftRemoteSinks
import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks

@Suite struct MixedExportTests {
    private static let sinks = ["path = 'a'", "stdout = true", "url = 'http://h'", "syslog = 'udp://h'"]
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture(extensions: PluginExtensions(of: [RemoteSinksModule.self])) }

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

    @Test func membersAndSinksMayBeMixedReversedAndRepeated() throws {
        let others = (0..<3).map { _ in AuditRecord.of(put("/b")) { $0.memberID = 0x77 } }
        let all = try Self.sinks.flatMap { try lines(puts(3), to: $0) + lines(others, to: $0) }
        let report = try verify(all.reversed() + [#"{"level":"info","msg":"ready"}"#] + all)
        #expect(report.chains.map(\.records) == Array(repeating: 3, count: 8))
        #expect(report.repeats == 24 && report.otherLines == 1)
        for middle in stride(from: 1, to: all.count, by: 3) {
            #expect(defect(all.filter { $0 != all[middle] }).contains("record 2 is missing"))
            let changed = all[middle].replacing(#""code":0"#, with: #""code":7"#)
            #expect(defect(all + [changed]).contains("record 2 was changed"))
        }
    }
}
