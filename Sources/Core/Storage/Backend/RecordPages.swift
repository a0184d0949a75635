// Finds the pages of records without touching a page that is not in memory. LMDB has no call for that, so this code follows its
// tree. BackendFile.swift describes the format.
//
// LMDB reads through a memory map, and a thread that touches a missing page waits for the disk. The system's readahead
// is off. Instead, a reader follows the tree to the pages of the records that it is about to need, asks `mincore` which
// are missing, and has the system load them together. It does so only while the file is cold: while it exceeds half of
// `limits.memory`, and for 30 s after a page was missing.
//
// Meanwhile a range moves to the range thread, a write waits before it is proposed, and the event loop of a watcher
// does other work. Some reads still block their thread on a missing page: the reads of plugins and locks, those of a
// write beyond its first 256 keys, and the value comparisons of a transaction on the members that did not receive it
// from the client.

import CMoonraftLMDB
import MoonraftKVCodec

/// Pages that one reader has just found in memory. Asking the system costs more than reading a record, and most checks
/// repeat: all records share the upper branches, and a write and its watchers need the same previous value.
final class ResidentPages {
    private static let capacity = 4_096
    /// The system is asked about this many neighbours at once, which costs little more than one page.
    private static let groupPages = UInt16.bitWidth

    /// Each group has one place, which it takes from any other. Bit n of `pages` stands for its page n.
    private var groups = [(number: Int, pages: UInt16)](repeating: (0, 0), count: capacity)
    /// Leaves whose long values were all in memory, with the number of pages of these. The steps of a scan walk overlapping
    /// parts of the tree.
    private var leaves = [(number: Int, valuePages: Int)](repeating: (0, 0), count: capacity)
    /// Records whose pages were all in memory. Following the tree to one costs as much as reading it.
    private var records = [RevisionKey?](repeating: nil, count: capacity)
    private var period = 0

    /// Forgets all pages once in each ``PageCache/period``. If the system drops a page sooner, the reader waits for one page fault.
    func forget(before period: Int) {
        guard exchange(&self.period, with: period) != period else { return }
        groups.withUnsafeMutableBufferPointer { $0.update(repeating: (0, 0)) }
        records.withUnsafeMutableBufferPointer { $0.update(repeating: nil) }
        leaves.withUnsafeMutableBufferPointer { $0.update(repeating: (0, 0)) }
    }

    /// Whether a page is in memory. Asks the system unless it was there lately.
    ///
    /// - Parameter map: the address of the file, which has `pageCount` pages.
    @inline(__always) func contains(_ page: Int, map: Int, pageCount: Int) -> Bool {
        let number = page / Self.groupPages
        let bit: UInt16 = 1 &<< (page % Self.groupPages)
        let known = groups[number % Self.capacity]
        if known.number == number, known.pages & bit != 0 { return true }
        let first = number * Self.groupPages
        let pages = PageCache.heldPages(
            at: map &+ first &* PageCache.pageBytes, count: min(Self.groupPages, pageCount - first))
        groups[number % Self.capacity] = (number, pages)
        return pages & bit != 0
    }

    func contains(_ record: RevisionKey) -> Bool { records[Self.place(of: record)] == record }
    func insert(_ record: RevisionKey) { records[Self.place(of: record)] = record }

    /// The prime spreads the records of neighbouring transactions.
    private static func place(of record: RevisionKey) -> Int {
        Int(truncatingIfNeeded: record.main &+ 1_237 &* record.sub) & (capacity - 1)
    }

    func valuePages(ofLeaf number: Int) -> Int? {
        guard number > 0 else { return nil }
        let leaf = leaves[number % Self.capacity]
        return leaf.number == number ? leaf.valuePages : nil
    }

    func insert(leaf number: Int, valuePages: Int) { leaves[number % Self.capacity] = (number, valuePages) }
}

/// The tree of bucket `key` in one read transaction. Its results are only advice, so it gives up at a damaged page.
struct RecordPages {
    private static let headerBytes = 16
    private static let nodeHeaderBytes = 8
    private static let maxDepth = 8
    /// The handle of LMDB's database of names.
    private static let mainDatabase: MDB_dbi = 1

    private let map: Int
    private let pageCount: Int
    private let root: Int
    private let depth: Int
    /// The pages that were needed and are not in memory. The pages below these are not known yet.
    private(set) var missing: [PageCache.Extent] = []
    /// The pages that a walk has passed.
    private(set) var walkedPages = 0
    private let resident: ResidentPages

    /// Nil for an empty bucket, and for a file whose pages are not those of this system.
    init?(_ environment: BackendEnvironment, _ transaction: OpaquePointer, resident: ResidentPages = ResidentPages()) {
        self.resident = resident
        var value = MDB_val()
        let code = Array(BackendBucket.key.name.utf8).withUnsafeBytes { name in
            var key = MDB_val(name)
            return mdb_get(transaction, Self.mainDatabase, &key, &value)
        }
        guard code == 0, value.mv_size == BackendFile.Database.byteCount,
            environment.alignedPageBytes == PageCache.pageBytes,
            let page = UnsafeRawPointer(bitPattern: Int(bitPattern: value.mv_data) & ~(PageCache.pageBytes - 1)),
            let usedBytes = try? environment.usedBytes()
        else { return nil }
        pageCount = Int(usedBytes) / PageCache.pageBytes
        // Each page begins with its number.
        map = Int(bitPattern: page) &- page.load(as: Int.self) &* PageCache.pageBytes
        depth = Int(value.bytes.loadUnaligned(fromByteOffset: 6, as: UInt16.self))
        root = value.bytes.loadUnaligned(fromByteOffset: 40, as: Int.self)
        guard (1...Self.maxDepth).contains(depth) else { return nil }
    }

    /// Looks for the pages of one record.
    mutating func find(_ record: RevisionKey) {
        if resident.contains(record) { return }
        record.withBytes { find(key: $0) }
        if missing.isEmpty { resident.insert(record) }
    }

    private mutating func find(key: UnsafeRawBufferPointer) {
        var number = root
        for level in 1...depth {
            guard let page = page(number), let node = page.node(page.position(of: key)) else {
                return
            }
            if level == depth { findValue(of: node) } else { number = node.child }
        }
    }

    /// Looks for the pages of the records from `key` on.
    ///
    /// - Returns: the key at which it has stopped after `maxPages`; nil at the end of the bucket.
    mutating func walk(from key: UnsafeRawBufferPointer, maxPages: Int) -> RevisionKey? {
        walk(root, level: 1, from: key, maxPages: maxPages)
    }

    private mutating func walk(_ number: Int, level: Int, from key: UnsafeRawBufferPointer?, maxPages: Int)
        -> RevisionKey?
    {
        walkedPages += 1
        if level == depth, key == nil, let pages = resident.valuePages(ofLeaf: number), walkedPages + pages < maxPages {
            walkedPages += pages
            return nil
        }
        let pagesBefore = walkedPages
        guard let page = page(number) else {
            // The pages below a missing branch are not known, so the walk ends soon.
            if level < depth { walkedPages += maxPages }
            return nil
        }
        let first = key.map { page.position(of: $0) } ?? 0
        for position in first..<max(first, page.count) {
            guard let node = page.node(position) else { break }
            if walkedPages >= maxPages, position > first { return RevisionKey(node.key) }
            if level == depth {
                findValue(of: node)
            } else if let end = walk(
                node.child, level: level + 1, from: position == first ? key : nil, maxPages: maxPages)
            {
                return end
            }
        }
        if level == depth, first == 0, missing.isEmpty {
            resident.insert(leaf: number, valuePages: walkedPages - pagesBefore)
        }
        return nil
    }

    private mutating func findValue(of node: Page.Node) {
        guard let pages = node.overflowPages else { return }
        walkedPages += pages.count
        _ = isInMemory(pages.first, count: pages.count)
    }

    private mutating func page(_ number: Int) -> Page? {
        guard isInMemory(number, count: 1) else { return nil }
        let start = UnsafeRawPointer(bitPattern: map &+ number &* PageCache.pageBytes)
        return Page(bytes: UnsafeRawBufferPointer(start: start, count: PageCache.pageBytes))
    }

    private mutating func isInMemory(_ first: Int, count: Int) -> Bool {
        guard first >= 2, first < pageCount, count <= pageCount - first else { return false }
        let start = map &+ first &* PageCache.pageBytes
        let extent = start..<start + count * PageCache.pageBytes
        if missing.last?.contains(start) == true { return false }
        if (first..<first + count).allSatisfy({ resident.contains($0, map: map, pageCount: pageCount) }) { return true }
        if let last = missing.last, last.upperBound == start {
            missing[missing.count - 1] = last.lowerBound..<extent.upperBound
        } else {
            missing.append(extent)
        }
        return false
    }

    /// The position in the file of an address in the map.
    func offset(of address: Int) -> Int { address - map }

    /// A branch or leaf page.
    private struct Page {
        struct Node {
            /// From the header to the end of the page.
            let bytes: UnsafeRawBufferPointer
            let key: UnsafeRawBufferPointer

            var child: Int { bytes.loadUnaligned(as: Int.self) & (1 << 48 - 1) }

            var overflowPages: (first: Int, count: Int)? {
                let data = nodeHeaderBytes + key.count
                guard bytes.loadUnaligned(fromByteOffset: 4, as: UInt16.self) == BackendFileWalker.bigData,
                    data + 8 <= bytes.count
                else { return nil }
                let length = Int(bytes.loadUnaligned(as: UInt32.self))
                return (
                    bytes.loadUnaligned(fromByteOffset: data, as: Int.self),
                    (headerBytes + length - 1) / PageCache.pageBytes + 1
                )
            }
        }

        let bytes: UnsafeRawBufferPointer

        var count: Int { (min(number(at: 12), bytes.count) - headerBytes) / 2 }

        private func number(at offset: Int) -> Int { Int(bytes.loadUnaligned(fromByteOffset: offset, as: UInt16.self)) }

        func node(_ position: Int) -> Node? {
            guard position < count else { return nil }
            let offset = number(at: headerBytes + 2 * position)
            let key = offset + nodeHeaderBytes
            guard key <= bytes.count, key + number(at: offset + 6) <= bytes.count else { return nil }
            return Node(
                bytes: UnsafeRawBufferPointer(rebasing: bytes[offset...]),
                key: UnsafeRawBufferPointer(rebasing: bytes[key..<key + number(at: offset + 6)]))
        }

        /// The last node whose key is at most `key`, or else the first. The first key of a branch stands for any.
        func position(of key: UnsafeRawBufferPointer) -> Int {
            var low = 0
            var high = count
            while high - low > 1 {
                let middle = (low + high) / 2
                if let node = node(middle), KeyRange.compare(node.key, key) <= 0 { low = middle } else { high = middle }
            }
            return low
        }
    }
}
