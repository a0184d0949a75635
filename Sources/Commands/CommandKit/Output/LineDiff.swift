/// The differences between two lists of lines, in the form of `diff -u`.
package enum LineDiff {
    /// The search takes the square of the lines that differ, so it leaves out those that only one text has.
    private static func changedLines(_ old: [Substring], _ new: [Substring]) -> (removed: Set<Int>, inserted: Set<Int>)
    {
        // As bytes, because Swift's strings compare by Unicode canonical equivalence.
        func isSame(_ pair: (Substring, Substring)) -> Bool { pair.0.utf8.elementsEqual(pair.1.utf8) }
        let start = zip(old, new).prefix(while: isSame).count
        let end = zip(old[start...].reversed(), new[start...].reversed()).prefix(while: isSame).count
        let oldLines = (start..<old.count - end).map { (place: $0, bytes: Array(old[$0].utf8)) }
        let newLines = (start..<new.count - end).map { (place: $0, bytes: Array(new[$0].utf8)) }
        let common = Set(oldLines.map(\.bytes)).intersection(newLines.map(\.bytes))
        let oldCommon = oldLines.filter { common.contains($0.bytes) }
        let newCommon = newLines.filter { common.contains($0.bytes) }
        var removed = Set(oldLines.map(\.place)).subtracting(oldCommon.map(\.place))
        var inserted = Set(newLines.map(\.place)).subtracting(newCommon.map(\.place))
        for change in newCommon.difference(from: oldCommon, by: { $0.bytes == $1.bytes }) {
            switch change {
            case .remove(_, let line, _): removed.insert(line.place)
            case .insert(_, let line, _): inserted.insert(line.place)
            }
        }
        return (removed, inserted)
    }

    /// The unchanged lines around each change.
    private static let context = 3

    package static func hunks(_ old: [Substring], _ new: [Substring]) -> [String] {
        let (removed, inserted) = changedLines(old, new)
        // All lines of both texts in order, with the line numbers before each.
        var steps: [(mark: Character, text: Substring, old: Int, new: Int)] = []
        var i = 0
        var j = 0
        while i < old.count || j < new.count {
            if i < old.count, removed.contains(i) {
                steps.append(("-", old[i], i, j))
                i += 1
            } else if j < new.count, inserted.contains(j) {
                steps.append(("+", new[j], i, j))
                j += 1
            } else {
                steps.append((" ", old[i], i, j))
                i = i + 1
                j = j + 1
            }
        }
        let changes = steps.indices.filter { steps[$0].mark != " " }
        var output: [String] = []
        var next = 0
        while next < changes.count {
            var last = next
            while last + 1 < changes.count, changes[last + 1] - changes[last] <= 2 * context { last += 1 }
            let part = steps[max(0, changes[next] - context)...min(steps.count - 1, changes[last] + context)]
            let oldCount = part.count { $0.mark != "+" }
            let newCount = part.count { $0.mark != "-" }
            if let first = part.first {
                let oldLine = first.old + (oldCount > 0 ? 1 : 0)
                let newLine = first.new + (newCount > 0 ? 1 : 0)
                output.append("@@ -\(oldLine),\(oldCount) +\(newLine),\(newCount) @@")
            }
            output.append(contentsOf: part.map { "\($0.mark)\($0.text)" })
            next = last + 1
        }
        return output
    }
}
