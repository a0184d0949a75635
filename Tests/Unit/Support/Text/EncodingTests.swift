// Hexadecimal, Base64 and percent-encoded texts read back as the bytes that they were made from.

import Foundation
import MoonraftText
import Testing

@Suite struct EncodingTests {
    /// The first bytes of a fixed sequence without a pattern.
    private func bytes(_ count: Int) -> [UInt8] {
        (0..<count).map { UInt8(truncatingIfNeeded: ($0 &* 2_654_435_761) >> 13) }
    }

    private func decode(_ text: String) -> [UInt8]? { Base64.decode(text.utf8) }

    @Test func hexadecimal() {
        #expect(Hex.encode([0x00, 0x9F, 0xA0, 0xFF]) == "009fa0ff" && Hex.encode([]) == "")
        #expect(Hex.encode([1, 2, 3].prefix(2)) == "0102")
    }

    @Test func base64() {
        for length in 0..<60 {
            let bytes = bytes(length)
            let padded = Base64.encode(bytes)
            let plain = Base64.encode(bytes, isPadded: false)
            #expect(padded == Data(bytes).base64EncodedString())
            #expect(plain == padded.replacingOccurrences(of: "=", with: ""))
            #expect(decode(padded) == bytes && decode(plain) == bytes)
            let url = Base64URL.encode(bytes)
            #expect(url == plain.replacingOccurrences(of: "+", with: "-").replacingOccurrences(of: "/", with: "_"))
            #expect(Base64URL.decode(url) == bytes)
        }
        #expect(Base64.encode([0xFB, 0xFF]) == "+/8=" && Base64URL.encode([0xFB, 0xFF]) == "-_8")
        for bad in ["A", "A===", "AA*A", "AAAA=AA", "-_8"] { #expect(decode(bad) == nil, "\(bad)") }
        for bad in ["A", "AA=", "AA==", "+/8", "é"] { #expect(Base64URL.decode(bad) == nil, "\(bad)") }
        // The last digit has bits that belong to no byte. gRPC's readers ignore them, tokens must not have them.
        #expect(decode("AB") == [0] && Base64URL.decode("AB") == nil && Base64URL.decode("AA") == [0])
    }

    @Test func percent() {
        for text in ["", "plain", "100%", "%41", "ümlaut\r\n\u{0}", "\u{1F600}~ "] {
            let encoded = Percent.encode(text)
            #expect(encoded.allSatisfy { $0 >= 0x20 && $0 < 0x7F })
            #expect(Percent.decode(encoded) == text)
        }
        #expect(Percent.encode("a%b\n") == Array("a%25b%0A".utf8))
        #expect(Percent.decode(Array("%zz%4%+1%c3%BC".utf8)) == "%zz%4%+1ü")
        #expect(Percent.decode(Array("a+b%2B".utf8)) == "a+b+")
        #expect(Percent.decode(Array("a+b%2B".utf8), plusIsSpace: true) == "a b+")
    }
}
