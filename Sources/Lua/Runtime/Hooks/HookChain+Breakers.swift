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
