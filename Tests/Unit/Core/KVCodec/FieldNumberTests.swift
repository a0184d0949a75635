// Each field has the number of etcd's rpc.proto, and the reader has the bounds of protobuf's wire format.

import Testing

@testable import MoonraftKVCodec

@Suite struct FieldNumberTests {
    private func problem(_ bytes: [UInt8]) -> String? {
        bytes.withUnsafeBytes { bytes in
            do throws(DecodeError) { _ = try CompactionRequestView(bytes) } catch { return error.message }
            return nil
        }
    }

    @Test(arguments: 3...13 as ClosedRange<UInt8>)
    func aFieldOfARangeSetsNothingElse(field: UInt8) throws {
        let range = try [field << 3, 1].withUnsafeBytes { try RangeRequestView($0) }
        let flags: [Int64] = [range.serializable, range.keysOnly, range.countOnly].map { $0 ? 1 : 0 }
        let first = [range.limit, range.revision, Int64(range.sortOrder), Int64(range.sortTarget)]
        let filters = [range.minModRevision, range.maxModRevision, range.minCreateRevision, range.maxCreateRevision]
        let expected: [Int64] = (UInt8(3)...13).map { $0 == field ? 1 : 0 }
        #expect(first + flags + filters == expected)
        #expect(range.hasRevisionFilter == (field >= 10))
    }

    @Test(arguments: 4...6 as ClosedRange<UInt8>)
    func aPutIsWrittenAsItWasRead(flag: UInt8) throws {
        let message: [UInt8] = [10, 1, 7, 18, 1, 8, 24, 9, flag << 3, 1]
        try message.withUnsafeBytes { bytes in
            let put = try PutRequestView(bytes)
            #expect([put.prevKV, put.ignoreValue, put.ignoreLease] == [flag == 4, flag == 5, flag == 6])
            var writer = ByteWriter()
            put.encode(into: &writer)
            #expect(writer.bytes == message)
        }
    }

    @Test func theLastOperandOfAComparisonCounts() throws {
        try ([58, 1, 7, 32, 5, 48, 6] as [UInt8]).withUnsafeBytes { bytes in
            var compare = try CompareView(bytes)
            #expect(compare.value.isEmpty && compare.numberOfTarget == 0)
            compare.target = CompareTarget.mod
            #expect(compare.numberOfTarget == 6)
        }
        try ([32, 5, 58, 1, 7] as [UInt8]).withUnsafeBytes { bytes in
            let compare = try CompareView(bytes)
            #expect(compare.value.array == [7] && compare.operandField == 7 && compare.number == 0)
        }
    }

    @Test func unknownFieldsOfFixedWidthArePassedOverExactly() {
        for (tag, width) in [(0x79, 8), (0x7D, 4)] as [(UInt8, Int)] {
            #expect(problem([tag] + [UInt8](repeating: 0, count: width)) == nil)
            #expect(problem([tag] + [UInt8](repeating: 0, count: width - 1)) == "unexpected EOF")
        }
    }

    @Test func errorsHaveTheWordsOfGo() {
        #expect(problem([0xF8, 0xFF, 0xFF, 0xFF, 0x0F, 0]) == nil)
        #expect(problem([0x80, 0x80, 0x80, 0x80, 0x10, 0]) == "proto: illegal tag 536870912 (wire type 0)")
        #expect(problem([2]) == "proto: illegal tag 0 (wire type 2)")
        #expect(problem([10, 0]) == "proto: wrong wireType = 2 for field 1")
        #expect(problem([8] + [UInt8](repeating: 0xFF, count: 10)) == "proto: integer overflow")
    }

    @Test func groupsMayBeSixtyFourDeep() {
        func groups(_ depth: Int) -> [UInt8] {
            Array(repeating: 0x7B, count: depth) + Array(repeating: 0x7C, count: depth)
        }
        #expect(problem(groups(64)) == nil && problem(groups(65)) == "proto: message nested too deeply")
    }

    @Test func aRangeHasItsStartButNotItsEnd() {
        let keys: [[UInt8]] = [[1], [2], [2, 0], [3], [0xFF]]
        func selected(_ end: [UInt8]) -> [[UInt8]] {
            keys.filter { key in
                key.withUnsafeBytes { key in
                    [UInt8(2)].withUnsafeBytes { from in
                        end.withUnsafeBytes { KeyRange.contains(key, from: from, rangeEnd: $0) }
                    }
                }
            }
        }
        #expect(selected([]) == [[2]] && selected([3]) == [[2], [2, 0]])
        #expect(selected([0]) == Array(keys.dropFirst()) && selected([0, 0]).isEmpty && selected([2]).isEmpty)
    }
}
