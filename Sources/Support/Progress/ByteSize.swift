/// Human-readable sizes.
package enum ByteSize {
    private static let names = ["B", "kB", "MB", "GB", "TB", "PB", "EB"]

    /// A size in decimal units with at most one decimal: `29 kB`, `2.1 MB`. These are the formats of go-humanize, which
    /// etcdctl prints.
    package static func text(_ bytes: UInt64) -> String {
        if bytes < 1000 { return "\(bytes) B" }
        var unit = 0
        var scale: UInt64 = 1
        while unit < 6, bytes / scale >= 1000 {
            scale *= 1000
            unit += 1
        }
        let tenths = Int((Double(bytes) / Double(scale) * 10 + 0.5).rounded(.down))
        // Numbers with two or more digits are rounded half to even, like printf.
        return tenths >= 100
            ? "\(Int((Double(tenths) / 10).rounded(.toNearestOrEven))) \(names[unit])"
            : "\(tenths / 10).\(tenths % 10) \(names[unit])"
    }
}
