// Reads a bbolt file from its first pair to its last. The file is untrusted input.
//
// Memory: one page for each level of a tree, and the largest value. Time: each page is read at most once, because keys
// must ascend and the pages that were visited are counted. The time is therefore bounded by the file's length, even for
// a crafted file.

import MoonraftDisk

/// A bbolt file that may be damaged. Used by one thread.
package final class BoltFile {
    /// etcd has ten buckets.
    private static let maxBuckets = 256
    /// A tree of this depth with two branches at each level has more pages than a file can hold.
    private static let maxDepth = 40
    /// A branch page that does not fit into one page has at most four long keys.
    private static let maxBranchBytes = 8 * BoltFormat.maxKeyBytes

    package let pageBytes: Int
    /// The pages that the file claims to have. All of them exist.
    package let pageCount: UInt64
    private let root: UInt64
    private let window: FileWindow
    /// Pages that may still be visited.
    private var unvisited: UInt64

    /// Whether the bytes of the first page begin like a bbolt file.
    package static func isBolt(_ firstBytes: [UInt8]) -> Bool {
        let offset = BoltFormat.headerBytes
        return firstBytes.count >= offset + 4
            && firstBytes.withUnsafeBytes { $0.number(offset, as: UInt32.self) } == BoltFormat.magic
    }

    /// Reads the meta pages.
    package init(_ source: any ByteSource) throws(BackendFileError) {
        window = FileWindow(source)
        let first = Meta(window, at: 0)
        // If the first meta page is damaged, the page size is unknown. The second one is then the first that is valid.
        let sizes = first.map { [$0.pageBytes] } ?? BoltFormat.pageSizes
        let second = sizes.lazy.compactMap { [window] in Meta(window, at: $0) }.first
        let found = [first, second].compactMap { $0 }.max { $0.transaction < $1.transaction }
        guard let found else {
            throw BackendFileError("file", "has no valid meta page of bbolt, etcd's database")
        }
        pageBytes = found.pageBytes
        pageCount = found.pageCount
        root = found.root
        unvisited = 0
        let (end, overflow) = pageCount.multipliedReportingOverflow(by: UInt64(pageBytes))
        guard !overflow, end <= source.byteCount else {
            throw BackendFileError(
                "file",
                "is cut short: it should have \(pageCount) pages of \(pageBytes) bytes, but ends after "
                    + "\(source.byteCount) bytes")
        }
    }

    private struct Meta {
        let pageBytes: Int
        let root, pageCount, transaction: UInt64

        /// Nil if there is no valid meta page at this position.
        init?(_ window: FileWindow, at position: Int) {
            let offset = UInt64(position + BoltFormat.headerBytes)
            guard let meta = try? window.bytes(at: offset, count: BoltFormat.metaBytes, ""),
                meta.number(0) == BoltFormat.magic, meta.number(4) == BoltFormat.version,
                meta.number(56) == BoltFormat.checksum(UnsafeRawBufferPointer(rebasing: meta[..<56]))
            else { return nil }
            pageBytes = Int(meta.number(8, as: UInt32.self))
            guard BoltFormat.pageSizes.contains(pageBytes), position == 0 || position == pageBytes else { return nil }
            root = meta.number(16)
            pageCount = meta.number(40)
            transaction = meta.number(48)
        }
    }

    // MARK: Walk

    /// Visits the buckets in the order of their names, each with its pairs in key order.
    ///
    /// - Parameters:
    ///   - isWanted: buckets for which it returns false are skipped.
    ///   - begin: called before the first pair of a bucket, also for an empty one.
    ///   - pair: the bytes are valid during the call.
    /// - Throws: the first error. Do not use the pairs that were visited before it.
    package func walk(
        _ isWanted: (_ bucket: [UInt8]) -> Bool = { _ in true },
        begin: (_ bucket: [UInt8]) throws(BackendFileError) -> Void,
        pair: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(BackendFileError) -> Void
    ) throws(BackendFileError) {
        for bucket in try buckets() where isWanted(bucket.name) {
            let name = "bucket \(String(decoding: bucket.name.prefix(64), as: UTF8.self))"
            try begin(bucket.name)
            try walk(bucket.tree, name) { element throws(BackendFileError) in
                guard !element.isBucket else { throw BackendFileError(name, "contains a bucket") }
                try pair(element.key, element.value)
            }
        }
    }

    /// The last key of a bucket; nil if there is no such bucket or if it is empty.
    package func lastKey(in name: String) throws(BackendFileError) -> [UInt8]? {
        guard let bucket = try buckets().first(where: { $0.name.elementsEqual(name.utf8) }) else { return nil }
        var tree = bucket.tree
        for _ in 0...Self.maxDepth where tree.root != 0 {
            guard tree.root < pageCount else { break }
            let page = try window.bytes(at: tree.root * UInt64(pageBytes), count: pageBytes, name)
            let count = Int(page.number(10, as: UInt16.self))
            let last = BoltFormat.headerBytes + (count - 1) * BoltFormat.elementBytes
            guard page.number(8) == BoltFormat.branch, count > 0, last + BoltFormat.elementBytes <= pageBytes else {
                break
            }
            tree.root = page.number(last + 8)
        }
        var found: [UInt8]?
        unvisited = pageCount
        try walk(tree, "bucket \(name)") { element throws(BackendFileError) in found = [UInt8](element.key) }
        return found
    }

    private func buckets() throws(BackendFileError) -> [(name: [UInt8], tree: Tree)] {
        unvisited = pageCount
        var buckets: [(name: [UInt8], tree: Tree)] = []
        try walk(Tree(root: root), "the list of buckets") { element throws(BackendFileError) in
            guard element.isBucket, element.value.count >= BoltFormat.bucketBytes, buckets.count < Self.maxBuckets
            else { throw BackendFileError("the list of buckets", "is not one of etcd") }
            let inline = element.offset + UInt64(element.key.count + BoltFormat.bucketBytes)
            buckets.append(
                (
                    [UInt8](element.key),
                    Tree(
                        root: element.value.number(0),
                        inline: (inline, element.value.count - BoltFormat.bucketBytes))
                ))
        }
        return buckets
    }

    /// A tree, or the place of its only page if it has no root.
    private struct Tree {
        var root: UInt64
        var inline: (offset: UInt64, size: Int) = (0, 0)
    }

    private struct Element {
        let isBucket: Bool
        /// Where the key begins in the file.
        let offset: UInt64
        let key, value: UnsafeRawBufferPointer
    }

    /// The fixed part of a leaf element.
    private struct Head {
        let flags, position, keyBytes, valueBytes: UInt32

        init(_ list: UnsafeRawBufferPointer, _ index: Int) {
            let offset = index * BoltFormat.elementBytes
            flags = list.number(offset)
            position = list.number(offset + 4)
            keyBytes = list.number(offset + 8)
            valueBytes = list.number(offset + 12)
        }
    }

    private typealias Visitor = (Element) throws(BackendFileError) -> Void

    private func walk(_ tree: Tree, _ name: String, _ body: Visitor) throws(BackendFileError) {
        var last: [UInt8] = []
        if tree.root != 0 { return try walkPage(tree.root, depth: 0, name, &last, body) }
        let header = try window.bytes(at: tree.inline.offset, count: BoltFormat.headerBytes, name)
        guard tree.inline.size >= BoltFormat.headerBytes, header.number(8) == BoltFormat.leaf else {
            throw BackendFileError(name, "has neither a page nor a leaf in place of one")
        }
        try walkLeaf(
            at: tree.inline.offset, size: tree.inline.size, count: Int(header.number(10, as: UInt16.self)), name,
            &last, body)
    }

    private func walkPage(
        _ page: UInt64, depth: Int, _ name: String, _ last: inout [UInt8], _ body: Visitor
    ) throws(BackendFileError) {
        let place = "\(name), page \(page)"
        guard page >= 2, page < pageCount else {
            throw BackendFileError(place, "does not exist; the file has \(pageCount) pages")
        }
        let start = page * UInt64(pageBytes)
        let header = try window.bytes(at: start, count: pageBytes, place)
        let overflow = UInt64(header.number(12, as: UInt32.self))
        let kind = header.number(8, as: UInt16.self)
        let count = Int(header.number(10, as: UInt16.self))
        guard header.number(0) == page else { throw BackendFileError(place, "has the number of another page") }
        guard overflow < pageCount - page else { throw BackendFileError(place, "is longer than the file") }
        guard overflow < unvisited else {
            throw BackendFileError(place, "belongs to several places: the trees have more pages than the file")
        }
        unvisited -= overflow + 1
        let size = Int(overflow + 1) * pageBytes
        switch kind {
        case BoltFormat.leaf:
            guard count > 0 || depth == 0 else { throw BackendFileError(place, "is empty") }
            try walkLeaf(at: start, size: size, count: count, place, &last, body)
        case BoltFormat.branch:
            guard depth < Self.maxDepth else { throw BackendFileError(place, "lies too deep in its tree") }
            guard count > 0, size <= pageBytes + Self.maxBranchBytes,
                size >= BoltFormat.headerBytes + count * BoltFormat.elementBytes
            else { throw BackendFileError(place, "has \(count) branches in \(size) bytes") }
            let elements = try window.bytes(at: start, count: size, place)
            let children = (0..<count).map { index in
                elements.number(BoltFormat.headerBytes + index * BoltFormat.elementBytes + 8, as: UInt64.self)
            }
            for child in children { try walkPage(child, depth: depth + 1, name, &last, body) }
        default: throw BackendFileError(place, "is neither branch nor leaf: its flags are \(kind)")
        }
    }

    /// - Parameter last: the last key of the bucket so far.
    private func walkLeaf(
        at start: UInt64, size: Int, count: Int, _ place: String, _ last: inout [UInt8], _ body: Visitor
    ) throws(BackendFileError) {
        // Keys and values are stored in the order of the elements, without gaps or overlaps.
        var free = BoltFormat.headerBytes + count * BoltFormat.elementBytes
        guard free <= size else { throw BackendFileError(place, "has \(count) elements in \(size) bytes") }
        let list = try window.bytes(
            at: start + UInt64(BoltFormat.headerBytes), count: free - BoltFormat.headerBytes, place)
        // A copy, because the window moves on when a long value is read.
        let heads = (0..<count).map { Head(list, $0) }
        for (index, head) in heads.enumerated() {
            let first = BoltFormat.headerBytes + index * BoltFormat.elementBytes + Int(head.position)
            let keyBytes = Int(head.keyBytes)
            let valueBytes = Int(head.valueBytes)
            guard head.flags <= 1, first >= free, keyBytes > 0, keyBytes <= BoltFormat.maxKeyBytes,
                valueBytes <= BoltFormat.maxValueBytes, first + keyBytes + valueBytes <= size
            else { throw BackendFileError(place, "element \(index) does not lie within its page") }
            free = first + keyBytes + valueBytes
            let offset = start + UInt64(first)
            let both = try window.bytes(at: offset, count: keyBytes + valueBytes, place)
            let key = UnsafeRawBufferPointer(rebasing: both[..<keyBytes])
            guard last.isEmpty || last.lexicographicallyPrecedes(key) else {
                throw BackendFileError(place, "the key of element \(index) is not greater than the one before it")
            }
            last.removeAll(keepingCapacity: true)
            last.append(contentsOf: key)
            try body(
                Element(
                    isBucket: head.flags == BoltFormat.isBucket, offset: offset, key: key,
                    value: UnsafeRawBufferPointer(rebasing: both[keyBytes...])))
        }
    }
}

/// The part of a file that is in memory. It grows to the largest read requested so far. Used by one thread.
package final class FileWindow {
    private let source: any ByteSource
    private var memory: UnsafeMutableRawBufferPointer
    private var offset: UInt64 = 0
    private var count = 0

    private let leastBytes: Int

    /// - Parameter leastBytes: the minimum size of a read. The pages of a tree are scattered over the file, so reading
    ///   more than a page would be wasteful.
    package init(_ source: any ByteSource, leastBytes: Int = 4 << 10) {
        self.source = source
        self.leastBytes = leastBytes
        memory = .allocate(byteCount: leastBytes, alignment: 16)
    }

    deinit { memory.deallocate() }

    /// Bytes of the file, valid until the next call.
    ///
    /// - Parameter place: names the part of the file in an error.
    package func bytes(
        at start: UInt64, count wanted: Int, _ place: @autoclosure () -> String
    ) throws(BackendFileError) -> UnsafeRawBufferPointer {
        let size = source.byteCount
        guard wanted >= 0, start <= size, UInt64(wanted) <= size - start else {
            throw BackendFileError(place(), "lies beyond the end of the file")
        }
        if start < offset || start - offset > UInt64(count) || wanted > count - Int(start - offset) {
            try load(from: start, wanted, place())
        }
        let first = Int(start - offset)
        return UnsafeRawBufferPointer(rebasing: memory[first..<(first + wanted)])
    }

    private func load(from start: UInt64, _ wanted: Int, _ place: String) throws(BackendFileError) {
        if memory.count < wanted {
            memory.deallocate()
            memory = .allocate(byteCount: wanted, alignment: 16)
        }
        let length = Int(min(UInt64(max(wanted, leastBytes)), source.byteCount - start))
        offset = start
        count = 0
        do throws(DiskError) {
            try source.read(at: start, into: UnsafeMutableRawBufferPointer(rebasing: memory[..<length]))
        } catch {
            throw BackendFileError(place, "\(error)")
        }
        count = length
    }
}
