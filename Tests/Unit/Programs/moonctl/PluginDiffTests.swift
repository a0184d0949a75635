// Property: `plugin diff` shows what changed in the form of `diff -u`. Method: texts as lists of lines.

import Testing

@testable import MoonraftCommandKit
@testable import moonctl

@Suite struct PluginDiffTests {
    private func hunks(_ old: String, _ new: String) -> [String] {
        LineDiff.hunks(old.split(separator: " "), new.split(separator: " "))
    }

    @Test func aChangeHasThreeLinesAroundIt() {
        #expect(
            hunks("1 2 3 4 5 6 7 8 9", "1 2 3 4 x 6 7 8 9") == [
                "@@ -2,7 +2,7 @@", " 2", " 3", " 4", "-5", "+x", " 6", " 7", " 8",
            ])
    }

    @Test func changesFarApartHaveTheirOwnParts() {
        #expect(
            hunks("a 1 2 3 4 5 6 7 b", "1 2 3 4 5 6 7") == [
                "@@ -1,4 +1,3 @@", "-a", " 1", " 2", " 3", "@@ -6,4 +5,3 @@", " 5", " 6", " 7", "-b",
            ])
    }

    @Test func newAndEmptyFiles() {
        #expect(hunks("", "a b") == ["@@ -0,0 +1,2 @@", "+a", "+b"])
        #expect(hunks("a", "a").isEmpty)
    }
}
