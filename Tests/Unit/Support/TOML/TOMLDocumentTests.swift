// Every value of a TOML document must be read with its type and its exact line and column, in all of TOML's
// notations for tables. The documents below are short enough to count the positions by eye; a random test compares
// positions with those that its generator recorded.

import Testing

@testable import MoonraftTOML
@testable import MoonraftTestBasics

@Suite struct TOMLDocumentTests {
    private func parse(_ text: String) throws -> TOMLTable {
        try TOMLDocument.parse(text: text, file: "f.toml")
    }

    private func place(_ location: TOMLLocation?) -> String {
        location.map { "\($0.line):\($0.column)" } ?? "none"
    }

    @Test func everyTypeKeepsItsValueAndPlace() throws {
        let table = try parse(
            """
            text = "a\\tb"   # comment
            literal = 'C:\\x'
              number = 1_000
            hex = 0xff
            ratio = -2.5e3
            yes = true
            day = 2024-02-29
            moment = 1979-05-27 07:32:00.5Z   # with a space
            clock=07:32:00
            list = [ 1,
               "two", # note
               [3.0], ]
            """)
        #expect(
            table.keys == [
                "text", "literal", "number", "hex", "ratio", "yes", "day", "moment", "clock", "list",
            ])
        #expect(table["text"]?.string == "a\tb")
        #expect(place(table["text"]?.location) == "1:8")
        #expect(table["literal"]?.string == "C:\\x")
        #expect(table["number"]?.integer == 1000)
        #expect(place(table["number"]?.location) == "3:12")
        #expect(place(table.keyLocation("number")) == "3:3")
        #expect(table["hex"]?.integer == 255)
        #expect(table["ratio"]?.float == -2500)
        #expect(table["yes"]?.boolean == true)
        #expect(table["day"]?.datetime == "2024-02-29")
        #expect(table["moment"]?.datetime == "1979-05-27 07:32:00.5Z")
        #expect(table["clock"]?.datetime == "07:32:00")
        #expect(place(table["clock"]?.location) == "9:7")
        let list = try #require(table["list"]?.array)
        #expect(list.map { place($0.location) } == ["10:10", "11:4", "12:4"])
        #expect(list[1].string == "two")
        #expect(list[2].array?.first?.float == 3)
        #expect(place(list[2].array?.first?.location) == "12:5")
        #expect(table["none"] == nil)
        #expect(table["yes"]?.integer == nil)
    }

    @Test func everyWayToNestIsFollowed() throws {
        let table = try parse(
            """
            a.b.c = 1
            a . "x.y" . 'z' = 2
            inline = { p = 1, q.r = [ { s = 3 } ] }

            [server]
            name = "n"
            [server.limits]
            deep = { er = 4 }
            [ other . "quoted \\u00e9" ]
            k = 5
            [[item]]
            id = 1
            [item.sub]
            v = 10
            [[item.list]]
            w = 20
            [[item]]
            id = 2
            """)
        let a = try #require(table["a"]?.table)
        #expect(a["b"]?.table?["c"]?.integer == 1)
        #expect(place(a["b"]?.table?["c"]?.location) == "1:9")
        #expect(place(a["b"]?.table?.keyLocation("c")) == "1:5")
        #expect(place(a["x.y"]?.table?["z"]?.location) == "2:19")
        let inline = try #require(table["inline"]?.table)
        let s = inline["q"]?.table?["r"]?.array?.first?.table
        #expect(place(s?["s"]?.location) == "3:33")
        #expect(place(s?.location) == "3:27")
        #expect(place(table["server"]?.location) == "5:2")
        #expect(place(table["server"]?.table?["limits"]?.table?["deep"]?.table?["er"]?.location) == "8:15")
        #expect(place(table["other"]?.table?["quoted é"]?.table?["k"]?.location) == "10:5")
        let items = try #require(table["item"]?.array)
        #expect(items.count == 2)
        #expect(items.map { place($0.location) } == ["11:3", "17:3"])
        #expect(place(items[0].table?["sub"]?.table?["v"]?.location) == "14:5")
        #expect(place(items[0].table?["list"]?.array?.first?.table?["w"]?.location) == "16:5")
        #expect(place(items[1].table?["id"]?.location) == "18:6")
    }

    @Test func stringsOverSeveralLinesDoNotShiftWhatFollows() throws {
        let table = try parse(
            "a = \"\"\"\nx = 1 # no comment\n\\\"\"\" [t]\n\"\"\"\"\"\nb = '''\n'it''s'''''\nc = \"\"\nd = ''\r\n"
                + "e = \"\"\"\"\"\"\n\"π é\" = \"ünï\"  \nf = [ '''\n]''', 7 ]\n")
        #expect(table["a"]?.string == "x = 1 # no comment\n\"\"\" [t]\n\"\"")
        #expect(place(table["b"]?.location) == "5:5")
        #expect(table["b"]?.string == "'it''s''")
        #expect(table["c"]?.string == "")
        #expect(place(table["d"]?.location) == "8:5")
        #expect(place(table["e"]?.location) == "9:5")
        #expect(table["e"]?.string == "")
        #expect(place(table["f"]?.array?.last?.location) == "12:7")
        #expect(place(table["π é"]?.location) == "10:9")
    }

    @Test func emptyAndMarkedDocuments() throws {
        #expect(try parse("").keys.isEmpty)
        #expect(try parse("# only\n\n").isEmpty)
        #expect(place(try parse("\u{FEFF}a = 1").keyLocation("a")) == "1:1")
    }

    /// Writes random documents, records the position of each value, and compares.
    @Test func randomDocuments() throws {
        var random = SplitMix(state: 7)
        for round in 0..<300 {
            var writer = DocumentWriter()
            for _ in 0..<(1 + random.next(8)) { writer.section(&random) }
            let table = try TOMLDocument.parse(text: writer.text, file: "r")
            for (path, expected) in writer.expected {
                var value: TOMLValue?
                var current: TOMLTable? = table
                for part in path {
                    value = current?[part]
                    if let last = value?.array?.last, last.table != nil { value = last }
                    current = value?.table
                }
                #expect(
                    place(value?.location) == expected, "round \(round), \(path) in\n\(writer.text)")
            }
        }
    }
}

/// Writes TOML and records the position of every scalar.
private struct DocumentWriter {
    var text = ""
    var expected: [([String], String)] = []
    private var count = 0

    private mutating func fresh() -> String {
        count += 1
        return "k\(count)"
    }

    private var here: String {
        let lines = text.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false)
        return "\(lines.count):\((lines.last?.count ?? 0) + 1)"
    }

    mutating func section(_ random: inout SplitMix) {
        let name = fresh()
        var path = [name]
        switch random.next(3) {
        case 0: text += "[\(name)] # é\n"
        case 1:
            text += "[[ \"\(name)\" ]]\nq = 1\n[[\(name)]]\n"
        default:
            path.append("sub")
            text += "\t[\(name).'sub']\r\n"
        }
        for _ in 0..<random.next(6) {
            let key = fresh()
            text += random.next(2) == 0 ? "  \(key)\t= " : "\"\(key)\"="
            scalar(path + [key], &random)
            text += random.next(2) == 0 ? "\n" : " # = [ \" '''\n\n"
        }
    }

    private mutating func scalar(_ path: [String], _ random: inout SplitMix) {
        expected.append((path, here))
        switch random.next(8) {
        case 0: text += "12"
        case 1: text += "'a # \" b'"
        case 2: text += "\"\"\"é\n ]] \\\\ \\\"\n\"\"\""
        case 3: text += "1979-05-27 00:32:00-07:00"
        case 4: text += "[ 1, 'x', # ]\n [true] ]"
        case 5:
            let key = fresh()
            text += "{ \(key).z = "
            scalar(path + [key, "z"], &random)
            text += " }"
        case 6: text += "'''''\n'''''"
        default: text += "false"
        }
    }
}
