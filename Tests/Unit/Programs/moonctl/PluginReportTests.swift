// `plugin list` and `plugin status` fit a terminal, whatever other people have written into them.

import FoundationEssentials
import MoonraftWire
import Testing

@testable import MoonraftCommandKit
@testable import moonctl

@Suite struct PluginReportTests {
    private func lines(_ report: some Report, _ format: OutputFormat) throws -> [Substring] {
        var output = Output()
        try report.write(format, OutputStyle(), &output)
        return String(decoding: output.bytes, as: UTF8.self).split(separator: "\n")
    }

    @Test func aSetShowsWhoPushedItWhenAndWhy() throws {
        let list = try Moonraftpb_PluginListResponse(
            textFormatString: """
                active: 1 sets { number: 1 created: 86400 author: 'ann' message: 'OPS-17\\nshorter keys'
                    packages { name: 'n' version: '1' digest: 'sha256:0123456789abcdef' }
                    packages { name: 'n' version: '2' digest: 'sha256:fedcba9876543210' shadow: 'n-shadow' } }
                """)
        #expect(
            try lines(list, .simple) == [
                "Set 1 (active), pushed 1970-01-02T00:00:00Z by ann", "  OPS-17", "  shorter keys",
                "  - n 1 0123456789ab", "  - n 2 fedcba987654 (only in n-shadow)",
            ])
        #expect(try lines(list, .columns).last == "1    active  1970-01-02T00:00:00Z  ann  OPS-17")
    }

    @Test(arguments: [OutputFormat.simple, .table, .columns])
    func noLineIsWiderThanATerminal(_ format: OutputFormat) throws {
        let long = String(repeating: "x", count: 200)
        let list = try Moonraftpb_PluginListResponse(
            textFormatString: """
                pending { set: 9999 } ended { set: 1 reason: '\(long)' }
                sets { number: 9999 author: '\(long)' message: '\\033[2J \(long) and more'
                    packages { name: '\(long.prefix(64))' version: '\(long)' shadow: '\(long.prefix(64))' } }
                """)
        for line in try lines(list, format) { #expect(line.count <= 80 && !line.contains("\u{1B}"), "\(line)") }
    }

    @Test func textIsBrokenBetweenWordsAndWideCharactersCountTwice() {
        let word = String(repeating: "a", count: 39)
        #expect(TerminalText.wrap("\(word) \(word) b", indent: 1, hanging: 2) == [" \(word) \(word)", "   b"])
        #expect(TerminalText.wrap("\(word) \(word)b", indent: 1) == [" \(word)", " \(word)b"])
        #expect(TerminalText.wrap(String(repeating: "鍵", count: 41), indent: 0).map(\.count) == [40, 1])
    }

    @Test func theStatusHasARowForEachBindingUnlessMembersRunItDifferently() throws {
        let entries = try [("a", "1"), ("b", "1"), ("c", "2")].map { endpoint, version in
            let json = """
                {"id":"limit","name":"n","version":"\(version)","digest":"d\(version)","mode":"warn","hooks":["authz"],
                "calls":9,"denies":2,"errors":1}
                """
            return PluginEntry(
                endpoint: endpoint, plugin: try JSONDecoder().decode(PluginEntry.Plugin.self, from: Data(json.utf8)))
        }
        #expect(
            try lines(PluginReport.status(entries), .simple) == [
                "ID     VERSION  MODE  MEMBERS  CALLS  DENIES  ERRORS  HOOKS",
                "limit  1        warn  2        18     4       2       authz",
                "limit  2        warn  1        9      2       1       authz",
            ])
        #expect(try lines(PluginReport.status(entries), .columns).map { $0.prefix(2) } == ["EN", "a ", "b ", "c "])
    }

    @Test func theDifferencesOfAllMembersAreAddedUpAndTheNewestComesFirst() throws {
        func member(_ endpoint: String, count: Int, _ request: String) throws -> PluginEntry {
            let json = """
                {"id":"next","name":"n","version":"v","digest":"d","mode":"shadow","hooks":[],"calls":9,"denies":0,
                "errors":0,"shadow_of":"live","differences":{"counts":{"authz":\(count)},
                "recent":[{\(request),"hook":"authz","plugin":"accepts","shadow":"rejects (no)"}]}}
                """
            return PluginEntry(
                endpoint: endpoint, plugin: try JSONDecoder().decode(PluginEntry.Plugin.self, from: Data(json.utf8)))
        }
        let members = [
            try member("a:1", count: 2, #""time":"2026-01-01T10:00:01.000000Z","rpc":"put","key":"/a","user":"ann""#),
            try member("b:1", count: 3, #""time":"2026-01-01T10:00:02.000000Z","rpc":"txn","operations":"2""#),
        ]
        #expect(
            ShadowReport.lines(members) == [
                "", "Shadow next of live: 5 differences (authz 5)",
                "  2026-01-01T10:00:02Z b:1 authz", "    txn (2 operations)", "    live accepts",
                "    next rejects (no)",
                "  2026-01-01T10:00:01Z a:1 authz", #"    put "/a" by ann"#, "    live accepts",
                "    next rejects (no)",
            ])
    }
}
