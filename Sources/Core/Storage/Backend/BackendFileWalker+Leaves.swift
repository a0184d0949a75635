// Checks leaf pages in place, without copying their nodes, because every start reads all of them. See
// BackendFile.swift for the format.

import MoonraftDisk

extension BackendFileWalker {
    /// The position of a node. Offsets are relative to the page.
    private struct Place {
        let key: Range<Int>
        let flags: Int
        let dataBytes: UInt64
    }

    /// Checks a leaf page, and yields its pairs unless the tree skips values. All keys must be in `from ..< below`.
    func checkLeaf(
        _ tree: Tree, page number: UInt64, from: ArraySlice<UInt8>?, below: ArraySlice<UInt8>?, _ leaf: Leaf
    ) throws(BackendFileError) {
        func fault(_ reason: String) -> BackendFileError {
            BackendFileError("page \(number) (\(tree.name))", reason)
        }
        try file.read(number, into: leafPage)
        let page = UnsafeRawBufferPointer(leafPage)
        guard Self.u64(page, 0) == number, Self.u16(page, 10) == 2 else {
            throw fault("is not the leaf page \(number)")
        }
        let lower = Self.u16(page, 12)
        let upper = Self.u16(page, 14)
        guard lower >= 18, lower % 2 == 0, lower <= upper, upper <= page.count else {
            throw fault("has its free space from \(lower) to \(upper)")
        }
        tree.leafPages += 1
        var last: Range<Int>?
        for position in 0..<(lower - 16) / 2 {
            let offset = Self.u16(page, 16 + 2 * position)
            guard let node = place(page, offset, upper) else {
                throw fault("the node at \(offset) runs over the page's end or is of no known kind")
            }
            guard node.flags & Self.namedDatabase == 0 else { throw fault("holds a bucket") }
            if let last {
                guard page[last].lexicographicallyPrecedes(page[node.key]) else { throw fault("keys do not ascend") }
            } else if let from, page[node.key].lexicographicallyPrecedes(from) {
                throw fault("a key lies outside of the page's range")
            }
            last = node.key
            tree.entries += 1
            let key = UnsafeRawBufferPointer(rebasing: page[node.key])
            let data = node.key.upperBound
            if node.flags == Self.bigData {
                let value = try longValue(tree, first: Self.u64(page, data), byteCount: node.dataBytes, fault)
                if tree.skipsValues { continue }
                try value.withUnsafeBufferPointer { value throws(BackendFileError) in
                    try leaf(key, node.flags, UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(value)[16...]))
                }
            } else if !tree.skipsValues {
                try leaf(key, node.flags, UnsafeRawBufferPointer(rebasing: page[data..<data + Int(node.dataBytes)]))
            }
        }
        if let last, let below, !page[last].lexicographicallyPrecedes(below) {
            throw fault("a key lies outside of the page's range")
        }
    }

    /// Nil when the node does not lie within the page.
    private func place(_ page: UnsafeRawBufferPointer, _ offset: Int, _ upper: Int) -> Place? {
        guard offset >= upper, offset % 2 == 0, offset + 8 <= page.count else { return nil }
        let end = offset + 8 + Self.u16(page, offset + 6)
        let flags = Self.u16(page, offset + 4)
        let bytes = UInt64(page.loadUnaligned(fromByteOffset: offset, as: UInt32.self).littleEndian)
        guard end <= page.count, flags <= Self.namedDatabase else { return nil }
        let inline = flags == Self.bigData ? 8 : bytes
        guard inline <= UInt64(page.count - end) else { return nil }
        return Place(key: (offset + 8)..<end, flags: flags, dataBytes: bytes)
    }

    /// Checks the pages of a value that is too long for a leaf page.
    ///
    /// - Returns: the 16 bytes of the page header, followed by the value unless the tree skips values.
    func longValue(
        _ tree: Tree, first: UInt64, byteCount: UInt64, _ fault: (String) -> BackendFileError
    ) throws(BackendFileError) -> [UInt8] {
        let needed = (byteCount + 15) / UInt64(file.pageBytes) + 1
        guard first <= file.lastPage, needed <= file.lastPage - first + 1 else {
            throw fault("a value of \(byteCount) bytes lies beyond the last page")
        }
        for number in first..<(first + needed) { try visit(number, from: tree.name) }
        // The file must also contain the last page of the value.
        if first + needed > file.filePages {
            throw BackendFileError("page \(first + needed - 1) (\(tree.name))", "lies beyond the end of the file")
        }
        let pages = try file.read(first, byteCount: 16 + (tree.skipsValues ? 0 : Int(byteCount)))
        guard pages.u64(0) == first, pages.u16(10) == 4, pages.u32(12) == needed else {
            throw BackendFileError("page \(first) (\(tree.name))", "does not begin a long value")
        }
        tree.overflowPages += needed
        return pages.bytes
    }

    // MARK: Bytes

    private static func u16(_ page: UnsafeRawBufferPointer, _ offset: Int) -> Int {
        Int(page.loadUnaligned(fromByteOffset: offset, as: UInt16.self).littleEndian)
    }

    private static func u64(_ page: UnsafeRawBufferPointer, _ offset: Int) -> UInt64 {
        page.loadUnaligned(fromByteOffset: offset, as: UInt64.self).littleEndian
    }
}
