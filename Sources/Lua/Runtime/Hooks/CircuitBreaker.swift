/// Skips a hook that keeps failing. Only hooks with the failure policy `open` have one: skipping a closed hook would
/// let requests pass unchecked.
struct CircuitBreaker {
    static let failures = 5
    /// Seconds.
    static let window = 10.0
    static let pause = 30.0

    private var recent: [Double] = []
    /// Calls are skipped until then. After that, one call is tried.
    private var openUntil: Double?

    /// Whether a call may be made at `now`, in monotonic seconds.
    func allows(now: Double) -> Bool { openUntil.map { now >= $0 } ?? true }

    /// - Returns: whether that has closed the breaker.
    @discardableResult
    mutating func succeeded() -> Bool {
        guard openUntil != nil else { return false }
        self = CircuitBreaker()
        return true
    }

    /// - Returns: whether that has begun a pause.
    @discardableResult
    mutating func failed(now: Double) -> Bool {
        recent.removeAll { now - $0 > Self.window }
        recent.append(now)
        guard openUntil != nil || recent.count >= Self.failures else { return false }
        openUntil = now + Self.pause
        recent.removeAll()
        return true
    }
}

/// Each event loop has its own breakers. The log and the metrics report them together, for each hook of a binding.
extension LoadedPlugin {
    func noteSwitchedOff(_ hook: PluginHook, after error: String) {
        let now = environment.clock.monotonic()
        let previous = pauseEnds.withLock { $0.updateValue(now + CircuitBreaker.pause, forKey: hook) }
        if let previous, now < previous { return }
        log(
            .error, "plugin is switched off after errors; requests pass without it",
            [("hook", hook.name), ("seconds", "\(Int(CircuitBreaker.pause))"), ("error", error)])
    }

    func noteSwitchedOn(_ hook: PluginHook) {
        let now = environment.clock.monotonic()
        // Another event loop may still skip the hook, or have reported this already.
        let isLast = pauseEnds.withLock { $0[hook].map { $0 <= now } == true && $0.removeValue(forKey: hook) != nil }
        if isLast { log(.info, "plugin is switched on again", [("hook", hook.name)]) }
    }

    /// Whether any event loop skips the hook now.
    func isSwitchedOff(_ hook: PluginHook) -> Bool {
        pauseEnds.withLock { $0[hook] }.map { environment.clock.monotonic() < $0 } ?? false
    }
}

// The circuit breakers of hooks whose failure policy is `open`.

extension HookChain {
    /// Whether the hook is switched off. If so, it is recorded as skipped.
    func skipsSwitchedOff(_ hook: PluginHook, _ link: Link) -> Bool {
        if link.breaker.allows(now: clock.monotonic()) { return false }
        link.vm.counters.skipped(hook)
        note(link.plugin, hook, .skipped, vm: nil, text: "circuit breaker open")
        return true
    }

    func countFailure(_ error: String, of hook: PluginHook, _ link: Link) {
        // A dry run must show what the hook does, so it opens no breaker. Neither does a provider that is down, because
        // the hook must still run for the requests that do not ask it.
        if scope.isDryRun || scope.notes.hasProviderFailed { return }
        if link.breaker.failed(now: clock.monotonic()) { link.plugin.noteSwitchedOff(hook, after: scope.logged(error)) }
    }
}
