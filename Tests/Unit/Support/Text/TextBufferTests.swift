import MoonraftText
import Testing

@Suite struct TextBufferTests {
    private func text(_ write: (TextBuffer) -> Void) -> [UInt8] {
        let out = TextBuffer()
        write(out)
        return out.copy
    }

    private func json(_ bytes: [UInt8]) -> [UInt8] { text { out in bytes.withUnsafeBufferPointer(out.add(json:)) } }

    @Test func everyByteIsEscapedInTheSameWayAtEveryPlace() {
        for byte in UInt8.min...UInt8.max {
            let alone = json([byte]).dropFirst().dropLast()
            #expect((alone.count > 1) == (byte < 0x20 || [0x22, 0x5C, 0x7F].contains(byte)))
            for place in 0..<18 {
                let before = [UInt8](repeating: 0x61, count: place)
                let after = [UInt8](repeating: 0xC3, count: 17 - place)
                var expected: [UInt8] = [0x22]
                for part in [before, Array(alone), after, [0x22]] { expected += part }
                #expect(json(before + [byte] + after) == expected, "byte \(byte) at \(place)")
            }
        }
    }

    @Test func numbersOfEveryLength() {
        var numbers = Array<Int64>(0...1100) + [.max, .min]
        for power in sequence(first: Int64(10), next: { $0 < .max / 10 ? $0 * 10 : nil }) {
            numbers += [power - 1, power, -power]
        }
        for number in numbers { #expect(text { $0.add(decimal: number) } == Array(String(number).utf8)) }
    }

    @Test func linesEndWithLineFeedsOrAsOnWindows() {
        #expect("a\r\n\nb\nc\rd".lines == ["a", "", "b", "c\rd"])
    }
}
