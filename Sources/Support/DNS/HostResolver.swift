// Resolves host names, so that trouble with one name or with the name servers costs as little as possible.
//
// The system's resolver blocks and cannot be cancelled. NIO runs all lookups of an event loop on one queue and inside
// the connect timeout, so one name without a response would fail the connections to all others. Here each lookup has
// its own thread. It outlives its callers, so even a slow response helps the next attempt.

import MoonraftThreads
import NIOConcurrencyHelpers
import NIOCore

/// Looks a name up for every connection, and uses its last good addresses if that fails or takes long. Any thread.
package final class HostResolver: OutsideInput {
    package struct Configuration: Sendable {
        /// How long callers wait for a lookup if the name has addresses from earlier.
        package var patience = TimeAmount.milliseconds(250)
        /// How long they wait otherwise. Both times count from the start of the lookup.
        package var timeout = TimeAmount.seconds(2)
        /// The maximum number of running lookups, each with its thread. Further ones fail at once.
        package var maxLookups = 64
        /// The maximum number of remembered names. Above it, the idle name that was looked up longest ago is forgotten.
        package var maxNames = 1024
        /// Blocks until it has at least one address.
        package var lookUp: @Sendable (String) -> Result<[SocketAddress], NameFailure> = systemLookUp

        package init() {}
    }

    private struct Waiter {
        let promise: EventLoopPromise<[SocketAddress]>
        let timer: Scheduled<Void>
    }

    private struct State {
        var names: [String: NameState] = [:]
        var waiters: [String: [UInt64: Waiter]] = [:]
        var lastWaiter: UInt64 = 0
        var lookups = 0
        var isCancelled = false
    }

    /// How often a sender that keeps its connection looks the name up again. The old address may go on accepting.
    package static let refreshInterval = TimeAmount.seconds(5)
    /// A name that has not been looked up for so long may no longer be in use.
    private static let failureMemory = TimeAmount.seconds(60)

    private let configuration: Configuration
    private let report: @Sendable (NameEvent) -> Void
    private let state = NIOLockedValueBox(State())

    /// - Parameter report: called on any thread, once when a name begins to fail and once when it resolves again.
    package init(_ configuration: Configuration = .init(), report: @escaping @Sendable (NameEvent) -> Void) {
        self.configuration = configuration
        self.report = report
        OutsideInputs.add(self)
    }

    /// The failures that callers do not notice, because they get earlier addresses.
    package func poll() -> [InputProblem] {
        state.withLockedValue { Array($0.names.values) }.filter { .now() < $0.startedAt + Self.failureMemory }
            // Meaning (error): A [host name](../operating/configuration.md#files-that-change) can no longer be resolved. Fix what `reason` names.
            .compactMap(\.hiddenFailure).map { InputProblem("a host keeps its last known address", reason: "\($0)") }
    }

    /// The addresses of a host name or an IP address; at least one. Fails with ``UnresolvedHost``.
    package func resolve(_ host: String, port: Int, on loop: any EventLoop) -> EventLoopFuture<[SocketAddress]> {
        if let address = try? SocketAddress(ipAddress: host, port: port) { return loop.makeSucceededFuture([address]) }
        let promise = loop.makePromise(of: [SocketAddress].self)
        let addresses = promise.futureResult.map { addresses in
            addresses.map { address in
                var address = address
                address.port = port
                return address
            }
        }
        if loop.inEventLoop {
            wait(for: host, promise, on: loop)
        } else {
            loop.execute { self.wait(for: host, promise, on: loop) }
        }
        return addresses
    }

    /// Offers an address from another source. It is used only until the first successful lookup.
    package func suggest(_ address: SocketAddress, for host: String) {
        state.withLockedValue { state in
            guard state.names[host] != nil || state.names.count < configuration.maxNames else { return }
            state.names[host, default: NameState(host: host)].suggest(address)
        }
    }

    /// Fails all current and later calls for names. Call it before their event loop shuts down, because a lookup may
    /// run much longer.
    package func cancel() {
        let all = state.withLockedValue { state in
            state.isCancelled = true
            defer { state.waiters = [:] }
            return state.waiters
        }
        for (host, waiters) in all { finish(Array(waiters.values), .failure(.init(host: host, reason: "cancelled"))) }
    }

    private func wait(for host: String, _ promise: EventLoopPromise<[SocketAddress]>, on loop: any EventLoop) {
        let now = NIODeadline.now()
        let isNew: Bool? = state.withLockedValue { state in
            if state.isCancelled { return nil }
            var name = state.names[host] ?? NameState(host: host)
            let isNew = !name.isLookingUp
            if isNew { name.begin(at: now) }
            state.names[host] = name
            state.lastWaiter += 1
            let number = state.lastWaiter
            let deadline = name.startedAt + (name.hasAddresses ? configuration.patience : configuration.timeout)
            let timer = loop.scheduleTask(deadline: deadline) { self.giveUp(host, number) }
            state.waiters[host, default: [:]][number] = Waiter(promise: promise, timer: timer)
            return isNew
        }
        guard let isNew else { return promise.fail(UnresolvedHost(host: host, reason: "cancelled")) }
        guard isNew else { return }
        loop.scheduleTask(in: configuration.timeout) { [weak self] in self?.checkSilence(host, startedAt: now) }
        startLookup(host)
    }

    private func startLookup(_ host: String) {
        let lookups = state.withLockedValue { state in
            state.lookups += 1
            return state.lookups
        }
        let isStarted =
            lookups <= configuration.maxLookups
            && OwnedThread.startDetached(name: "dns") { self.ended(host, self.configuration.lookUp(host)) }
        if !isStarted { ended(host, .failure(NameFailure("too many lookups are running"))) }
    }

    private func ended(_ host: String, _ result: Result<[SocketAddress], NameFailure>) {
        let (name, event, waiters) = state.withLockedValue { state in
            state.lookups -= 1
            var name = state.names[host] ?? NameState(host: host)
            let event = name.end(result)
            state.names[host] = name
            if state.names.count > configuration.maxNames {
                let idle = state.names.values.filter { !$0.isLookingUp }
                if let oldest = idle.min(by: { $0.startedAt < $1.startedAt }) { state.names[oldest.host] = nil }
            }
            return (name, state.isCancelled ? nil : event, state.waiters.removeValue(forKey: host) ?? [:])
        }
        if let event { report(event) }
        finish(Array(waiters.values), name.outcome)
    }

    private func giveUp(_ host: String, _ number: UInt64) {
        let (name, waiter) = state.withLockedValue { ($0.names[host], $0.waiters[host]?.removeValue(forKey: number)) }
        waiter?.promise.completeWith((name ?? NameState(host: host)).outcome.mapError { $0 as any Error })
    }

    private func checkSilence(_ host: String, startedAt: NIODeadline) {
        let event = state.withLockedValue { $0.isCancelled ? nil : $0.names[host]?.timedOut(startedAt: startedAt) }
        if let event { report(event) }
    }

    private func finish(_ waiters: [Waiter], _ outcome: Result<[SocketAddress], UnresolvedHost>) {
        for waiter in waiters {
            waiter.promise.completeWith(outcome.mapError { $0 as any Error })
            waiter.timer.cancel()
        }
    }
}

/// A host name without any address.
package struct UnresolvedHost: Error, Equatable, CustomStringConvertible {
    package let host: String
    package let reason: String

    package var description: String { "cannot resolve \(host): \(reason)" }
}

/// A change that the operator should know.
package enum NameEvent: Sendable, Equatable, CustomStringConvertible {
    /// - Parameter fallback: the IP addresses that are used meanwhile.
    case failed(UnresolvedHost, fallback: [String])
    case recovered(host: String)

    package var isFailure: Bool { if case .failed = self { true } else { false } }

    package var description: String {
        switch self {
        case .failed(let error, let fallback) where fallback.isEmpty: "\(error)"
        case .failed(let error, let fallback):
            "\(error); using its last known address \(fallback.joined(separator: ", "))"
        case .recovered(let host): "\(host) resolves again"
        }
    }
}

/// What is known about one name, and what has been reported.
struct NameState {
    private static let silence = "the name servers do not respond"

    let host: String
    private(set) var isLookingUp = false
    /// When the last lookup began.
    private(set) var startedAt = NIODeadline.distantPast
    private var resolved: [SocketAddress] = []
    private var suggested: SocketAddress?
    /// Why the last completed lookup failed.
    private var failure: String?
    private var isReported = false
    /// Whether the running lookup and the one before it exceeded the timeout. Name servers that always respond late
    /// are reported once.
    private var isLate = false
    private var wasLate = false

    init(host: String) { self.host = host }

    var hasAddresses: Bool { !addresses.isEmpty }

    /// The response for a caller that waits no longer.
    var outcome: Result<[SocketAddress], UnresolvedHost> {
        hasAddresses ? .success(addresses) : .failure(UnresolvedHost(host: host, reason: failure ?? Self.silence))
    }

    /// Why the addresses in use are not those of a recent lookup.
    var hiddenFailure: UnresolvedHost? {
        isReported && hasAddresses ? UnresolvedHost(host: host, reason: failure ?? Self.silence) : nil
    }

    private var addresses: [SocketAddress] { resolved.isEmpty ? suggested.map { [$0] } ?? [] : resolved }

    mutating func suggest(_ address: SocketAddress) { suggested = address }

    mutating func begin(at now: NIODeadline) {
        isLookingUp = true
        startedAt = now
        wasLate = isLate
        isLate = false
    }

    /// Handles the timeout of the lookup that began at `startedAt`.
    mutating func timedOut(startedAt: NIODeadline) -> NameEvent? {
        guard isLookingUp, self.startedAt == startedAt else { return nil }
        isLate = true
        return wasLate ? nil : report(Self.silence)
    }

    mutating func end(_ result: Result<[SocketAddress], NameFailure>) -> NameEvent? {
        isLookingUp = false
        switch result {
        case .success(let addresses):
            resolved = addresses
            failure = nil
            defer { isReported = false }
            return isReported ? .recovered(host: host) : nil
        case .failure(let error):
            failure = error.reason
            return report(error.reason)
        }
    }

    private mutating func report(_ reason: String) -> NameEvent? {
        guard !isReported else { return nil }
        isReported = true
        return .failed(UnresolvedHost(host: host, reason: reason), fallback: addresses.compactMap(\.ipAddress))
    }
}
