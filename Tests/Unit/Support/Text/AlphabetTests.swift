// Property: each encoding knows exactly the characters of its alphabet. Method: all 256 bytes.

import Foundation
import MoonraftText
import Testing

@Suite struct AlphabetTests {
    private func decoded(_ text: [UInt8]) -> [UInt8]? { Base64.decode(text) }

    @Test func aForeignCharacterIsFoundInEveryPlace() {
        for length in [2, 3, 4, 7] {
            for place in 0..<length {
                var text = [UInt8](repeating: UInt8(ascii: "A"), count: length)
                text[place] = UInt8(ascii: "*")
                #expect(decoded(text) == nil, "\(place) of \(length)")
            }
        }
        for text in ["A", "AAAAA", "A===", "=AAA", "+-AA", "/AAA_A"] { #expect(decoded(Array(text.utf8)) == nil) }
    }

    @Test func digitsAreThoseOfTheAlphabets() {
        let common = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
        for byte in UInt8.min...UInt8.max {
            let text: [UInt8] = [65, 65, 65, byte, 65, 65, 65, 65]
            let standard = Array((common + "+/").utf8).firstIndex(of: byte).map { [0, 0, UInt8($0), 0, 0, 0] }
            let url = Array((common + "-_").utf8).firstIndex(of: byte).map { [0, 0, UInt8($0), 0, 0, 0] }
            #expect(Base64.decode(text) == standard)
            #expect(Base64URL.decode(text[...]) == url)
            #expect(Hex.value(byte) == UInt8(String(Unicode.Scalar(byte)), radix: 16))
        }
    }

    @Test func onlyPrintableCharactersStayAsTheyAre() {
        #expect(String(decoding: Percent.encode("\u{1F} ~\u{7F}é"), as: UTF8.self) == "%1F ~%7F%C3%A9")
        #expect(Percent.decode(Array("a%41".utf8)) == "aA" && Percent.decode(Array("a%4".utf8)) == "a%4")
    }

    @Test func textsAreCutByBytes() {
        #expect("abcd".cut(to: 4) == "abcd" && "abcde".cut(to: 4) == "abcd" && "äöü".cut(to: 4) == "äö")
        #expect(([0x7F] as [UInt8]).isUTF8 && Array("é".utf8).isUTF8 && !([0x80] as [UInt8]).isUTF8)
    }
}
