import Logging
import Synchronization

/// Chooses the member. All calls share one connection until it fails or a call leaves it; then the next endpoint follows.
///
/// A connection that was left stays open for the calls that it still has. If one has no free stream, another one joins it.
final class ConnectionPool: Sendable {
    private typealias Round = OneShot<Result<Connection, CallError>>

    /// For about 6,000 open calls and watches, even if servers allow only 100 streams on each.
    private static let maxConnections = 64

    private struct State {
        var current: Connection?
        /// The attempt to connect that is in progress. All callers wait for the same one.
        var round: Round?
        var open: [ObjectIdentifier: Connection] = [:]
        /// In the order in which they are tried.
        var endpoints: [Endpoint]
        /// For each endpoint, the failure of TLS that was logged last.
        var tlsFailures: [Endpoint: String] = [:]
        /// The position of the endpoint that the next round tries first.
        var next = 0
        /// Rounds since a member last served a call.
        var fruitlessRounds = 0
        var backoff = JitteredBackoff()
        var isClosed = false
    }

    private let configuration: ClientConfiguration
    private let logger: Logger
    private let state: Mutex<State>

    init(_ configuration: ClientConfiguration, logger: Logger) {
        self.configuration = configuration
        self.logger = logger
        let endpoints = configuration.endpoints
        state = Mutex(State(endpoints: configuration.shufflesEndpoints ? endpoints.shuffled() : endpoints))
    }

    var endpointCount: Int { state.withLock { $0.endpoints.count } }

    /// Makes later connections try these endpoints before the configured ones.
    func prefer(_ advertised: [Endpoint]) {
        let others = configuration.endpoints.filter { own in !advertised.contains { $0.address == own.address } }
        state.withLock { state in
            guard Set(state.endpoints) != Set(advertised + others) else { return }
            state.endpoints = advertised.shuffled() + others
            state.next =
                advertised.isEmpty
                ? 0 : state.endpoints.firstIndex { $0.address == state.current?.endpoint.address }.map { $0 + 1 } ?? 0
            state.tlsFailures = [:]
        }
    }

    var current: Connection? { state.withLock { $0.current } }

    /// The current connection, or a new one. It tries each endpoint once.
    func connection(until deadline: ContinuousClock.Instant?) async throws(CallError) -> Connection {
        if let current, current.acceptsCalls { return current }
        guard let result = await join().wait(until: deadline) else { throw .interruptedWait }
        return try result.get()
    }

    /// A member has evaluated a request, so the next failure gets a new connection without a pause.
    func noteSuccess() {
        state.withLock {
            $0.fruitlessRounds = 0
            $0.backoff = JitteredBackoff()
        }
    }

    func close() {
        let (open, round) = state.withLock {
            $0.isClosed = true
            return ($0.open.values, $0.round)
        }
        round?.resolve(.failure(.closed))
        for connection in open { connection.close(because: CallError.closed.message) }
    }

    private func join() -> Round {
        state.withLock { state in
            if let round = state.round { return round }
            let round = Round()
            if state.isClosed {
                round.resolve(.failure(.closed))
            } else if let usable = state.open.values.first(where: \.acceptsCalls) {
                state.current = usable
                round.resolve(.success(usable))
            } else if state.open.count >= Self.maxConnections {
                round.resolve(.failure(.noFreeStream))
            } else {
                state.round = round
                state.fruitlessRounds += 1
                // Without a pause, many callers would make the client hop between leaderless members at full speed.
                let pause = state.fruitlessRounds > state.endpoints.count ? state.backoff.next() : .zero
                // Not a child task, because the caller that begins a round may give up before the others.
                Task { [endpoints = state.endpoints, first = state.next] in
                    if pause > .zero { try? await Task.sleep(for: pause) }
                    round.resolve(await connect(to: endpoints, first: first))
                }
            }
            return round
        }
    }

    private func connect(to endpoints: [Endpoint], first: Int) async -> Result<Connection, CallError> {
        var failures: [ConnectError] = []
        for index in endpoints.indices.map({ ($0 + first) % endpoints.count }) {
            if state.withLock({ $0.isClosed }) { break }
            do throws(ConnectError) {
                let connection = try await Connection(to: endpoints[index], configuration)
                logger.debug("connected", metadata: ["endpoint": "\(connection.endpoint)"])
                return adopt(connection, at: index)
            } catch {
                // Another member may serve the client, so no caller would learn of a wrong certificate.
                let isNews =
                    error.isTLS
                    && state.withLock {
                        $0.tlsFailures.updateValue(error.description, forKey: endpoints[index]) != error.description
                    }
                logger.log(level: isNews ? .warning : .debug, "cannot connect", metadata: ["reason": "\(error)"])
                failures.append(error)
            }
        }
        state.withLock { $0.round = nil }
        let reasons = failures.map(\.description).joined(separator: "; ")
        return .failure(
            CallError(
                .unavailable, "no connection to \(reasons)", origin: failures.allSatisfy(\.isTLS) ? .tls : .connect))
    }

    private func adopt(_ connection: Connection, at index: Int) -> Result<Connection, CallError> {
        let id = ObjectIdentifier(connection)
        let isClosed = state.withLock { state in
            defer {
                state.current = connection
                state.open[id] = connection
                state.round = nil
                state.next = index + 1
                state.tlsFailures[connection.endpoint] = nil
            }
            return state.isClosed
        }
        connection.onClose { [self] in _ = state.withLock { $0.open.removeValue(forKey: id) } }
        guard isClosed else { return .success(connection) }
        connection.close(because: CallError.closed.message)
        return .failure(.closed)
    }
}
