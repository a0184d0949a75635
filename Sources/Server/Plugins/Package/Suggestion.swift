import Configuration

/// Adds the nearest of the known names to a message, unless all of them are quite different.
func suggestion(_ name: String, _ known: [String], _ written: (String) -> String = { $0 }) -> String {
    let length = name.utf8.count
    guard length > 2 else { return "" }
    // One that was begun or continued: `delete` for `delete_range`.
    var near = known.filter { $0.hasPrefix(name) || ($0.utf8.count > 2 && name.hasPrefix($0)) }.max {
        $0.count < $1.count
    }
    if near == nil, let other = EditDistance.nearest(to: name, among: known),
        EditDistance.between(other, name) <= (length > 4 ? 2 : 1)
    {
        near = other
    }
    return near.map { "; did you mean \(written($0))?" } ?? ""
}
