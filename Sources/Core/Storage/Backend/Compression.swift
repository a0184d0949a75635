/// A form of stored values. The raw value is the first format version that can have it, and all later ones can too.
package enum Compression: UInt32, Comparable, Sendable {
    case plain = 2
    case zstd = 3
    /// Objects of Kubernetes take a quarter more space than with zstd, and are read six times as fast.
    case lz4 = 4

    /// LMDB gives a longer record whole pages.
    private static let maxInlineBytes = 2_000
    private static let pageBytes = 4_096

    package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }

    /// Whether a record has become so much shorter that this is worth the time of its writer and its readers.
    func isWorthwhile(plainBytes: Int, storedBytes: Int) -> Bool {
        let before = Self.space(for: plainBytes)
        let after = Self.space(for: storedBytes)
        return switch self {
        case .plain: false
        case .zstd: 8 * after <= 7 * before
        case .lz4 where before <= Self.pageBytes: 5 * after <= 3 * before
        // For a long value, compression would be most of the cost of a put.
        case .lz4: 2 * after <= before || (after < before && 2 * storedBytes <= plainBytes)
        }
    }

    /// About how much of the file a record takes, with its trailer and the header of its page.
    private static func space(for length: Int) -> Int {
        length <= maxInlineBytes ? length : ((length + 23) / pageBytes + 1) * pageBytes
    }
}
