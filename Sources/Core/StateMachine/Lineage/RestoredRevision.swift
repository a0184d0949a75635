/// The revision at which a restored cluster continues.
///
/// A backup knows nothing about the restores that came after it, so only the clock can order them. The revision is
/// 100,000 for each second since the start of 2025. On average a cluster writes less than that, so its revisions do not
/// overtake the clock, and every later restore begins above them. Until 2055 they have at most 14 digits, which is what
/// clients in Lua, such as APISIX, write without rounding.
package enum RestoredRevision {
    /// JavaScript and other readers of JSON represent integers exactly up to here. No restore goes beyond it.
    package static let limit: Int64 = 1 << 53
    /// Added to the revision of the backup if the clock is wrong.
    static let fallbackIncrement: Int64 = 1_000_000_000
    private static let microsecondsPerRevision: Int64 = 10
    /// The starts of two years, in microseconds since 1970.
    fileprivate static let year2025: Int64 = 1_735_689_600_000_000
    fileprivate static let year2055: Int64 = 2_682_374_400_000_000

    /// - Parameters:
    ///   - revision: of the backup.
    ///   - time: microseconds since 1970. From 2055 on it counts as wrong, because too few such revisions would be left.
    package static func after(_ revision: Int64, at time: UInt64) -> Int64 {
        let clock = Int64(clamping: time)
        let candidate = (clock - year2025) / microsecondsPerRevision
        return clock < year2055 && candidate > revision ? candidate : min(revision, .max / 2) + fallbackIncrement
    }
}

/// The term in which a restored member begins. Clients such as Patroni reject a cluster whose term has fallen.
///
/// It grows with the clock, faster than any cluster holds elections, for the same reason as ``RestoredRevision``.
package enum RestoredTerm {
    /// Covers the elections since the backup if the clock is wrong.
    static let minimumIncrement: UInt64 = 10_000
    private static let microsecondsPerTerm: Int64 = 100_000

    /// - Parameters:
    ///   - term: of the backup. It comes from a file, so it may be too high for Raft.
    ///   - time: microseconds since 1970.
    package static func after(_ term: UInt64, at time: UInt64) -> UInt64 {
        let clock = Int64(clamping: time)
        let isPlausible = (RestoredRevision.year2025..<RestoredRevision.year2055).contains(clock)
        let byClock = isPlausible ? UInt64((clock - RestoredRevision.year2025) / microsecondsPerTerm) : 0
        return max(byClock, min(term, UInt64(RestoredRevision.limit)) + minimumIncrement)
    }
}
