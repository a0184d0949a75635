// Property: no request makes a record or a syslog message larger than its limit, the line stays JSON, and it keeps the
// outcome and the writes. Method: requests with long keys, texts and transactions, written to sinks in memory.

import MoonraftCryptography
import MoonraftText
import Testing

@testable import MoonraftAuditSearch
@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct RecordSizeTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    private func lines(_ records: [AuditRecord], to sink: String = "path = 'a'", _ options: String) throws -> [String] {
        let (hooks, sinks) = try fixture.events(
            "sink.open{ \(sink) }:records{ \(options) }", ["audit": "hook.records"])
        #expect(hooks.audit(records).allSatisfy { $0 == .written })
        hooks.shutdown()
        return sinks.lines.lines
    }

    private func json(_ line: String) throws -> JSONValue { try JSONValue.parse(Array(line.drop { $0 != "{" }.utf8)) }
    private func long(_ text: String, _ count: Int) -> String { String(repeating: text, count: count) }
    private func hash(_ text: String) -> String { Hex.encode(HashFunction.sha256.hash(Array(text.utf8)).bytes) }

    @Test func aLongKeyBecomesItsPrefixSizeAndHash() throws {
        let key = "/" + long("é", 1000)
        let line = try #require(try lines([.of(put(key))], "level = 'keys'").first)
        let op = try #require(try json(line)["ops"]?.items?.first)
        #expect(op["key"] == nil && op["key_prefix"]?.string == "/" + long("é", 127))
        #expect(op["key_size"]?.number == 2001 && op["key_hash"]?.string == hash(key))
        #expect(line.hasSuffix(#""truncated":true}"#))
    }

    @Test func aQueryFindsALongKeyByAnyOfItsPrefixes() throws {
        let key = "/a/" + long("k", 2000)
        let line = Array(try #require(try lines([.of(put(key))], "level = 'keys'").first).utf8)
        let found = ["/a/", key, "/b/"].map { prefix in
            var query = AuditQuery()
            query.prefix = Array(prefix.utf8)
            return line.withUnsafeBytes(AuditMatcher(query).fits)
        }
        #expect(found == [true, true, false])
    }

    @Test func aValueWithoutRoomLeavesItsSizeAndHash() throws {
        let value = long("v", 3000)
        let line = try #require(try lines([.of(put("/a", value))], "level = 'full', max_bytes = 2048").first)
        let op = try #require(try json(line)["ops"]?.items?.first)
        #expect(op["key"]?.string == "/a" && op["value"] == nil && op["value_hash"]?.string == hash(value))
    }

    @Test func aWriteCannotHideBehindReads() throws {
        let reads = (0..<200).flatMap { get("/read/\($0)").ops }
        let request = PluginRequest(rpc: .txn, ops: reads + put("/payroll").ops)
        let record = try json(try #require(try lines([.of(request)], "level = 'keys', max_bytes = 2048").first))
        let ops = try #require(record["ops"]?.items)
        #expect(ops.first?["key"]?.string == "/payroll" && record["writes_omitted"] == nil)
        #expect(record["ops_omitted"]?.number == Double(201 - ops.count))
        #expect(RecordedRequest(audit: record, place: "")?.hidesKeys == true)
    }

    /// Every field that a caller or a plugin controls is long, and consists of the character with the longest escape.
    private func oversized(_ length: Int) -> AuditRecord {
        let text = long("\u{1}", length)
        var op = PluginOp(kind: .put, key: Array(text.utf8), rangeEnd: Array(text.utf8), value: Array(text.utf8))
        op.path = long("success.0.", 30)
        var request = PluginRequest(rpc: .txn, ops: Array(repeating: op, count: 40))
        request.name = text
        let caller = PluginIdentity(user: text, roles: Array(repeating: text, count: 40), peer: text, source: .plugin)
        let decision = DecisionRecord(
            plugin: PluginLabel(id: "q", version: "1"), hook: .authz, verdict: .deny, microseconds: 1,
            detail: .init(text: text, annotations: [("a", text)]))
        return .of(request, by: caller) { record in
            record.stage = .completed
            record.isAllowed = false
            record.code = 7
            record.message = text
            record.decisions = Array(repeating: decision, count: 20)
            record.details = [("list", .array(Array(repeating: .string(text), count: 40)))]
        }
    }

    @Test(arguments: [2048, 8192, 65536])
    func noRequestExceedsTheLimitAndTheOutcomeComesFirst(limit: Int) throws {
        for line in try lines([10, 64, 128, 1024, 3000].map(oversized), "level = 'full', max_bytes = \(limit)") {
            #expect(line.utf8.count <= limit && line.prefix(160).contains(#""allowed":false,"code":7"#))
            let record = try json(line)
            #expect(Double(record["ops"]?.items?.count ?? 0) + (record["writes_omitted"]?.number ?? 0) == 40)
        }
    }

    @Test func theRecordOfAnUnauthenticatedClientIsSmallAtEveryLevel() throws {
        let entry = AuditRecord.of(put("/a", long("v", 30_000)), by: PluginIdentity()) {
            $0.isOfUnauthenticatedClient = true
        }
        #expect(try lines([entry], "level = 'full'").allSatisfy { $0.utf8.count <= 2048 })
    }
}

@Suite struct UnauthenticatedTallyTests {
    private func login(_ name: String, from peer: String) -> AuditRecord {
        var request = PluginRequest(rpc: .authenticate)
        request.name = name
        return AuditRecord.of(request, by: PluginIdentity(peer: peer)) { $0.code = 3 }
    }

    @Test func aBurstIsRecordedAndThenOneRequestASecond() {
        var tally = UnauthenticatedTally()
        let admitted = [0.0, 3, 1000].map { now in (0..<500).count { _ in tally.admit(now: now) } }
        #expect(admitted == [100, 3, 100])
    }

    @Test func aSummaryIsDueAfterAPauseOrAfterItsPeriod() {
        var tally = UnauthenticatedTally()
        var due: [Double] = []
        for now in stride(from: 0.0, to: 20, by: 0.5) {
            if now < 13 { tally.add(login("a", from: "h:1"), now: now) }
            if tally.takeSummary(now: now) != nil { due.append(now) }
        }
        #expect(due == [10, 13.5])
    }

    @Test func aSummaryCountsEveryRequestButNamesOnlyAFew() throws {
        var tally = UnauthenticatedTally()
        for number in 0..<100 { tally.add(login("user\(number)", from: "[::1]:\(number)"), now: 0) }
        let details = tally.takeSummary(now: 0, isLast: true)
        let summary = JSONValue.object(try #require(details))
        #expect(summary["count"]?.number == 100 && summary["rejected"]?.number == 100)
        #expect(summary["hosts"]?.items?.map { $0["host"]?.string } == ["[::1]"])
        #expect(summary["logins"]?.items?.map { $0["count"]?.number } == Array(repeating: 1, count: 8) + [92])
    }
}
