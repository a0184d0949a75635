import Testing

@testable import MoonraftMVCC

@Suite struct UsageTreeTests {
    /// One line for each node: its name, its bytes, and how many children it omits.
    private func lines(_ sizes: [String: Int], prefix: String = "", depth: Int = 3, limit: Int = 9) -> [String] {
        var tree = UsageTree(prefix: bytes(prefix), separator: nil, depth: depth, limit: limit)
        for (key, size) in sizes.sorted(by: { $0.key < $1.key }) {
            bytes(key).withUnsafeBytes { tree.add($0, Usage(keys: 1, liveBytes: size)) }
        }
        func lines(_ node: UsageNode, _ indent: String) -> [String] {
            let more = node.omittedChildren > 0 ? " +\(node.omittedChildren)" : ""
            return ["\(indent)\(printable(node.name)) \(node.usage.liveBytes)\(more)"]
                + node.children.flatMap { lines($0, indent + " ") }
        }
        return lines(tree.finish().root, "")
    }

    @Test func prefixesEndAtASeparatorButNotAtALeadingOneAndTheLargestComeFirst() {
        #expect(
            lines(["/a": 1, "/a/": 2, "/a/b/c": 4, "/a0": 8, "b": 16]) == [
                "- 31", " b 16", " /a0 8", " /a/ 6", "  /a/b/ 4", "   /a/b/c 4", "  /a/ 2", " /a 1",
            ])
    }

    @Test func aColonEndsALevelUnlessTheKeyBeginsWithASlash() {
        #expect(lines(["s:1": 2, "s:2/a": 2, "/h:80": 3], depth: 1) == ["- 7", " s: 4", " /h:80 3"])
    }

    @Test func thePrefixesAtTheLastLevelHaveTheirSumsAndNoChildren() {
        #expect(lines(["a/b/c": 1, "a/b/d": 2, "a/e": 4], depth: 1) == ["- 7", " a/ 7"])
    }

    @Test func aPrefixKeepsItsLargestChildrenWhereverTheyAre() {
        let sizes = Dictionary(
            uniqueKeysWithValues: (100..<200).map { ("p/\($0)/k", [100: 9, 150: 7, 199: 8][$0] ?? 1) })
        #expect(
            lines(sizes, prefix: "p/", depth: 1, limit: 3) == ["p/ 121 +97", " p/100/ 9", " p/199/ 8", " p/150/ 7"])
    }

    @Test func keysWithoutThePrefixDoNotCount() {
        #expect(lines(["a": 1, "ab": 2, "abc/d": 4, "b": 8], prefix: "ab", depth: 1) == ["ab 6", " abc/ 4", " ab 2"])
    }

    @Test func aLongKeyIsCut() {
        let start = String(repeating: "x", count: UsageTree.maxNameBytes)
        #expect(lines([start + "/a": 1]) == ["- 1", " \(start) 1"])
    }
}
