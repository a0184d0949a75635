// Property: both readers of JSON accept what RFC 8259 allows, up to their limits, and the one that builds values says
// what is wrong and where. Method: tables of texts.

import MoonraftText
import Testing

@Suite struct JSONValueTests {
    private func shown(_ value: JSONValue) -> String {
        switch value {
        case .null: "null"
        case .boolean(let value): "\(value)"
        case .integer(let value): "integer \(value)"
        case .number(let value): "number \(value)"
        case .string(let text): "text " + text.unicodeScalars.map { String($0.value, radix: 16) }.joined(separator: ".")
        case .array(let items): "[" + items.map(shown).joined(separator: ", ") + "]"
        case .object(let pairs): "{" + pairs.map { "\($0.key): \(shown($0.value))" }.joined(separator: ", ") + "}"
        }
    }

    private func read(_ text: String) -> String {
        do { return shown(try JSONValue.parse(Array(text.utf8))) } catch { return "\(error.message) @\(error.offset)" }
    }

    private func isValue(_ text: String) -> Bool { Array(text.utf8).withUnsafeBytes { JSONValue.isValid($0) } }

    private static let values: [(String, String)] = [
        ("null", "null"), ("true", "true"), ("false", "false"), ("0", "integer 0"), ("-19", "integer -19"),
        ("9223372036854775807", "integer 9223372036854775807"), ("1.0", "number 1.0"), ("1e2", "number 100.0"),
        ("25E-1", "number 2.5"), ("-2e+1", "number -20.0"), ("9223372036854775808", "number 9.223372036854776e+18"),
        (#""\"\\\/\b\f\n\r\t ""#, "text 22.5c.2f.8.c.a.d.9.20"), (#""\u00e9\u20AC""#, "text e9.20ac"),
        (#""\ud83d\ude00\ud800\udc00\udbff\udfff""#, "text 1f600.10000.10ffff"),
        (#""\ud7ff\ue000é""#, "text d7ff.e000.e9"), (" \t\r\n[ ] \t\r\n", "[]"), ("{ }", "{}"),
        (#"{ "b" : [ 1 , null ] , "a" : { "b" : true } }"#, "{b: [integer 1, null], a: {b: true}}"),
    ]

    @Test func valuesAreReadAsWritten() {
        for (text, expected) in Self.values {
            #expect(read(text) == expected, "\(text)")
            #expect(isValue(text), "\(text)")
        }
    }

    private static let errors: [(String, String)] = [
        ("", "unexpected end @0"), ("1 2", "text after the value @2"), ("01", "text after the value @1"),
        ("trux", "unexpected character @3"), ("-", "unexpected character @1"), ("+1", "unexpected character @0"),
        ("1.", "bad number @2"), ("1e", "bad number @2"), ("1e+", "bad number @3"), ("{1:2}", "expected a key @1"),
        (#"{"a" 1}"#, "expected ':' @5"), (#"{"a":1]"#, "expected ',' or '}' @6"), (#"{"a":1,}"#, "expected a key @7"),
        ("[1}", "expected ',' or ']' @2"), ("\"a", "unfinished string @2"), ("\"\\", "unfinished string @2"),
        ("\"\u{1F}\"", "control character in a string @2"), (#""\a""#, "bad escape @3"),
        (#""\u12g4""#, "bad \\u escape @5"),
    ]

    @Test func errorsAreNamedWithTheirPlace() {
        for (text, expected) in Self.errors {
            #expect(read(text) == expected, "\(text)")
            #expect(!isValue(text), "\(text)")
        }
    }

    @Test func whatTwoReadersCouldUnderstandDifferentlyIsRejected() {
        #expect(read(#"{"a":1,"a":1}"#).hasPrefix("repeated key"))
        #expect(read("1e999").hasPrefix("bad number"))
        for text in [#""\ud800""#, #""\udc00""#, #""\ud800\udbff""#, #""\ud800\ue000""#] {
            #expect(read(text).hasPrefix("lone surrogate"), "\(text)")
        }
        let error = #expect(throws: JSONValue.Problem.self) { try JSONValue.parse([0x22, 0xFF, 0x22]) }
        #expect(error?.message == "text that is not UTF-8")
    }

    @Test func linesOfPluginsMayUseAllOfJSON() throws {
        for text in [#"{"a":1,"a":2}"#, "1e999", String(repeating: "1", count: 70)] {
            #expect(isValue(text), "\(text)")
        }
        let lone = try JSONValue.parse(Array(#""\ud800\u0041\udc00\ud800\n""#.utf8), .lenient)
        #expect(lone.string == "\u{FFFD}A\u{FFFD}\u{FFFD}\n")
    }

    @Test(arguments: [("[", "]"), ("{\"a\":", "}")])
    func nestingEndsAtTheLimitOfEachReader(_ open: String, _ close: String) {
        func nested(_ depth: Int) -> String {
            String(repeating: open, count: depth) + "1" + String(repeating: close, count: depth)
        }
        #expect(read(nested(32)).contains("integer 1"))
        #expect(read(nested(33)).hasPrefix("nested too deep"))
        #expect(isValue(nested(64)) && !isValue(nested(65)))
    }

    @Test func aNumberHasAtMost63Characters() {
        #expect(read("1." + String(repeating: "0", count: 61)) == "number 1.0")
        #expect(read("1." + String(repeating: "0", count: 62)) == "a number with more than 63 characters @64")
    }

    @Test func accessorsReturnAValueOnlyForTheirKind() throws {
        let value = try JSONValue.parse(Array(#"{"n":null,"i":2,"f":0.5,"s":"3","a":[1]}"#.utf8))
        let fields = ["n", "i", "f", "s", "a"].compactMap { value[$0] }
        #expect(fields.map(\.isNull) == [true, false, false, false, false])
        #expect(fields.map(\.number) == [nil, 2, 0.5, nil, nil])
        #expect(fields.map(\.string) == [nil, nil, nil, "3", nil])
        #expect(fields.map(\.items?.count) == [nil, nil, nil, nil, 1])
        #expect(value["x"] == nil)
    }
}
