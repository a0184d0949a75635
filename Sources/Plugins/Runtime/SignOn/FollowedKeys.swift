import MoonraftCryptography
import MoonraftLogging
import MoonraftPluginSinks
import MoonraftText
import MoonraftThreads
import Synchronization

/// The last good key set of a file or an issuer. Any thread may use it. A refresh can hang, so it runs on a temporary thread.
package final class FollowedKeys: Sendable {
    enum Source: Hashable {
        case file(String)
        case issuer(OpenIDIssuer)
    }

    /// What it needs from its plugin and its member.
    struct Environment {
        let plugin: String
        /// Where the keys of issuers are saved. Nil in tools and in the tests of plugins, which make no requests.
        let directory: String?
        let changes: KeySetChanges
        let monotonic: @Sendable () -> Double
        let log: @Sendable (PluginLogEntry) -> Void
    }

    private struct Documents: Equatable {
        /// Empty for a file.
        var discovery: [UInt8] = []
        var keys: [UInt8] = []
    }

    private struct State {
        var schedule: RefreshSchedule
        var documents: Documents?
        var keys: JWTKeySet?
        var endpoints: OpenIDEndpoints?
        /// When the present series of failures was last logged.
        var failureLoggedAt: Double?
    }

    private static let fileSeconds = 2.0
    private static let failureLogSeconds = 300.0
    private static let maxDocumentBytes = ProviderClient.maxResponseBytes

    let source: Source
    let algorithms: Set<JWTAlgorithm>?
    private let environment: Environment
    private let state: Mutex<State>

    /// A file must have usable keys now. An issuer is not asked yet: its outage must not keep a member from starting.
    init(
        _ source: Source, algorithms: Set<JWTAlgorithm>?, _ environment: Environment
    ) throws(JWTError) {
        self.source = source
        self.algorithms = algorithms
        self.environment = environment
        let interval = if case .issuer(let issuer) = source { issuer.refreshSeconds } else { Self.fileSeconds }
        state = Mutex(State(schedule: RefreshSchedule(interval: interval)))
        if issuer == nil { try use(read()) } else { restore() }
    }

    var issuer: OpenIDIssuer? { if case .issuer(let issuer) = source { issuer } else { nil } }
    /// Nil until the issuer has been reached.
    var current: JWTKeySet? { state.withLock { $0.keys } }
    var endpoints: OpenIDEndpoints? { state.withLock { $0.endpoints } }
    package var isRefreshing: Bool { state.withLock { $0.schedule.isRunning } }

    @discardableResult
    func refreshIfDue() -> Bool {
        let now = environment.monotonic()
        guard state.withLock({ $0.schedule.begin(now: now) }) else { return false }
        OwnedThread(name: "keys") { [self] in refresh() }.detach()
        return true
    }

    /// Asks for newer keys than those that could not verify a token. Returns whether they may come, or have come.
    func demandKeys(for token: [UInt8], newerThan tried: JWTKeySet?) -> Bool {
        guard environment.directory != nil else { return false }
        let now = environment.monotonic()
        state.withLock { $0.schedule.demand(for: token.hashValue, now: now) }
        return refreshIfDue() || isRefreshing || current !== tried
    }

    private func refresh() {
        var failure: JWTError?
        do {
            let documents = try read()
            if documents != state.withLock({ $0.documents }) {
                try use(documents)
                environment.changes.add()
                log(.info, "key set has changed")
            }
            save(documents)
        } catch {
            failure = error
        }
        let now = environment.monotonic()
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

    private func read() throws(JWTError) -> Documents {
        switch source {
        case .issuer(let issuer):
            let discovery = try issuer.download(issuer.discoveryURL)
            let endpoints = try OpenIDEndpoints(discovery, of: issuer)
            return Documents(discovery: discovery, keys: try issuer.download(endpoints.keys))
        case .file(let path):
            do {
                return Documents(keys: try FileReading.read(path, maximum: Self.maxDocumentBytes, followLinks: true))
            } catch {
                throw JWTError("\(path): \(error.message)")
            }
        }
    }

    private func use(_ documents: Documents) throws(JWTError) {
        let keys = try JWTKeySet(file: documents.keys, algorithms: algorithms)
        var endpoints: OpenIDEndpoints?
        if let issuer { endpoints = try OpenIDEndpoints(documents.discovery, of: issuer) }
        if let skipped = keys.skipped { log(.warning, "key set has keys that are skipped", reason: skipped) }
        state.withLock {
            $0.documents = documents
            $0.keys = keys
            $0.endpoints = endpoints
        }
    }

    private func log(_ level: PluginLogEntry.Level, _ message: String, reason: String? = nil) {
        var fields: [(name: String, value: String)] =
            switch source {
            case .file(let path): [("file", path)]
            case .issuer(let issuer): [("issuer", issuer.url)]
            }
        if let reason { fields.append(("reason", reason)) }
        environment.log(PluginLogEntry(plugin: environment.plugin, level: level, message: message, fields: fields))
    }

    // MARK: Restarts

    /// Has the two documents of an issuer, each as a line of Base64.
    private var savedFile: AtomicFile? {
        guard let issuer, let directory = environment.directory else { return nil }
        let digest = HashFunction.sha256.hash(Array("\(environment.plugin) \(issuer.url) \(issuer.discoveryURL)".utf8))
        return AtomicFile(directory: directory, name: ".keys-\(Hex.encode(digest.bytes.prefix(8)))")
    }

    private var savedDocuments: Documents? {
        guard let text = try? savedFile?.read(maximum: 3 * Self.maxDocumentBytes) else { return nil }
        let lines = text.split(separator: "\n").compactMap { Base64.decode(Array($0.utf8)) }
        return lines.count == 2 ? Documents(discovery: lines[0], keys: lines[1]) : nil
    }

    /// The next refresh replaces a damaged file.
    private func restore() {
        if let savedDocuments { try? use(savedDocuments) }
    }

    private func save(_ documents: Documents) {
        guard let savedFile, documents != savedDocuments else { return }
        do {
            try savedFile.replace("\(Base64.encode(documents.discovery))\n\(Base64.encode(documents.keys))\n")
        } catch {
            log(.warning, "key set cannot be saved for a restart", reason: error.message)
        }
    }
}
