// Walks all trees of a data file. See BackendFile.swift for the format.

import MoonraftDisk

/// One walk. It remembers the visited pages, because each page may be used only once.
final class BackendFileWalker {
    typealias Leaf = (
        _ key: UnsafeRawBufferPointer, _ flags: Int, _ value: UnsafeRawBufferPointer
    ) throws(BackendFileError) -> Void

    /// LMDB's own limit on the depth of a tree.
    private static let maxDepth = 32
    static let bigData = 1
    static let namedDatabase = 2
    /// Flag of the free list: keys are machine words.
    private static let integerKeys = 8

    let file: BackendFile
    private var visited: [UInt64]
    /// The current leaf page.
    let leafPage: UnsafeMutableRawBufferPointer

    /// Whether the walk continues in the bucket of records.
    private let includesRecords: () -> Bool
    /// The walk skips the pages of records below this key.
    var firstRecord: [UInt8] = []
    /// The buckets to walk.
    var buckets = BackendBucket.allCases

    init(_ file: BackendFile, includesRecords: @escaping () -> Bool = { true }) {
        self.file = file
        self.includesRecords = includesRecords
        visited = [UInt64](repeating: 0, count: Int(file.lastPage / 64) + 1)
        leafPage = .allocate(byteCount: file.pageBytes, alignment: 8)
    }

    deinit { leafPage.deallocate() }

    // MARK: The two databases in every file

    /// Walks the free list. Each entry maps a transaction number to the pages that the transaction freed: first
    /// their count, then their numbers in descending order.
    func walkFree() throws(BackendFileError) {
        let tree = Tree(file.free, name: "free list", hasIntegerKeys: true)
        guard file.free.flags & ~Self.integerKeys == 0 else {
            throw BackendFileError("free list", "has flags \(file.free.flags)")
        }
        try walk(tree) { [self] key, flags, value throws(BackendFileError) in
            guard flags & Self.namedDatabase == 0, key.count == 8, value.count >= 8 else {
                throw BackendFileError("free list", "holds an entry of another kind")
            }
            let count = value.loadUnaligned(as: UInt64.self)
            guard count <= UInt64(value.count / 8 - 1) else {
                throw BackendFileError("free list", "an entry is shorter than its count")
            }
            var previous = UInt64.max
            for position in 0..<Int(count) {
                let page = value.loadUnaligned(fromByteOffset: 8 + 8 * position, as: UInt64.self)
                guard page < previous else {
                    throw BackendFileError("free list", "page numbers do not descend")
                }
                previous = page
                try visit(page, from: "free list")
            }
        }
    }

    /// Checks that all pages missing at the end of the file are free. Call it after `walkFree`.
    func checkEnd() throws(BackendFileError) {
        var page = file.filePages
        while page <= file.lastPage {
            guard isVisited(page) else {
                throw BackendFileError(
                    "file",
                    "is cut short: it holds \(file.filePages) pages, but page \(page) is in use")
            }
            page += 1
        }
    }

    /// Walks the database of names. Each of its entries is a bucket.
    func walkMain(
        skippingValues: Bool = false,
        _ body: (
            _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ stored: UnsafeRawBufferPointer
        ) throws(BackendFileError) -> Void
    ) throws(BackendFileError) {
        guard file.main.flags == 0 else {
            throw BackendFileError("bucket list", "has flags \(file.main.flags)")
        }
        try walk(Tree(file.main, name: "bucket list")) { [self] name, flags, value throws(BackendFileError) in
            let name = Array(name)
            let label = "bucket " + String(decoding: name, as: UTF8.self)
            guard flags == Self.namedDatabase, value.count == BackendFile.Database.byteCount else {
                throw BackendFileError("bucket list", "contains an entry that is not a bucket")
            }
            guard let bucket = BackendBucket.allCases.first(where: { $0.name.utf8.elementsEqual(name) }) else {
                throw BackendFileError(label, "is not known to this version")
            }
            guard buckets.contains(bucket) else { return }
            let database = BackendFile.Database(PageBytes(bytes: [UInt8](value)), at: 0)
            guard database.flags == 0 else {
                throw BackendFileError(label, "has flags \(database.flags)")
            }
            let tree = Tree(database, name: label, skipsValues: skippingValues)
            tree.holdsRecords = bucket == .key
            try walk(tree) { key, flags, value throws(BackendFileError) in
                guard flags & Self.namedDatabase == 0 else {
                    throw BackendFileError(label, "holds a bucket")
                }
                try body(bucket, key, value)
            }
        }
    }

    // MARK: One tree

    /// A tree, and what the walk has counted in it so far.
    final class Tree {
        let claimed: BackendFile.Database
        let name: String
        let hasIntegerKeys: Bool
        /// Whether only the positions of the nodes on leaf pages are checked, not their values.
        let skipsValues: Bool
        var holdsRecords = false
        /// Whether the walk has left the tree before its end.
        var isLeft = false
        var branchPages: UInt64 = 0
        var leafPages: UInt64 = 0
        var overflowPages: UInt64 = 0
        var entries: UInt64 = 0
        var lastKey: ArraySlice<UInt8>?

        init(
            _ claimed: BackendFile.Database, name: String, hasIntegerKeys: Bool = false,
            skipsValues: Bool = false
        ) {
            self.claimed = claimed
            self.name = name
            self.hasIntegerKeys = hasIntegerKeys
            self.skipsValues = skipsValues
        }

        func isAscending(_ first: ArraySlice<UInt8>, _ second: ArraySlice<UInt8>) -> Bool {
            // Machine words are compared from the most significant byte, which is the last one.
            hasIntegerKeys
                ? first.reversed().lexicographicallyPrecedes(second.reversed())
                : first.lexicographicallyPrecedes(second)
        }
    }

    private func walk(_ tree: Tree, _ leaf: Leaf) throws(BackendFileError) {
        let claimed = tree.claimed
        if claimed.root == BackendFile.Database.noPage {
            guard claimed.depth == 0 else {
                throw BackendFileError(tree.name, "has depth \(claimed.depth) and no pages")
            }
        } else {
            guard (1...Self.maxDepth).contains(claimed.depth) else {
                throw BackendFileError(tree.name, "has depth \(claimed.depth)")
            }
            try walk(tree, page: claimed.root, level: 1, from: nil, below: nil, leaf)
        }
        if tree.isLeft || (tree.holdsRecords && !firstRecord.isEmpty) { return }
        let pairs: [(String, UInt64, UInt64)] = [
            ("branch pages", claimed.branchPages, tree.branchPages),
            ("leaf pages", claimed.leafPages, tree.leafPages),
            ("entries", claimed.entries, tree.entries),
            ("overflow pages", claimed.overflowPages, tree.overflowPages),
        ]
        for (what, expected, found) in pairs where expected != found {
            throw BackendFileError(tree.name, "should hold \(expected) \(what), holds \(found)")
        }
    }

    /// Walks the tree below one page. All keys must be in `from ..< below`.
    private func walk(
        _ tree: Tree, page number: UInt64, level: Int, from: ArraySlice<UInt8>?,
        below: ArraySlice<UInt8>?, _ leaf: Leaf
    ) throws(BackendFileError) {
        if tree.holdsRecords && !tree.isLeft { tree.isLeft = !includesRecords() }
        if tree.isLeft { return }
        try visit(number, from: tree.name)
        let isLeaf = level == tree.claimed.depth
        if isLeaf && (tree.skipsValues || tree.holdsRecords) {
            return try checkLeaf(tree, page: number, from: from, below: below, leaf)
        }
        let place = "page \(number) (\(tree.name))"
        let page = try file.read(number)
        guard page.u64(0) == number, page.u16(10) == (isLeaf ? 2 : 1) else {
            throw BackendFileError(place, "is not the \(isLeaf ? "leaf" : "branch") page \(number)")
        }
        let lower = page.u16(12)
        let upper = page.u16(14)
        guard lower >= 18, lower % 2 == 0, lower <= upper, upper <= file.pageBytes else {
            throw BackendFileError(place, "has its free space from \(lower) to \(upper)")
        }
        if isLeaf { tree.leafPages += 1 } else { tree.branchPages += 1 }
        var nodes: [Node] = []
        for position in 0..<(lower - 16) / 2 {
            let node = try self.node(
                page, at: page.u16(16 + 2 * position), upper: upper, isLeaf: isLeaf, place)
            // The first key of a branch page is not checked: it stands for "no lower bound".
            if position > 0 || isLeaf {
                let isBelow = below.map { tree.isAscending(node.key, $0) } ?? true
                let isAbove = from.map { !tree.isAscending(node.key, $0) } ?? true
                guard isBelow, isAbove else {
                    throw BackendFileError(place, "a key lies outside of the page's range")
                }
            }
            if position > (isLeaf ? 0 : 1), let last = nodes.last, !tree.isAscending(last.key, node.key) {
                throw BackendFileError(place, "keys do not ascend")
            }
            nodes.append(node)
        }
        guard isLeaf else {
            for (position, node) in nodes.enumerated() {
                let end = position + 1 < nodes.count ? nodes[position + 1].key : below
                if tree.holdsRecords, let end, !firstRecord.lexicographicallyPrecedes(end) { continue }
                try walk(
                    tree, page: node.word, level: level + 1, from: position == 0 ? from : node.key, below: end, leaf)
            }
            return
        }
        for node in nodes {
            if let last = tree.lastKey, !tree.isAscending(last, node.key) {
                throw BackendFileError(place, "keys do not ascend from page to page")
            }
            tree.lastKey = node.key
            tree.entries += 1
            try give(node, page, tree, place, leaf)
        }
    }

    private struct Node {
        let key: ArraySlice<UInt8>
        let flags: Int
        /// The child page of a branch node, or the data size of a leaf node.
        let word: UInt64
        let dataOffset: Int
    }

    private func node(
        _ page: PageBytes, at offset: Int, upper: Int, isLeaf: Bool, _ place: String
    ) throws(BackendFileError) -> Node {
        guard offset >= upper, offset % 2 == 0, offset + 8 <= file.pageBytes else {
            throw BackendFileError(place, "a node lies at \(offset)")
        }
        let keySize = page.u16(offset + 6)
        let dataOffset = offset + 8 + keySize
        guard dataOffset <= file.pageBytes else {
            throw BackendFileError(place, "the key at \(offset) runs over the page's end")
        }
        let flags = page.u16(offset + 4)
        var word = page.u32(offset)
        if !isLeaf {
            word |= UInt64(flags) << 32
        } else {
            guard flags == 0 || flags == Self.bigData || flags == Self.namedDatabase else {
                throw BackendFileError(place, "the node at \(offset) has flags \(flags)")
            }
            let inline = flags == Self.bigData ? 8 : word
            guard inline <= UInt64(file.pageBytes - dataOffset) else {
                throw BackendFileError(place, "the value at \(offset) runs over the page's end")
            }
        }
        return Node(
            key: page.bytes[(offset + 8)..<dataOffset], flags: flags, word: word,
            dataOffset: dataOffset)
    }

    private func give(
        _ node: Node, _ page: PageBytes, _ tree: Tree, _ place: String, _ leaf: Leaf
    ) throws(BackendFileError) {
        try Self.with(node.key) { key throws(BackendFileError) in
            guard node.flags == Self.bigData else {
                let end = node.dataOffset + Int(node.word)
                return try Self.with(page.bytes[node.dataOffset..<end]) { value throws(BackendFileError) in
                    try leaf(key, node.flags, value)
                }
            }
            let value = try longValue(tree, first: page.u64(node.dataOffset), byteCount: node.word) {
                BackendFileError(place, $0)
            }
            try value.withUnsafeBufferPointer { value throws(BackendFileError) in
                try leaf(key, node.flags, UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(value)[16...]))
            }
        }
    }

    private static func with(
        _ bytes: ArraySlice<UInt8>,
        _ body: (UnsafeRawBufferPointer) throws(BackendFileError) -> Void
    ) throws(BackendFileError) {
        try bytes.withUnsafeBufferPointer { buffer throws(BackendFileError) in
            try body(UnsafeRawBufferPointer(buffer))
        }
    }

    private func isVisited(_ page: UInt64) -> Bool { visited[Int(page / 64)] & 1 << (page % 64) != 0 }

    /// Marks a page as used. Throws when the page does not exist or is already in use.
    func visit(_ page: UInt64, from place: String) throws(BackendFileError) {
        guard page >= 2, page <= file.lastPage else {
            throw BackendFileError(place, "names page \(page), which does not exist")
        }
        guard !isVisited(page) else {
            throw BackendFileError("page \(page)", "is used twice; the second time in \(place)")
        }
        visited[Int(page / 64)] |= 1 << (page % 64)
    }
}

// Checks leaf pages in place, without copying their nodes, because every start reads all of them. See
// BackendFile.swift for the format.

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
