import Testing

@testable import RPC

/// The decoder skips a header block that it has just seen. That must never change what a block means.
@Suite struct RepeatedHeadersTests {
    private let decoder = HeaderDecoder()
    /// The newest entry of the dynamic table, and the one before it.
    private let newest: UInt8 = 0x80 | 62
    private let older: UInt8 = 0x80 | 63

    private func decode(_ block: [UInt8]) throws -> [String] {
        var fields: [String] = []
        try block.withUnsafeBytes { block in
            try decoder.decode(block) { name, value in
                fields.append(String(decoding: Array(name) + [UInt8(ascii: "=")] + value, as: UTF8.self))
            }
        }
        return fields
    }

    /// A literal that enters the dynamic table.
    private func entry(_ name: String, _ value: String) -> [UInt8] { [0x40] + hpack([(name, value)]).dropFirst() }

    private func sightings(_ blocks: [UInt8]...) -> [RepeatedHeaders.Sighting] {
        var repeated = RepeatedHeaders()
        return blocks.map { block in block.withUnsafeBytes { repeated.see($0) } }
    }

    @Test func theThirdEqualBlockInARowIsKnown() {
        let (one, other) = (hpack([("a", "1")]), hpack([("a", "2")]))
        #expect(sightings(one, one, one, one) == [.new, .repeated, .known, .known])
        #expect(sightings(one, one, other, one, one) == [.new, .repeated, .new, .new, .repeated])
    }

    @Test func aRepeatedBlockGivesTheSameFieldsEachTime() throws {
        let long = String(repeating: "v", count: 200)
        for value in ["1", "2"] {
            let block = [0x83] + hpack([("a", value), ("empty", ""), ("long", long)])
            for _ in 1...4 { #expect(try decode(block) == [":method=POST", "a=\(value)", "empty=", "long=\(long)"]) }
        }
    }

    @Test func anIndexMeansAnotherFieldAfterTheTableHasChanged() throws {
        for value in ["first", "second"] {
            _ = try decode(entry("token", value))
            for _ in 1...4 { #expect(try decode([newest]) == ["token=\(value)"]) }
        }
    }

    /// Each copy adds an entry, so none may be skipped. The entry comes after fields of all other kinds.
    @Test func aBlockThatAddsAnEntryIsAlwaysDecoded() throws {
        _ = try decode(entry("token", "old"))
        let before =
            [0x83, 0x0F, 0x0D, 1, 0x35, 0x14, 1, 0x2F] + hpack([("long", String(repeating: "\u{0}", count: 200))])
        for _ in 1...4 { _ = try decode(before + entry("token", "new")) }
        #expect(try decode([0x80 | 65, 0x80 | 66]) == ["token=new", "token=old"])
    }

    @Test func aBlockThatResizesTheTableIsAlwaysDecoded() {
        #expect(sightings([0x20, 0x83], [0x20, 0x83], [0x20, 0x83]) == [.new, .new, .new])
    }

    @Test func longBlocksAndLongFieldsAreNotKept() throws {
        let long = hpack([("a", String(repeating: "v", count: RepeatedHeaders.maxBlockBytes))])
        #expect(sightings(long, long, long) == [.new, .new, .new])
        let value = String(repeating: "v", count: RepeatedHeaders.maxFieldBytes / 2)
        _ = try decode(entry("a", value) + entry("b", "short"))
        for _ in 1...4 {
            #expect(try decode([older, older, newest]) == ["a=\(value)", "a=\(value)", "b=short"])
        }
    }

    @Test func anEmptyBlockHasNoFields() throws {
        for block in [[0x83], [0x83], [0x83], [], [], []] as [[UInt8]] {
            #expect(try decode(block).count == block.count)
        }
    }
}
