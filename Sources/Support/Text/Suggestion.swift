/// The end of an error message that suggests one of the known names, or nothing if none of them is close.
///
/// - Parameter written: how the message spells a name, for example with quotes or dashes.
package func suggestion(_ name: String, _ known: [String], _ written: (String) -> String = { $0 }) -> String {
    closestName(to: name, among: known).map { "; did you mean \(written($0))?" } ?? ""
}

private func closestName(to name: String, among known: [String]) -> String? {
    let length = name.utf8.count
    // A very short name is close to too many others.
    guard length > 2 else { return nil }
    if let nearest = EditDistance.nearest(to: name, among: known),
        EditDistance.between(nearest, name) <= max(length > 4 ? 2 : 1, length / 5)
    {
        return nearest
    }
    // A name that is truncated or too long: `delete` for `delete_range`.
    return known.filter { $0.hasPrefix(name) || ($0.utf8.count > 2 && name.hasPrefix($0)) }.max {
        $0.count < $1.count
    }
}

/// Finds the closest known name for a misspelled one.
package enum EditDistance {
    /// The number of insertions, deletions, substitutions and adjacent transpositions that turn one string into the
    /// other.
    package static func between(_ left: String, _ right: String) -> Int {
        let a = Array(left.utf8)
        let b = Array(right.utf8)
        var beforeLast = [Int](repeating: 0, count: b.count + 1)
        var last = Array(0...b.count)
        for i in a.indices {
            var row = [i + 1]
            for j in b.indices {
                var best = min(last[j + 1] + 1, row[j] + 1, last[j] + (a[i] == b[j] ? 0 : 1))
                if i > 0 && j > 0 && a[i] == b[j - 1] && a[i - 1] == b[j] {
                    best = min(best, beforeLast[j - 1] + 1)
                }
                row.append(best)
            }
            beforeLast = last
            last = row
        }
        return last[b.count]
    }

    /// The nearest of `candidates`, the first one among equals; nil when there are none or when `name` is
    /// longer than any name could be.
    package static func nearest(to name: String, among candidates: [String]) -> String? {
        guard name.utf8.count <= 256 else { return nil }
        return candidates.map { (name: $0, distance: between(name, $0)) }.min { $0.distance < $1.distance }?.name
    }
}
