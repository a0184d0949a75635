/// The time that a leader adds to an entry.
package struct EntryTime: Equatable, Sendable {
    static let validSeconds: ClosedRange<Int64> = 0...1 << 40
    /// About 48 days. A longer time is stored as this one, which is still a lower bound.
    static let maxElapsed: Int64 = 1 << 22 - 1
    private static let secondBits: Int64 = 41

    /// The leader's wall clock, in seconds since 1970.
    package let second: Int64
    /// At least so many seconds have passed since the previous time in the log, by a monotonic clock.
    package let elapsed: Int64

    package init(second: Int64, elapsed: Int64) {
        self.second = second
        self.elapsed = min(max(elapsed, 0), Self.maxElapsed)
    }

    /// The low 41 bits are the second. The next 22 are `elapsed`. A negative number is no valid time.
    init(bits: Int64) {
        let high = bits >> Self.secondBits
        second = bits < 0 ? bits : bits - high << Self.secondBits
        elapsed = max(high, 0)
    }

    var bits: Int64 { Self.validSeconds.contains(second) ? second + elapsed << Self.secondBits : -1 }

    /// How far the wall clock has stepped since it showed `previous`. A difference of one second comes from rounding.
    ///
    /// A step back proves that a clock was wrong. A step forwards may also be time that nobody has measured, such as a restart.
    package func step(after previous: Int64) -> Int64 {
        guard Self.validSeconds.contains(second) else { return 0 }
        let step = second - previous - elapsed
        return abs(step) > 1 ? step : 0
    }
}
