// Property: the string and table functions of the sandbox give the same results as Lua's own. Method: both get the same
// input, generated from a seed. The fuzzer `lua` continues the search.

import Testing

@testable import MoonraftPluginFixture

@Suite struct LuaComparisonTests {
    private let comparison = LuaComparison()

    private func differences(
        _ subject: [UInt8], _ pattern: String, _ replacement: String = "x", _ numbers: [Int] = [1, 2]
    )
        -> [String]?
    {
        comparison.differences(.init(texts: [subject, Array(pattern.utf8), Array(replacement.utf8)], numbers: numbers))
    }

    @Test func percentZMatchesTheZeroByteAndNotTheLetter() throws {
        try PluginFixture().check(
            #"eq(("/a\0b"):find("%z"), 3) eq(("/pizza"):find("[%z]"), nil) eq(("\0z"):find("%Z"), 2)"#)
    }

    @Test func everyClassHasLuasMembers() {
        for letter in (UInt8(ascii: "!")...UInt8(ascii: "~")).map({ Character(Unicode.Scalar($0)) }) {
            for pattern in ["%\(letter)+", "[%\(letter)]+"] {
                #expect(differences(Array(0...255), pattern) == [], "\(pattern)")
            }
        }
    }

    @Test(arguments: [("aa", "()a%1"), ("a", "(a"), ("]", "[!-%%]")])
    func rarePatternsMatchAsInLua(_ subject: String, _ pattern: String) {
        #expect(differences(Array(subject.utf8), pattern) == [])
    }

    @Test func generatedInputHasTheSameResults() throws {
        let letters = ["a", "a", "b", "ab", "z", "1", " ", "(", ")", "]", "-", "%", "^", "\0", "é"]
        let items =
            letters + [
                ".", ".", "*", "+", "-", "?", "$", "[", "[^", "()", "(.)", "(a*)", "(%w+)", "%a", "%d", "%S", "%z",
                "%%",
                "%1", "%2", "%b()", "%baa", "%f[%w]", "%f[%z]", "[a-z]", "[^a]", "[]]", "[a-]", "[%a-]",
            ]
        var state: UInt64 = 1
        func random(_ bound: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % bound
        }
        func text(_ words: [String], atMost count: Int) -> String {
            (0..<random(count + 1)).map { _ in words[random(words.count)] }.joined()
        }
        for _ in 0..<3000 {
            let subject = text(letters, atMost: 8)
            let pattern = text(items, atMost: 4)
            let replacement = text(["a", "%0", "%1", "%2", "%%", "%"], atMost: 2)
            let numbers = [random(17) - 8, random(17) - 8]
            let found = differences(Array(subject.utf8), pattern, replacement, numbers)
            try #require(found == [], "\([subject, pattern, replacement]) \(numbers)")
        }
    }
}
