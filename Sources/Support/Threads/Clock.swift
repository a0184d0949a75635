// The clocks of a running member. The core cannot import this module, so it cannot read them.

import Glibc
import MoonraftBase

extension Instant {
    package static var now: Instant {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return Instant(nanoseconds: UInt64(time.tv_sec) &* 1_000_000_000 &+ UInt64(time.tv_nsec))
    }
}

/// The wall clock. It can jump, so it only labels events, and never measures a wait.
package func timeSince1970() -> Duration {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return Duration(time)
}

/// The same in whole seconds.
package func secondsSince1970() -> Int64 {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return Int64(time.tv_sec)
}
