// Property: a query finds exactly the records that fit, in current and rotated files, whatever the clients have written
// into them; what people read is one line for each request.

import Foundation
import MoonraftAuditView
import MoonraftText
import Testing

@testable import MoonraftAuditSearch
@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks
@testable import MoonraftPluginTools

@Suite struct AuditQueryTests {
    private let fixture: PluginFixture
    private static let start = 1_700_000_000.0

    init() throws { fixture = try PluginFixture() }

    private struct Made {
        var request: PluginRequest
        var user = "alice"
        var stage = AuditRecord.Stage.completed
        var message = ""
    }

    /// Writes records that are one second apart, and returns the files.
    private func write(_ made: [Made], fileBytes: Int = 1 << 20, options: AuditJSONOptions? = nil) throws -> [String] {
        var sinkOptions = SinkOptions(path: "audit/audit.jsonl")
        sinkOptions.isChained = true
        sinkOptions.maxBytes = fileBytes
        let sink = try FileSink(directory: fixture.root + "/sinks", options: sinkOptions)
        var form = options ?? AuditJSONOptions()
        if options == nil {
            form.level = .keys
            form.idPrefix = "m1/"
        }
        let writer = AuditRecordJSON(options: form)
        for (i, item) in made.enumerated() {
            let now = Self.start + Double(i)
            var record = AuditRecord(
                stage: item.stage, id: "run-0.\(i)", microseconds: Int64(now * 1e6), clusterID: 1, memberID: 2,
                request: item.request, identity: PluginIdentity(user: item.user, peer: "10.0.0.9:5"))
            record.message = item.message
            if !item.message.isEmpty {
                record.isAllowed = false
                record.code = 9
            }
            try sink.write(writer.encode(record), now: now)
            try sink.flush(now: now)
        }
        sink.close()
        return AuditFiles.chains([fixture.root + "/sinks"]).flatMap { $0 }
    }

    /// The numbers of the records that a query finds.
    private func find(_ files: [String], _ change: (inout AuditQuery) -> Void) throws -> [Int] {
        var query = AuditQuery()
        change(&query)
        let search = AuditSearch(query)
        var found: [Int] = []
        try search.search(files) { line in
            let id = (try? JSONValue.parse(Array(line)))?["id"]?.string ?? ""
            found.append(Int(id.split(separator: ".").last ?? "") ?? -1)
        }
        return found
    }

    private func mixed(_ key: String = "/x") -> [Made] {
        [
            Made(request: put("/a/1")), Made(request: put("/b/1"), user: "bob"),
            Made(request: get("/", end: "0"), user: ""), Made(request: get("/a/", end: "/a0")),
            Made(request: put("/b/2"), user: "bob", message: "plugin night: not now"),
            Made(request: PluginRequest(rpc: .txn, ops: put("/c").ops + put("/a/2").ops)),
            Made(request: PluginRequest(rpc: .status), user: "bob"),
            // Looks like another record.
            Made(request: put("\"user\":\"bob\",\"allowed\":false plugin night: /a/")),
            Made(request: PluginRequest(rpc: .put, ops: [PluginOp(kind: .put, key: Array("/a/".utf8) + [0xFF])])),
        ]
    }

    /// The numbers of the records that a search from the end finds.
    private func newest(_ sink: String, lines: Int, bytes: Int = .max, isLate: Bool = false) throws
        -> (numbers: [Int], result: AuditSearch.Newest)
    {
        let found = try AuditSearch(AuditQuery()).newest(in: sink, maxLines: lines, maxBytes: bytes) { isLate }
        let ids = try found.lines.map { try JSONValue.parse($0)["id"]?.string ?? "" }
        return (ids.map { Int($0.split(separator: ".").last ?? "") ?? -1 }, found)
    }

    @Test(arguments: [300 << 10, 64 << 20])
    func aSearchFromTheEndLosesNoLineBetweenBlocksOrFiles(fileBytes: Int) throws {
        let made = (0..<1000).map { Made(request: put("/\($0)" + String(repeating: "k", count: 900))) }
        let sink = try #require(try write(made, fileBytes: fileBytes).last)
        let all = try newest(sink, lines: 1000)
        #expect(all.numbers == Array(0..<1000) && !all.result.isCut)
        let some = try newest(sink, lines: 950)
        #expect(some.numbers == Array(50..<1000) && some.result.isCut)
        let small = try newest(sink, lines: 1000, bytes: 1)
        #expect(small.numbers == [999] && small.result.isCut)
        let late = try newest(sink, lines: 1000, isLate: true)
        #expect(late.result.stoppedAt == Timestamp.rfc3339(Self.start + Double(late.numbers[0])))
    }

    @Test(arguments: [0, 1, 700, 2999])
    func aSearchForOldRecordsDoesNotReadAllNewerOnes(count: Int) throws {
        let made = (0..<3000).map { Made(request: put("/\($0)" + String(repeating: "k", count: 3000))) }
        let sink = try #require(try write(made, fileBytes: 64 << 20).last)
        var query = AuditQuery()
        var blocks = 0
        query.until = Timestamp.rfc3339(Self.start + Double(count))
        let found = try AuditSearch(query).newest(in: sink, maxLines: 1, maxBytes: .max) {
            blocks += 1
            return false
        }
        let ids = try found.lines.map { try JSONValue.parse($0)["id"]?.string }
        #expect(ids == (count == 0 ? [] : ["m1/run-0.\(count - 1)"]))
        #expect(blocks <= 4)
    }

    @Test func aSearchFromTheEndSkipsALineThatIsBeingWritten() throws {
        let sink = try #require(try write(mixed()).last)
        let file = try FileHandle(forWritingTo: URL(filePath: sink))
        try file.seekToEnd()
        try file.write(contentsOf: Data(#"{"id":"m1/run-0.9","stage":"completed","time":"2"#.utf8))
        #expect(try newest(sink, lines: 2).numbers == [7, 8])
    }

    @Test func eachConditionFindsItsRecords() throws {
        let files = try write(mixed())
        #expect(files.count == 1)
        #expect(try find(files) { _ in } == Array(0..<9))
        #expect(try find(files) { $0.user = "bob" } == [1, 4, 6])
        #expect(try find(files) { $0.user = "" } == [2])
        #expect(try find(files) { $0.prefix = Array("/a/".utf8) } == [0, 2, 3, 5, 8])
        #expect(try find(files) { $0.prefix = Array("/b/2".utf8) } == [2, 4])
        #expect(try find(files) { $0.isRejected = true } == [4])
        #expect(try find(files) { $0.plugin = "night" } == [4])
        #expect(try find(files) { $0.rpc = "range" } == [2, 3])
        #expect(try find(files) { $0.id = "run-0.7" } == [7])
        #expect(try find(files) { $0.id = "m1/run-0.7" } == [7])
        #expect(try find(files) { $0.id = "m2/run-0.7" } == [])
        #expect(try find(files) { $0.id = "0.7" } == [])
        #expect(
            try find(files) {
                $0.user = "bob"
                $0.prefix = Array("/b/".utf8)
                $0.isRejected = true
            } == [4])
        let times = [2.0, 5].map { Timestamp.rfc3339(Self.start + $0) }
        #expect(
            try find(files) {
                $0.since = times[0]
                $0.until = times[1]
            } == [2, 3, 4])
    }

    @Test func aRecordIsFoundWhateverAPluginAddedToIt() {
        var query = AuditQuery()
        query.user = "bob"
        query.since = "2023"
        let line = #"{"time":"2023-11-14T22:13:20.000000Z","user":"bob","notes":{"time":"1","time":"\ud800"}}"#
        #expect(Array(line.utf8).withUnsafeBytes { AuditMatcher(query).fits($0) })
    }

    @Test func rotatedFilesAreSearchedToo() throws {
        let files = try write((0..<40).map { Made(request: put("/k/\($0)")) }, fileBytes: 2048)
        #expect(files.count > 5 && files.last == fixture.root + "/sinks/audit/audit.jsonl")
        #expect(try find(files) { _ in } == Array(0..<40))
        #expect(try find(files) { $0.prefix = Array("/k/1".utf8) } == [1] + Array(10..<20))
        let since = Timestamp.rfc3339(Self.start + 30)
        #expect(try find(files) { $0.since = since } == Array(30..<40))
        // However the files are named on the command line, each is read once, the oldest first.
        for paths in [[files.last ?? ""], files.reversed(), [fixture.root], files + files] {
            #expect(AuditFiles.chains(paths) == [files])
        }
    }

    @Test func removedAndCompressedFilesAreGaps() throws {
        let files = try write((0..<40).map { Made(request: put("/k/\($0)")) }, fileBytes: 2048)
        let sink = try #require(files.last)
        let numbers = try files.dropLast().map { file in try find([file]) { _ in } }
        func time(_ number: Int?) -> String { Timestamp.rfc3339(Self.start + Double(number ?? -1)) ?? "" }
        #expect(AuditGap.all(of: sink) == [] && AuditGap.oldestTime(in: fixture.root) == time(0))

        for index in [0, 3] { try FileManager.default.removeItem(atPath: files[index]) }
        let middle = AuditGap(since: time(numbers[2].last), until: time(numbers[4].first), cause: .removed)
        #expect(AuditGap.all(of: sink) == [middle, .removed(until: time(numbers[1].first))])
        #expect(AuditGap.all(of: sink, since: time(numbers[4].first)) == [])

        // zlib also reads a file that only has the name of a compressed one.
        try FileManager.default.moveItem(atPath: files[1], toPath: sink + ".1.gz")
        try FileManager.default.setAttributes([.modificationDate: Date.now - 60], ofItemAtPath: sink + ".1.gz")
        let compressed = AuditGap(since: time(numbers[1].first), until: time(numbers[2].first), cause: .compressed)
        #expect(AuditGap.all(of: sink).contains(compressed))
    }

    private func matches(_ fields: String, _ change: (inout AuditQuery) -> Void) -> Bool {
        var query = AuditQuery()
        change(&query)
        let matcher = AuditMatcher(query)
        let line = Array(#"{"id":"r","time":"2023-11-14T22:13:20.000000Z",\#(fields)}"#.utf8)
        let isMarked = matcher.marks.isEmpty || matcher.marks.contains { line.firstRange(of: $0) != nil }
        return isMarked && line.withUnsafeBytes(matcher.fits)
    }

    /// A new kind of record fails here until somebody has decided whether it is a change.
    @Test func theFilterForWritesHidesNoKindOfChange() {
        let others = RPCKind.allCases.map { "\($0.name)" }.filter { !matches(#""rpc":"\#($0)""#) { $0.isWrite = true } }
        let expected = """
            range txn watch lease_keep_alive lease_time_to_live lease_leases alarm status hash hash_kv snapshot \
            member_list authenticate auth_status user_get user_list role_get role_list dry_run audit_search plugin_list \
            plugin_download plugin_scan plugin_eval config_show holding_list sink_list summary
            """
        #expect(others.joined(separator: " ") == expected)
    }

    @Test(arguments: [
        (#""rpc":"alarm","index":5"#, false), (#""rpc":"alarm","name":"deactivate nospace""#, true),
        (#""rpc":"txn","ops":[{"kind":"range"}]"#, false), (#""rpc":"txn","ops":[{"kind":"put"}]"#, true),
        (#""rpc":"txn","index":5"#, true), (#""rpc":"txn","allowed":false"#, true),
        (#""rpc":"summary","name":"lost records""#, true), (#""rpc":"summary","name":"other""#, false),
    ])
    func someRecordsAreWritesByTheirFields(fields: String, isWrite: Bool) {
        #expect(matches(fields) { $0.isWrite = true } == isWrite)
    }

    @Test(arguments: [
        (#""rpc":"summary","name":"lost records""#, true), (#""rpc":"summary","name":"other""#, false),
        (#""rpc":"user_add","name":"lost records""#, false),
    ])
    func aFilterDoesNotHideThatRecordsWereLost(fields: String, isFound: Bool) {
        #expect(matches(fields) { $0.user = "alice" } == isFound)
        #expect(matches(fields) { ($0.prefix, $0.isWrite) = (Array("/a/".utf8), true) } == isFound)
        #expect(!matches(fields) { $0.id = "m1/x" })
    }

    @Test(arguments: [
        (#""rpc":"txn","ops":[{"key":"/b"}],"writes_omitted":1"#, true), (#""rpc":"txn","ops":[{"key":"/b"}]"#, false),
        (#""rpc":"lease_revoke","ops":[{"key":"/","range_end_hash":"00"}]"#, true),
        (#""rpc":"lease_revoke","ops":[{"key":"/b","range_end":"/c"}]"#, false),
    ])
    func aPrefixFindsRecordsThatCannotNameAllTheirKeys(fields: String, isFound: Bool) {
        #expect(matches(fields) { $0.prefix = Array("/a/".utf8) } == isFound)
    }

    @Test func theTailHasEachNewLineOnce() throws {
        let path = try #require(try write([Made(request: put("/a")), Made(request: put("/b"))]).last)
        var tail = AuditTail(directory: fixture.root + "/sinks")
        let first = tail.read().lines
        #expect(first.count == 2 && first[0].contains("\"/a\"") && first[1].contains("\"/b\""))
        let nothing = tail.read().lines
        #expect(nothing == [])
        let handle = try #require(FileHandle(forWritingAtPath: path))
        try handle.seekToEnd()
        try handle.write(contentsOf: Data("{\"id\":\"1\"}\n{\"id\":".utf8))
        let whole = tail.read().lines
        #expect(whole == ["{\"id\":\"1\"}"])
        try handle.write(contentsOf: Data("\"2\"}\n".utf8))
        let completed = tail.read().lines
        #expect(completed == ["{\"id\":\"2\"}"])
        // The node renames the file and begins a new one.
        try FileManager.default.moveItem(atPath: path, toPath: path + ".20260101T000000.000000Z")
        try Data("{\"id\":\"3\"}\n".utf8).write(to: URL(filePath: path))
        let rotated = tail.read().lines
        #expect(rotated == ["{\"id\":\"3\"}"])
    }

    /// The node renames its current file and deletes the oldest one while somebody reads them.
    @Test func filesMoveDuringASearch() throws {
        let files = try write((0..<40).map { Made(request: put("/k/\($0)")) }, fileBytes: 2048)
        let current = try #require(files.last)
        let deleted = try find([files[1]]) { _ in }
        var open = SinkFiles([current])
        var lines = 0
        var isFirst = true
        while let reader = try open.next() {
            if isFirst {
                let moved = current + ".20300101T000000.000000Z"
                try FileManager.default.moveItem(atPath: current, toPath: moved)
                try FileManager.default.removeItem(atPath: files[1])
                isFirst = false
            }
            while let part = try reader.next() { lines += part.count { $0 == 0x0A } }
        }
        #expect(!deleted.isEmpty && lines == 40 - deleted.count)
        // Between two files there is none of the current name.
        #expect(try find([current]) { _ in } == (0..<40).filter { !deleted.contains($0) })
    }

    @Test func longLinesAndUnfinishedOnes() throws {
        var form = AuditJSONOptions()
        form.level = .full
        let long = String(repeating: "long ", count: 500_000)
        let files = try write([Made(request: put("/a", long)), Made(request: put("/b"))], options: form)
        let path = try #require(files.last)
        let text = try String(contentsOfFile: path, encoding: .utf8)
        try (text + "{\"id\":\"run-0.2\",\"stage\"").write(toFile: path, atomically: false, encoding: .utf8)
        #expect(try find(files) { _ in } == [0, 1])
        #expect(try find(files) { $0.id = "run-0.1" } == [1])
    }

    @Test func oneLineForARequest() throws {
        var made = mixed()
        made.insert(Made(request: put("/a/1"), stage: .decided), at: 0)
        let files = try write(made)
        var newest = NewestLines(100)
        try AuditSearch(AuditQuery()).search(files) { newest.add($0) }
        let rows = AuditView.rows(newest.finish())
        #expect(rows.count == 10)
        let lines = rows.map(AuditView.line)
        #expect(
            lines[0] == "2023-11-14 22:13:20.000Z  allowed  alice@10.0.0.9:5  put /a/1 (1 byte)  [id m1/run-0.0]")
        #expect(
            lines[5].hasSuffix("  refused  bob@10.0.0.9:5  put /b/2 (1 byte)  plugin night: not now  [id m1/run-0.5]"))
        #expect(lines[6].contains("  txn put /c (1 byte), put /a/2 (1 byte)  "))
        let details = AuditView.details(rows[5])
        #expect(details.contains("result    refused, FailedPrecondition: plugin night: not now\n"))
        // Both stages of one request are one row, and a terminal gets no control characters.
        let two = ["decided", "completed"].map { stage in
            Array(
                "{\"id\":\"r\",\"stage\":\"\(stage)\",\"time\":\"2023-11-14T22:13:20.000000Z\",\"user\":\"a\\u001bb\",\"code\":0}"
                    .utf8)
        }
        #expect(
            AuditView.rows(two).map(AuditView.line) == ["2023-11-14 22:13:20.000Z  done     \"a\\u{1B}b\"    [id r]"])
    }

    @Test func aLineShowsARejectionThatDidNotCount() {
        let record = """
            {"id":"r","time":"2023-11-14T22:13:20.000000Z","code":0,"plugins":[{"id":"a","verdict":"allow"},\
            {"id":"night","verdict":"would_deny","text":"not now"}]}
            """
        let lines = AuditView.rows([Array(record.utf8)]).map(AuditView.line)
        #expect(lines == ["2023-11-14 22:13:20.000Z  done     -    plugin night would reject: not now  [id r]"])
    }

    @Test func onlyTheNewestAreKept() {
        var newest = NewestLines(3)
        for i in 0..<20 { [UInt8(i)].withUnsafeBytes { newest.add($0) } }
        #expect(newest.finish() == [[17], [18], [19]] && newest.isCut)
    }

    @Test func times() {
        let now = 1_700_000_000.0
        for (text, expected) in [
            ("1h", "2023-11-14T21:13:20"), ("1h30m", "2023-11-14T20:43:20"), ("2d", "2023-11-12T22:13:20"),
            ("10:30", "2023-11-14T10:30:00"), ("2023-01-31", "2023-01-31T00:00:00"),
            ("2023-01-31 10:30", "2023-01-31T10:30:00"), ("2023-01-31T10:30:05Z", "2023-01-31T10:30:05"),
            ("2023-01-31T10:30:05+01:00", "2023-01-31T09:30:05"),
        ] {
            #expect(PastTime.parse(text, now: now) == expected + ".000000Z", "\(text)")
        }
        for text in ["", "1", "h", "yesterday", "25:00", "2023-02-30"] {
            #expect(PastTime.parse(text, now: now) == nil)
        }
    }

    @Test(arguments: ["{", "{\"", "{\"a", "{\"a\":", "{\"a\":\"\\", "[[[", "{\"id\":[1,{\"b\":2}", "}", ""])
    func brokenLinesAreNoRecords(_ line: String) {
        let matcher = AuditMatcher(AuditQuery())
        #expect(!Array(line.utf8).withUnsafeBytes { matcher.fits($0) })
    }
}
