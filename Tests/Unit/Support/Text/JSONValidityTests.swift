import MoonraftText
import Testing

@Suite struct JSONValidityTests {
    private func isValue(_ text: String) -> Bool { Array(text.utf8).withUnsafeBytes { JSONValue.isValid($0) } }

    @Test func valuesOfEachKind() {
        for text in [
            "{}", "[]", "[1, -2.5e+3, 0, 0.1]", "{\"a\":{\"b\":[true,false,null]},\"c\":\"\\u00e9\\n\"}", " \"x\" ",
            "7",
        ] { #expect(isValue(text), "\(text)") }
    }

    @Test func whatCouldBreakTheTextAroundIt() {
        for text in [
            "", "{", "{\"a\":1}}", "{\"a\":1},{\"b\":2}", "[1,]", "{\"a\"}", "{a:1}", "\"a", "\"a\nb\"", "\"\\x\"",
            "01", "1.",
            "-", "tru", "nan", "\"\\u12\"", String(repeating: "[", count: 100) + String(repeating: "]", count: 100),
        ] { #expect(!isValue(text), "\(text)") }
        #expect(!([0x22, 0xFF, 0x22] as [UInt8]).withUnsafeBytes { JSONValue.isValid($0) })
    }
}
