import NIOCore

/// A token bucket. It allows `burst` events at once, and `perSecond` events in the long run.
struct RateBucket {
    /// The maximum number of tokens: the burst, or `savedSeconds` of the rate if that is more.
    private let capacity: Int
    private let perSecond: Int
    private var tokens: Int
    private var refilledAt: NIODeadline

    /// - Parameter savedSeconds: how long unused tokens add up. Input that is read after a pause of this process was
    ///   sent during the whole pause, so it may use the tokens of that time.
    init(burst: Int, perSecond: Int, savedSeconds: Int = 0, now: NIODeadline) {
        capacity = max(burst, perSecond * savedSeconds)
        self.perSecond = perSecond
        tokens = burst
        refilledAt = now
    }

    /// Takes one token. Returns false if there is none, which means that the limit is exceeded.
    mutating func take(now: NIODeadline) -> Bool {
        if tokens > 0 {
            tokens -= 1
            return true
        }
        return refillAndTake(now)
    }

    /// Returns tokens, up to the capacity.
    mutating func credit(_ amount: Int) {
        tokens = min(capacity, tokens + amount)
    }

    /// The bucket is refilled only when it is empty, which keeps the common path short. It then gets the tokens for all
    /// the time since the last refill, up to the capacity.
    private mutating func refillAndTake(_ now: NIODeadline) -> Bool {
        let elapsed = max(0, (now - refilledAt).nanoseconds)
        let seconds = elapsed / 1_000_000_000
        let earned: Int
        if seconds > 3600 {
            earned = capacity
        } else {
            earned = Int(elapsed / 1_000_000) * perSecond / 1000
        }
        guard earned > 0 else { return false }
        refilledAt = now
        tokens = min(capacity, earned) - 1
        return true
    }
}
