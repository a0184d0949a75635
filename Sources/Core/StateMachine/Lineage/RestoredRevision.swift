/// The revision at which a restored cluster continues.
///
/// A backup knows nothing about the restores that came after it, so only the clock can order them. The revision is the
/// time in microseconds. A cluster writes less than a million revisions a second, so its revisions never overtake the
/// clock, and every later restore begins above them.
package enum RestoredRevision {
    /// JavaScript and other readers of JSON represent integers exactly up to here. The clock reaches it in the year 2255.
    package static let limit: Int64 = 1 << 53
    /// Added to the revision of the backup if the clock is wrong.
    static let fallbackIncrement: Int64 = 1_000_000_000
    /// The years 2025 to 2200, in microseconds since 1970. A clock outside them is wrong.
    private static let plausibleTimes: Range<Int64> = 1_735_689_600_000_000..<7_258_118_400_000_000

    /// - Parameters:
    ///   - revision: of the backup.
    ///   - time: microseconds since 1970.
    package static func after(_ revision: Int64, at time: UInt64) -> Int64 {
        let clock = Int64(clamping: time)
        if plausibleTimes.contains(clock), clock > revision { return clock }
        return min(revision, .max / 2) + fallbackIncrement
    }
}
