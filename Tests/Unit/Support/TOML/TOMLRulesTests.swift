// The rules of TOML 1.1, each with what it allows and what it forbids. A value is compared in the form in which the
// server itself writes it.

import Testing

@testable import MoonraftTOML
@testable import MoonraftTestBasics

@Suite struct TOMLRulesTests {
    /// The document on one line, or the error without the name of the file.
    private func reading(_ text: String) -> String {
        do {
            let table = try TOMLDocument.parse(text: text, file: "f")
            return TOMLText.value(TOMLValue(.table(table), location: table.location))
        } catch {
            return String("\(error)".dropFirst(2))
        }
    }

    private func value(_ text: String) -> String {
        let document = reading("v = \(text)")
        return document.hasPrefix("{ v = ") ? String(document.dropFirst(6).dropLast(2)) : document
    }

    @Test(arguments: [
        ("0", "0"), ("+17", "17"), ("-0", "0"), ("1_000_000", "1000000"), ("0xDEAD_beef", "3735928559"),
        ("0o755", "493"), ("0b1101", "13"), ("0x00f", "15"), ("9223372036854775807", "9223372036854775807"),
        ("-9223372036854775808", "-9223372036854775808"), ("3.25", "3.25"), ("-0.5", "-0.5"), ("5e+2", "500.0"),
        ("1_0.2_5E-0_1", "1.025"), ("inf", "inf"), ("+inf", "inf"), ("-inf", "-inf"), ("nan", "nan"), ("-nan", "nan"),
        ("true", "true"), ("false", "false"),
    ])
    func numbersAndTruthValues(_ text: String, _ expected: String) { #expect(value(text) == expected) }

    @Test(arguments: [
        "007", "1__0", "_1", "1_", "0xG", "0x", "0X1", "-0x1", "0o8", "0b2", "1.", ".5", "1.e2", "1e", "1e1.5", "01.5",
        "1._5", "++1", "- 1", "True", "yes", "Inf", "nil", "word",
    ])
    func malformedNumbersAndWords(_ text: String) {
        #expect(value(text).hasPrefix("1:5: the value is not a number, a date, true or false"))
    }

    @Test func aSecretWithoutQuotesIsNotRepeatedInTheError() {
        #expect(value("tiger-4711").hasSuffix("a string must be in quotes") && !value("tiger-4711").contains("tiger"))
    }

    @Test func theShortEscapesNameCodePoints() {
        #expect(value(#""\e\x41\xfc""#) == value(#""\u001BAü""#))
        #expect(value(#""\x4""#) == "1:9: expected 2 hexadecimal digits, found '\"'")
    }

    @Test func anIntegerHas64Bits() {
        #expect(value("9223372036854775808") == "1:5: the integer does not fit into 64 bits")
        #expect(value("0xFFFF_FFFF_FFFF_FFFF") == "1:5: the integer does not fit into 64 bits")
    }

    @Test(arguments: [
        "2024-02-29", "2000-02-29", "07:32:00", "23:59:60", "07:32:00.123456789", "1979-05-27T07:32:00",
        "07:32", "1979-05-27 07:32", "1979-05-27T07:32Z", "1979-05-27T07:32-07:00",
        "1979-05-27 07:32:00.5", "1979-05-27t07:32:00z", "1979-05-27T00:32:00.999-07:30",
    ])
    func datesAndTimesKeepTheirText(_ text: String) { #expect(value(text) == text) }

    @Test(arguments: [
        "2023-02-29", "1900-02-29", "2024-13-01", "2024-04-31", "2024-00-10", "24:00:00", "07:60:00", "07:32:61",
        "07:32:", "07:32.5", "07:32:00.", "7:32:00", "79-05-27", "1979-05-27T07", "1979-05-27T07:32:00+24:00",
        "1979-05-27T07:32:00+0700", "07:32:00Z",
    ])
    func datesThatNoCalendarHas(_ text: String) {
        #expect(value(text) == "1:5: the value is not a number, a date, true or false; a string must be in quotes")
    }

    @Test func stringsOfFourKinds() {
        #expect(
            value(#""tab \t quote \" backslash \\ letter \u00e9 smile \U0001F600""#)
                == #""tab \t quote \" backslash \\ letter é smile 😀""#)
        #expect(value(#"'C:\new\"x"'"#) == #""C:\\new\\\"x\"""#)
        #expect(value("\"\"\"\none\r\ntwo \\  \n\n   three\"\"\"") == #""one\ntwo three""#)
        #expect(value("'''\n\\ one ''\n'''''") == #""\\ one ''\n''""#)
        #expect(value(#"'"two" quotes'"#) == #""\"two\" quotes""#)
        #expect(value("\"\"\"\"\"two\"\" quotes\"\"\"\"\"") == #""\"\"two\"\" quotes\"\"""#)
        #expect(value(#""\u0000""#) == #""\u0000""#)
    }

    @Test func malformedStrings() {
        #expect(value("\"open\nx = 1") == "1:5: this string is not closed")
        #expect(value("'''open\n''") == "1:5: this string is not closed")
        #expect(
            value(#""a\qb""#) == #"1:7: unknown escape; use \\ for a backslash, or single quotes around the string"#)
        #expect(value(#""\u12""#) == "1:10: expected 4 hexadecimal digits, found '\"'")
        #expect(value(#""\uD800""#) == "1:6: there is no such character")
        #expect(value("\"a\u{7}\"") == "1:7: expected text, found the character U+0007")
        #expect(value("'a\rb'") == "1:7: expected text, found the character U+000D")
    }

    @Test func arraysMixTypesAndMayEndWithAComma() {
        #expect(value("[]") == "[]")
        #expect(value("[ 1, 'two', [3.0], {four = 4} ]") == "[1, \"two\", [3.0], { four = 4 }]")
        #expect(value("[ # first\n1\n, # second\n2,\n]") == "[1, 2]")
        #expect(value("[1 2]") == "1:8: expected ',' or ']', found '2'")
        #expect(value("[1") == "1:7: expected ',' or ']', found the end of the file")
        #expect(value("[,]") == "1:6: expected a value, found ','")
    }

    @Test func inlineTablesMaySpanLinesAndAreFinished() {
        #expect(value("{}") == "{}")
        #expect(value("{ a.b = 1, a.c = '''\n''', 'd e' = [\n2] }") == "{ a = { b = 1, c = \"\" }, \"d e\" = [2] }")
        #expect(value("{ a = 1, }") == "{ a = 1 }")
        #expect(value("{ # why\r\n  a = 1 # one\n  , b = {\n c = 2,\n },\n}") == "{ a = 1, b = { c = 2 } }")
        #expect(value("{ , }") == "1:7: expected a key, found ','")
        #expect(value("{ a = 1,, }") == "1:13: expected a key, found ','")
        #expect(value("{ a = 1\n b = 2 }") == "2:2: expected ',' or '}', found 'b'")
        #expect(value("{ a =\n 1 }") == "1:10: expected a value, found the end of the line")
        #expect(reading("a = {}\na.b = 1") == "2:1: a is already defined in line 1")
        #expect(reading("a = {}\n[a.b]") == "2:2: a is already defined in line 1")
    }

    @Test func keysAreBareQuotedOrDotted() {
        #expect(reading("a-b_1 = 1\n1234 = 2\n\"\" = 3\n'x y' = 4") == "{ a-b_1 = 1, 1234 = 2, \"\" = 3, \"x y\" = 4 }")
        #expect(reading("3.14 = 'pi'\n a . \"b.c\" = 1") == "{ 3 = { 14 = \"pi\" }, a = { \"b.c\" = 1 } }")
        #expect(reading("= 1") == "1:1: expected a key, found '='")
        #expect(reading("a. = 1") == "1:4: expected a key, found '='")
        #expect(reading("é = 1") == "1:1: expected a key, found the character U+00E9")
        #expect(reading("a b = 1") == "1:3: expected '=', found 'b'")
        #expect(reading("a\n= 1") == "1:2: expected '=', found the end of the line")
        #expect(reading("a =") == "1:4: expected a value, found the end of the file")
        #expect(reading("a = 1 b = 2") == "1:7: expected the end of the line, found 'b'")
        #expect(reading("a = 1\n'a' = 2") == "2:1: a is already defined in line 1")
        #expect(reading("a = 1\na.b = 2") == "2:1: a is already defined in line 1")
    }

    @Test func aTableGetsItsHeaderOnce() {
        #expect(reading("[a.b.c]\nx = 1\n[a]\ny = 2") == "{ a = { b = { c = { x = 1 } }, y = 2 } }")
        #expect(reading("[ a . 'b' ] # note\n[a.c]") == "{ a = { b = {}, c = {} } }")
        #expect(reading("[a]\n\n[a]") == "3:2: a is already defined in line 1")
        #expect(reading("a.b = 1\n[a]") == "2:2: a is already defined in line 1")
        #expect(reading("[a.b]\n[a]\nb.c = 1") == "3:1: b is already defined in line 1")
        #expect(reading("[a") == "1:3: expected ']', found the end of the file")
        #expect(reading("[a] b = 1") == "1:5: expected the end of the line, found 'b'")
    }

    @Test func headersAddTablesInsideThoseOfDottedKeys() {
        #expect(reading("[a]\nb.c = 1\n[a.b.d]\ne = 2") == "{ a = { b = { c = 1, d = { e = 2 } } } }")
        #expect(reading("[a]\nb.c = 1\n[a.b]") == "3:4: b is already defined in line 2")
    }

    @Test func elementsOfAnArrayOfTables() {
        #expect(
            reading("[[a]]\nx = 1\n[a.b]\ny = 2\n[[a]]\n[a.b]\ny = 3")
                == "{ a = [{ x = 1, b = { y = 2 } }, { b = { y = 3 } }] }")
        #expect(reading("a = []\n[[a]]") == "2:3: a is already defined in line 1")
        #expect(reading("[[a]]\n[a]") == "2:2: a is already defined in line 1")
        #expect(reading("[a.b]\n[[a]]") == "2:3: a is already defined in line 1")
        #expect(reading("[[a.b]]\n[a]\nb.c = 1") == "3:1: b is already defined in line 1")
        #expect(reading("[[a]") == "1:4: expected ']]', found ']'")
    }

    @Test func commentsHoldText() {
        #expect(reading("# é\t\r\na = 1 # [b]\n#") == "{ a = 1 }")
        #expect(reading("# \u{1}") == "1:3: expected text, found the character U+0001")
        #expect(reading("a = 1\0") == "1:6: expected the end of the line, found the character U+0000")
    }

    // MARK: - Bounds

    @Test func nestingAndSizeAreBounded() {
        let most = TOMLDocument.maxDepth
        let tooDeep = "tables and arrays are nested more than \(most) deep"
        func nested(_ levels: Int) -> String {
            "a = " + String(repeating: "[", count: levels) + String(repeating: "]", count: levels)
        }
        #expect(reading(nested(most - 1)).hasPrefix("{ a = [["))
        #expect(reading(nested(most)) == "1:\(4 + most): \(tooDeep)")
        #expect(reading(String(repeating: "a.", count: most) + "a = 1") == "1:\(2 * most + 1): \(tooDeep)")
        #expect(
            reading("[a.b]\n" + String(repeating: "a.", count: most - 2) + "a = 1") == "2:\(2 * most - 3): \(tooDeep)")
        #expect(
            reading(String(repeating: "#", count: TOMLDocument.maxBytes + 1))
                == "1:1: the file has 1048577 bytes; the most that is read is 1048576")
    }

    /// The server reads its files again while it runs, so no text may stop it. A trap ends this test run.
    @Test func noTextStopsTheProcess() {
        var random = SplitMix(state: 5)
        let sound = Array(
            """
            [a]
            b = [1, 2.5, "x", { c = 1979-05-27T07:32:00Z, "d" = 07:32:00.5 }]
            [[d]]
            e = '''x'''
            "q\\u00e9".f = 0x1F
            """.utf8)
        for round in 0..<3000 {
            var text = round % 2 == 0 ? sound : []
            for _ in 0...random.next(6) {
                let at = random.next(text.count + 1)
                switch random.next(3) {
                case 0: text = Array(text[..<at])
                case 1: text.insert(UInt8(random.next(256)), at: at)
                default: text.insert(contentsOf: sound.dropFirst(random.next(sound.count)).prefix(9), at: at)
                }
            }
            let result = reading(String(decoding: text, as: UTF8.self))
            #expect(result.hasPrefix("{") || result.first?.isNumber == true)
        }
    }
}
