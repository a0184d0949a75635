import MoonraftKVCodec

/// What some keys occupy. Bytes are those of keys and values, without the overhead of the database.
package struct Usage: Equatable, Sendable {
    package var keys = 0
    package var liveBytes = 0
    /// Older versions and tombstones.
    package var historyBytes = 0
    /// Puts and deletes since the last compaction.
    package var changes = 0

    var bytes: Int { liveBytes &+ historyBytes }

    static func += (left: inout Usage, right: Usage) {
        left.keys &+= right.keys
        left.liveBytes &+= right.liveBytes
        left.historyBytes &+= right.historyBytes
        left.changes &+= right.changes
    }
}

/// One key, or all keys with a prefix.
package struct UsageNode: Equatable, Sendable {
    /// The whole key or prefix.
    package var name: [UInt8]
    package var isKey = false
    package var usage = Usage()
    /// The largest children first.
    package var children: [UsageNode] = []
    package var omittedChildren = 0
}

/// Sums up keys by the levels of their names. They arrive in ascending order, so only one prefix of each level is open at
/// a time, and a prefix keeps only its largest children. The memory therefore does not depend on the number of keys.
package struct UsageTree {
    /// Longer keys are cut, and later separators do not count.
    package static let maxNameBytes = 1024
    package static let hottestCount = 10

    /// The nodes with the highest scores.
    private struct Ranking {
        let limit: Int
        let score: (Usage) -> Int
        private var nodes: [UsageNode] = []
        /// A node with this score or less cannot be among them any more.
        private var threshold: Int
        private(set) var offered = 0

        init(limit: Int, above threshold: Int = -1, by score: @escaping (Usage) -> Int) {
            self.limit = limit
            self.threshold = threshold
            self.score = score
        }

        mutating func offer(_ usage: Usage, _ node: () -> UsageNode) {
            offered += 1
            guard score(usage) > threshold else { return }
            nodes.append(node())
            guard nodes.count >= 2 * limit else { return }
            nodes = best
            threshold = score(nodes[limit - 1].usage)
        }

        /// The sort is stable, so nodes with equal scores stay in the order of their keys.
        var best: [UsageNode] { Array(nodes.sorted { score($0.usage) > score($1.usage) }.prefix(limit)) }
    }

    private struct Level {
        /// Its prefix is this many bytes of `path`.
        let length: Int
        var usage = Usage()
        var children: Ranking
    }

    private let separator: UInt8?
    private let depth: Int
    private let limit: Int
    /// The open prefixes, from the root down.
    private var levels: [Level] = []
    /// The deepest of them.
    private var path: [UInt8]
    private var hottest = Ranking(limit: hottestCount, above: 1) { $0.changes }

    /// - Parameters:
    ///   - separator: nil means a slash, and also a colon in keys that do not begin with a slash.
    ///   - depth: the levels below `prefix`, from 1.
    ///   - limit: the children of each node, from 1.
    package init(prefix: [UInt8], separator: UInt8?, depth: Int, limit: Int) {
        precondition(depth > 0 && limit > 0, "a usage tree of depth \(depth) with \(limit) children")
        self.separator = separator
        self.depth = depth
        self.limit = limit
        path = prefix
        open(length: prefix.count)
    }

    /// Adds a key that is greater than all earlier ones. Ignores it if it lacks the prefix.
    mutating func add(_ whole: UnsafeRawBufferPointer, _ usage: Usage) {
        let common = path.withUnsafeBytes { whole.commonPrefix($0) }
        guard common >= levels[0].length else { return }
        while path.count > common { close() }
        let key = UnsafeRawBufferPointer(rebasing: whole.prefix(max(Self.maxNameBytes, path.count)))
        let node = { UsageNode(name: Array(key), isKey: true, usage: usage) }
        let first = separator ?? UInt8(ascii: "/")
        let second = separator == nil && key.first != first ? UInt8(ascii: ":") : first
        // A separator at the start of a key ends no level.
        while levels.count <= depth,
            let end = key.dropFirst(max(path.count, 1)).firstIndex(where: { $0 == first || $0 == second })
        {
            path.append(contentsOf: key[path.count...end])
            open(length: path.count)
        }
        levels[levels.count - 1].usage += usage
        if levels.count <= depth { levels[levels.count - 1].children.offer(usage, node) }
        hottest.offer(usage, node)
    }

    /// The tree, and the keys that have changed most often.
    package mutating func finish() -> (root: UsageNode, hottest: [UsageNode]) {
        while levels.count > 1 { close() }
        return (Self.node(levels[0], name: path), hottest.best)
    }

    private mutating func open(length: Int) {
        levels.append(Level(length: length, children: Ranking(limit: limit) { $0.bytes }))
    }

    private mutating func close() {
        let level = levels.removeLast()
        let parent = levels.count - 1
        levels[parent].usage += level.usage
        levels[parent].children.offer(level.usage) { [path] in Self.node(level, name: path) }
        path.removeLast(level.length - levels[parent].length)
    }

    private static func node(_ level: Level, name: [UInt8]) -> UsageNode {
        let children = level.children.best
        return UsageNode(
            name: name, usage: level.usage, children: children,
            omittedChildren: level.children.offered - children.count)
    }
}
