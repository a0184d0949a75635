// Adapts the rate of snapshot transfers to the latency of clients.
//
// The input is the slowest request of each tick. Between transfers, the throttle learns what is usual. During a
// transfer, a tick that is much slower halves the rate, and any other tick raises it by a quarter. The rate therefore
// settles where about one tick in four has one slow request, which a busy member's 99th percentile hardly shows.

import DequeModule
import MoonraftBase

/// The rate of a leader's snapshot transfers.
struct SnapshotThrottle {
    /// The lowest rate, in bytes per second. A transfer ends even if clients are slow for another reason.
    static let minimumRate = 4 << 20
    /// The first rate of a transfer while clients are active.
    static let initialRate = 32 << 20
    /// The highest rate while clients are active. From a higher one, slowing down would take too many ticks.
    static let maxRate = 512 << 20
    /// After this many ticks without a request, the rate has no limit.
    static let idleTicks = 5
    /// How many ticks with requests define the usual latency.
    static let sampleTicks = 5...50

    /// The slowest request of the last ticks that no transfer disturbed, oldest first.
    private var samples: Deque<Duration> = []
    private var slowest: Duration?
    private var ticksWithoutRequest = idleTicks
    private var rate = initialRate

    /// The limit in bytes per second; nil for none.
    var bytesPerSecond: Int? { ticksWithoutRequest < Self.idleTicks ? rate : nil }

    /// Records how long a request has taken.
    mutating func observe(_ latency: Duration) { slowest = max(slowest ?? .zero, latency) }

    mutating func tick(isTransferring: Bool) {
        if !isTransferring { rate = Self.initialRate }
        guard let latency = slowest.take() else {
            ticksWithoutRequest = min(ticksWithoutRequest + 1, Self.idleTicks)
            return
        }
        // The lowest rate disturbs little. Learning from it follows a load that begins or grows during a transfer.
        if !isTransferring || bytesPerSecond == Self.minimumRate {
            if samples.count == Self.sampleTicks.upperBound { samples.removeFirst() }
            samples.append(latency)
        }
        ticksWithoutRequest = 0
        guard isTransferring else { return }
        guard samples.count >= Self.sampleTicks.lowerBound else { return rate = Self.minimumRate }
        let isLate = LatencySignal(.slowestRequests, undisturbed: samples).isLate(nanoseconds: latency.wholeNanoseconds)
        rate = isLate ? max(rate / 2, Self.minimumRate) : min(rate + rate / 4, Self.maxRate)
    }
}
