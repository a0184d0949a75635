import MoonraftCryptography
import MoonraftLogging
import MoonraftPluginSinks
import MoonraftThreads
import Synchronization

/// The last good key set of a file or an issuer. Any thread may use it. A refresh can hang, so it runs on a temporary thread.
///
/// A set that cannot be refreshed expires. Otherwise, whoever can block the refresh could use a withdrawn key for ever.
package final class FollowedKeys: Sendable {
    enum Source {
        case file(String)
        case issuer(any KeyIssuer)

        var identity: AnyHashable {
            switch self {
            case .file(let path): path
            case .issuer(let issuer): AnyHashable(issuer)
            }
        }

        var name: String {
            switch self {
            case .file(let path): path
            case .issuer(let issuer): issuer.url
            }
        }
    }

    /// What it needs from its plugin and its member.
    struct Environment {
        let plugin: String
        /// Where the keys of issuers are saved. Nil in tools and in the tests of plugins, which make no requests.
        let directory: String?
        let changes: KeySetChanges
        let clock: PluginClock
        let log: @Sendable (PluginLogEntry) -> Void
    }

    private struct State {
        var schedule: RefreshSchedule
        var documents: KeyDocuments?
        var keys: JWTKeySet?
        /// When the source last had these keys, in seconds since 1970; nil if it has never been read.
        var confirmedAt: Double?
        /// When the present series of failures was last logged.
        var failureLoggedAt: Double?
    }

    /// Long enough for an outage over a long weekend, and for the operator's response to it.
    static let defaultMaxAge = 7.0 * 86_400
    private static let fileSeconds = 2.0
    private static let failureLogSeconds = 300.0

    let source: Source
    let algorithms: Set<JWTAlgorithm>?
    /// Seconds after the last successful refresh at which the keys expire.
    let maxAge: Double
    private let environment: Environment
    private let state: Mutex<State>

    /// A file must have usable keys now. An issuer is not asked yet: its outage must not keep a member from starting.
    init(
        _ source: Source, algorithms: Set<JWTAlgorithm>?, maxAge: Double, _ environment: Environment
    ) throws(JWTError) {
        self.source = source
        self.algorithms = algorithms
        self.maxAge = maxAge
        self.environment = environment
        let interval = if case .issuer(let issuer) = source { issuer.refreshSeconds } else { Self.fileSeconds }
        guard maxAge >= 2 * interval else {
            throw JWTError("keys_max_age must be at least twice the time between refreshes")
        }
        state = Mutex(State(schedule: RefreshSchedule(interval: interval)))
        if issuer == nil { try use(read(), confirmedAt: environment.clock.now()) } else { restore() }
    }

    var issuer: (any KeyIssuer)? { if case .issuer(let issuer) = source { issuer } else { nil } }
    /// Nil until the issuer has been reached, and after the keys have expired.
    var current: JWTKeySet? { state.withLock { $0.keys } }
    package var isRefreshing: Bool { state.withLock { $0.schedule.isRunning } }
    var isFailing: Bool { state.withLock { $0.schedule.isFailing(now: environment.clock.monotonic()) } }
    /// Seconds since 1970; 0 if there have never been keys.
    var expiry: Double { state.withLock { $0.confirmedAt.map { $0 + maxAge } ?? 0 } }

    /// The member calls it every second.
    @discardableResult
    func refreshIfDue() -> Bool {
        expireIfDue()
        let now = environment.clock.monotonic()
        guard state.withLock({ $0.schedule.begin(now: now) }) else { return false }
        OwnedThread(name: "keys") { [self] in refresh() }.detach()
        return true
    }

    /// Asks for newer keys than those that could not verify a token. Returns whether they may come, or have come.
    func demandKeys(for token: [UInt8], newerThan tried: JWTKeySet?) -> Bool {
        guard environment.directory != nil else { return false }
        let now = environment.clock.monotonic()
        state.withLock { $0.schedule.demand(for: token.hashValue, now: now) }
        return refreshIfDue() || isRefreshing || current !== tried
    }

    private func expireIfDue() {
        let now = environment.clock.now()
        let hasExpired = state.withLock { state in
            guard state.keys != nil, let confirmedAt = state.confirmedAt, now >= confirmedAt + maxAge else {
                return false
            }
            state.keys = nil
            state.documents = nil
            return true
        }
        guard hasExpired else { return }
        environment.changes.add()
        log(.error, "key set has expired")
    }

    private func refresh() {
        var failure: JWTError?
        do {
            let documents = try read()
            let time = environment.clock.now()
            let isUnchanged = state.withLock { state in
                if state.documents == documents { state.confirmedAt = time }
                return state.documents == documents
            }
            if !isUnchanged {
                try use(documents, confirmedAt: time)
                environment.changes.add()
                log(.info, "key set has changed")
            }
            save(documents, confirmedAt: time)
        } catch {
            failure = error
        }
        let now = environment.clock.monotonic()
        let loggedAt = state.withLock { $0.failureLoggedAt }
        if let failure, now >= (loggedAt ?? -.infinity) + Self.failureLogSeconds {
            log(.warning, "key set cannot be refreshed", reason: failure.message)
            state.withLock { $0.failureLoggedAt = now }
        } else if failure == nil, loggedAt != nil {
            log(.info, "key set is refreshed again")
            state.withLock { $0.failureLoggedAt = nil }
        }
        state.withLock { $0.schedule.end(hasSucceeded: failure == nil, now: now) }
    }

    private func read() throws(JWTError) -> KeyDocuments {
        switch source {
        case .issuer(let issuer): return try issuer.download()
        case .file(let path):
            do {
                return KeyDocuments(keys: try FileReading.read(path, maximum: KeyDocuments.maxBytes, followLinks: true))
            } catch {
                throw JWTError("\(path): \(error.message)")
            }
        }
    }

    private func use(_ documents: KeyDocuments, confirmedAt: Double) throws(JWTError) {
        let keys = try JWTKeySet(file: documents.keys, algorithms: algorithms)
        if let skipped = keys.skipped { log(.warning, "key set has keys that are skipped", reason: skipped) }
        state.withLock {
            $0.documents = documents
            $0.keys = keys
            $0.confirmedAt = confirmedAt
        }
    }

    private func log(_ level: PluginLogEntry.Level, _ message: String, reason: String? = nil) {
        var fields = [(name: issuer == nil ? "file" : "issuer", value: source.name)]
        if let reason { fields.append(("reason", reason)) }
        environment.log(PluginLogEntry(plugin: environment.plugin, level: level, message: message, fields: fields))
    }

    // MARK: Restarts

    /// The next refresh replaces a damaged file.
    private func restore() {
        guard let directory = environment.directory, let saved = issuer?.saved(for: environment.plugin, in: directory)
        else { return }
        try? use(saved.documents, confirmedAt: min(saved.confirmedAt, environment.clock.now()))
        expireIfDue()
    }

    private func save(_ documents: KeyDocuments, confirmedAt: Double) {
        guard let issuer, let directory = environment.directory else { return }
        // Most refreshes need no write. After a restart, the keys then expire a little early.
        let saved = issuer.saved(for: environment.plugin, in: directory)
        if let saved, saved.documents == documents, abs(confirmedAt - saved.confirmedAt) < maxAge / 100 { return }
        do {
            try issuer.save((documents, confirmedAt), for: environment.plugin, in: directory)
        } catch {
            log(.warning, "key set cannot be saved for a restart", reason: error.message)
        }
    }
}

/// What a source of keys has returned.
package struct KeyDocuments: Sendable, Equatable {
    package static let maxBytes = 1 << 20

    /// The document that has led to the keys; empty for a file.
    package let discovery: [UInt8]
    package let keys: [UInt8]

    package init(discovery: [UInt8] = [], keys: [UInt8]) {
        self.discovery = discovery
        self.keys = keys
    }
}

/// An issuer of tokens that publishes its keys. Equal issuers of a binding share one ``FollowedKeys``.
package protocol KeyIssuer: Sendable, Hashable {
    /// The time is that of their refresh, in seconds since 1970.
    typealias Saved = (documents: KeyDocuments, confirmedAt: Double)

    /// Reads the argument of `jwt.discover`, except for `algorithms` and `keys_max_age`.
    init(_ table: LuaValue, _ context: any OptionContext) throws(HostError)

    /// The value of `iss` in its tokens.
    var url: String { get }
    var refreshSeconds: Double { get }

    /// It blocks.
    func download() throws(JWTError) -> KeyDocuments
    /// Keeps the keys for a restart during an outage of the issuer.
    func save(_ saved: Saved, for plugin: String, in directory: String) throws(SinkError)
    func saved(for plugin: String, in directory: String) -> Saved?
}

/// Counts the changes of all key sets of a member. A cached identity is valid only until the next one, because its key may have
/// been withdrawn.
package final class KeySetChanges: Sendable {
    private let changes = Atomic<UInt64>(0)

    package var count: UInt64 { changes.load(ordering: .acquiring) }

    func add() { changes.add(1, ordering: .releasing) }
}

/// Decides when a key set is read again. Times are monotonic seconds.
struct RefreshSchedule {
    /// Anybody can send a token with an unknown key. Such tokens cause this many refreshes at once, and then one for each
    /// ``retrySeconds``.
    static let burst = 3.0
    static let retrySeconds = 5.0
    /// A refresh that takes longer counts as failing.
    static let hangingSeconds = 60.0

    private let interval: Double
    private(set) var isRunning = false
    private var begunAt = 0.0
    private var hasFailed = false
    private var due = -Double.infinity
    private var isDemanded = false
    /// When a demand is next served.
    private var nextDemand = -Double.infinity
    private var lastDemand: (token: Int, time: Double)?

    init(interval: Double) { self.interval = interval }

    /// Notes a token with an unknown key. A demand beyond the limit is served later.
    ///
    /// - Parameter token: its hash. A token is checked again after its refresh, and that must not use up the limit.
    mutating func demand(for token: Int, now: Double) {
        if let lastDemand, lastDemand.token == token, now < lastDemand.time + Self.retrySeconds { return }
        lastDemand = (token, now)
        isDemanded = true
    }

    /// Returns whether a refresh must begin now.
    mutating func begin(now: Double) -> Bool {
        guard !isRunning, now >= due || (isDemanded && now >= nextDemand) else { return false }
        if now < due { nextDemand = max(nextDemand, now - (Self.burst - 1) * Self.retrySeconds) + Self.retrySeconds }
        isDemanded = false
        isRunning = true
        begunAt = now
        return true
    }

    func isFailing(now: Double) -> Bool { hasFailed || (isRunning && now > begunAt + Self.hangingSeconds) }

    mutating func end(hasSucceeded: Bool, now: Double) {
        isRunning = false
        hasFailed = !hasSucceeded
        due = now + (hasSucceeded ? interval : min(interval, Self.retrySeconds))
    }
}
