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
