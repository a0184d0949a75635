import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

/// A field of an audit record is named in three places. These tests say which one is missing.
@Suite struct RecordFieldTests {
    /// Properties that Lua sees through `req` and `id`, that only the JSON has, or that only steer the member.
    private static let notInTheTable: Set = [
        "clusterID", "memberID", "request", "identity", "decisions", "isOutcomeUnknown", "isAppliedDespiteError",
        "details",
        "isOfUnauthenticatedClient", "ignoresStages",
    ]

    private var plain: AuditRecord {
        var record = AuditRecord(
            stage: .completed, id: "a", microseconds: 1, clusterID: 1, memberID: 1, request: PluginRequest(rpc: .txn),
            identity: PluginIdentity())
        record.code = 1
        return record
    }

    private func changed(_ field: RecordField) -> AuditRecord {
        var record = plain
        switch field.access {
        case .integer(let get, let set), .microseconds(let get, let set): set(&record, get(record) + 7)
        case .boolean(let get, let set): set(&record, !get(record))
        case .text(_, let get, let set):
            for text in ["decided", "success"] where get(record) == get(plain) { set(&record, text) }
        }
        return record
    }

    private func json(_ record: AuditRecord) throws -> [String] {
        let (hooks, sinks) = try PluginFixture().events("sink.open{ path = 'a' }:records{}", ["audit": "hook.records"])
        #expect(hooks.audit([record]) == [.written])
        return sinks.lines.lines
    }

    private func properties(_ record: AuditRecord) -> [String: String] {
        Dictionary(uniqueKeysWithValues: Mirror(reflecting: record).children.map { ($0.label ?? "", "\($0.value)") })
    }

    @Test func everyPropertyOfARecordIsInTheTable() {
        let before = properties(plain)
        let reached = RecordField.all.flatMap { properties(changed($0)).filter { before[$0.key] != $0.value }.keys }
        let forgotten = Set(before.keys).subtracting(reached).subtracting(Self.notInTheTable)
        #expect(forgotten.isEmpty, "add \(forgotten.sorted()) to RecordField.all")
    }

    @Test(arguments: RecordField.all.map(\.name)) func everyFieldOfTheTableIsInTheJSON(name: String) throws {
        let field = try #require(RecordField.all.first { $0.name == name })
        #expect(try json(changed(field)) != json(plain), "write rec.\(name) in AuditRecordJSON.swift")
    }
}
