import MoonraftText
import Testing

@Suite struct TextFileTests {
    @Test func onlyTheFirstMarkIsDropped() throws {
        #expect(try TextFile.text(Array("\u{FEFF}a\r\n\u{FEFF}ü".utf8)) == "a\r\n\u{FEFF}ü")
        #expect(try TextFile.text([]) == "")
    }

    @Test func anotherEncodingIsRejectedWithItsLine() {
        #expect(throws: TextFile.Problem.notUTF8(line: 3)) { try TextFile.text([0x61, 0x0A, 0x0A, 0xFC, 0x0A]) }
        #expect(throws: TextFile.Problem.notUTF8(line: 1)) { try TextFile.text([0x61, 0, 0x0A, 0]) }
    }

    @Test func anEndlessFileIsNotReadWhole() {
        #expect(throws: TextFile.Problem.tooLarge(maxBytes: 10)) { try TextFile.read("/dev/zero", maxBytes: 10) }
    }

    @Test func aKeyOfSeveralLinesMayEndWithALineBreak() {
        #expect(SavedSecret.doubt(about: Array("one\ntwo\n".utf8)) == nil)
        #expect(SavedSecret.doubt(about: Array("two words".utf8)) == nil)
        #expect(SavedSecret.doubt(about: Array("token\n".utf8)) != nil)
    }
}
