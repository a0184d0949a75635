import CMoonraftCurl
import MoonraftBase
import MoonraftHTTPClient
import MoonraftLogging
import MoonraftMetrics
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftTLS
import MoonraftThreads
import Synchronization

/// A provider that is reached over HTTP. Each call in progress has a thread, so one that hangs delays no other.
final class HTTPProvider: DeclaredProvider {
    struct Statistics {
        /// By `ok`, `rejected`, or the kind of the failure.
        var results: [String: UInt64] = ["ok": 0]
        var cacheHits: UInt64 = 0
        var waitingRequests = 0
        var isUp = true
    }

    private struct Shared {
        var identified: ProviderState
        var anonymous: ProviderState
        /// At most as many as there were calls at once.
        var idleConnections: [ProviderConnection] = []
        var statistics = Statistics()
        var isStopped = false
        private var isReportedDown = false
        private var nextOutageReport = Instant.distantPast

        init(_ options: ProviderOptions) {
            identified = ProviderState(options)
            anonymous = ProviderState(options)
        }

        subscript(isAnonymous: Bool) -> ProviderState {
            get { isAnonymous ? anonymous : identified }
            _modify { if isAnonymous { yield &anonymous } else { yield &identified } }
        }

        mutating func count(_ result: ProviderResult) {
            let label =
                switch result {
                case .success(let response): response.status < 400 ? "ok" : "rejected"
                case .failure(let failure): failure.kind.rawValue
                }
            statistics.results[label, default: 0] += 1
        }

        /// Whether the log must say that the provider is down, or up again. It can alternate with every few calls.
        mutating func takeReport(now: Instant) -> Bool {
            guard isReportedDown == statistics.isUp, isReportedDown || now >= nextOutageReport else { return false }
            isReportedDown.toggle()
            if isReportedDown { nextOutageReport = now + HTTPProvider.outageReportInterval }
            return true
        }
    }

    private static let outageReportInterval = Duration.seconds(10)
    private static let stopped = ProviderFailure(.unreachable, "the member stops")

    let options: ProviderOptions
    /// Threads observe it only while they hold the lock.
    let durations = DurationHistogram(HistogramBuckets(start: 0.001, factor: 2, count: 16))
    private let url: HTTPURL
    private let files: ProviderFiles
    private let log: @Sendable (PluginLogEntry) -> Void
    private let threads = CachedThreadPool(name: "provider")
    private let shared: Mutex<Shared>

    init(_ options: ProviderOptions, log: @escaping @Sendable (PluginLogEntry) -> Void) throws(HostError) {
        do { url = try HTTPURL(options.url) } catch { throw HostError("url \(error.message)") }
        guard url.isSecure || (options.authorities == nil && options.certificate == nil) else {
            throw HostError("ca and cert need a url with https://")
        }
        self.options = options
        self.log = log
        files = ProviderFiles(options)
        shared = Mutex(Shared(options))
    }

    var statistics: Statistics {
        shared.withLock { shared in
            var statistics = shared.statistics
            statistics.waitingRequests = shared.identified.waitingRequests + shared.anonymous.waitingRequests
            return statistics
        }
    }

    func cachedResult(of request: ProviderRequest, isAnonymous: Bool) -> ProviderResult? {
        let now = Instant.now
        return shared.withLock { shared in
            let response =
                isAnonymous
                ? shared.anonymous.cachedResponse(to: request, now: now)
                : shared.identified.cachedResponse(to: request, now: now)
            if response != nil { shared.statistics.cacheHits += 1 }
            return response.map(Result.success)
        }
    }

    func call(_ request: ProviderRequest, isAnonymous: Bool) -> ProviderCall {
        let admission = shared.withLock { shared -> ProviderState.Admission in
            if shared.isStopped { return .finished(.failure(Self.stopped)) }
            let admission = shared[isAnonymous].admit(request, now: .now)
            if case .finished(.failure(let failure)) = admission { shared.count(.failure(failure)) }
            return admission
        }
        switch admission {
        case .finished(let result): return ProviderCall(finishedWith: result)
        case .waiting(let call, let needsConnection):
            if needsConnection { threads.submit { [self] in work(isAnonymous: isAnonymous) } }
            return call
        }
    }

    /// Fails all calls, so that none comes back to an event loop that has ended.
    func stop() {
        let calls = shared.withLock { shared in
            shared.isStopped = true
            return shared.identified.unfinishedCalls + shared.anonymous.unfinishedCalls
        }
        for call in calls { call.finish(.failure(Self.stopped)) }
    }

    // MARK: On the thread of a connection

    private func work(isAnonymous: Bool) {
        while let (job, failure) = shared.withLock({ $0[isAnonymous].nextJob(now: .now) }) {
            let start = Instant.now
            let outcome = failure.map(ProviderResult.failure) ?? send(job.request)
            let (result, isDown, isNews) = shared.withLock { shared in
                let now = Instant.now
                let result = shared[isAnonymous].finish(job, with: outcome, now: now)
                let isDown = shared[isAnonymous].isDown
                shared.count(result)
                guard failure == nil else { return (result, isDown, false) }
                durations.observe(now - start)
                shared.statistics.isUp = !isDown
                return (result, isDown, shared.takeReport(now: now))
            }
            job.call.finish(result)
            if isNews { report(isDown: isDown, after: result) }
        }
    }

    private func send(_ request: ProviderRequest) -> ProviderResult {
        let connection = shared.withLock { $0.idleConnections.popLast() } ?? ProviderConnection()
        let result = Result { () throws(ProviderFailure) in try connection.send(request, to: url, options, files) }
        // The cause of a failure may be an old address, which the connection would keep.
        if case .success = result { shared.withLock { $0.idleConnections.append(connection) } }
        return result
    }

    private func report(isDown: Bool, after result: ProviderResult) {
        var fields = [("provider", options.name), ("url", url.origin)]
        if isDown, case .failure(let failure) = result { fields.append(("reason", failure.description)) }
        // Meaning: The member has paused its calls to a provider after several failures in a row, or has resumed them.
        // See the [runbook](runbook.md#a-provider-does-not-respond).
        log(
            PluginLogEntry(
                plugin: options.plugin, level: isDown ? .warning : .info,
                message: isDown ? "provider is down" : "provider responds again", fields: fields))
    }
}

/// Makes calls with libcurl, over one persistent connection. It blocks, and follows no redirect.
///
/// Unchecked: its owner is the thread that has taken it from its ``HTTPProvider``.
final class ProviderConnection: @unchecked Sendable {
    /// Only a new connection looks the name up, and the old address may go on responding.
    private static let maxAge = Duration.seconds(30)

    private let owner = ThreadOwner()
    private let curl = moonraft_curl_create()
    private var expiry = ContinuousClock.now + ProviderConnection.maxAge

    deinit { if let curl { moonraft_curl_free(curl) } }

    func send(_ request: ProviderRequest, to url: HTTPURL, _ options: ProviderOptions, _ files: ProviderFiles)
        throws(ProviderFailure)
        -> ProviderResponse
    {
        owner.assertCurrent()
        defer { owner.release() }
        guard let curl else { throw ProviderFailure(.unreachable, "libcurl cannot start") }
        if .now >= expiry {
            moonraft_curl_disconnect(curl)
            expiry = .now + Self.maxAge
        }
        let tls = try files.tls()
        for header in try Self.headers(of: request, options, files) {
            // For libcurl, "name;" is an empty header.
            moonraft_curl_add_header(curl, header.value.isEmpty ? "\(header.name);" : "\(header.name): \(header.value)")
        }
        // Otherwise libcurl would wait for "100 Continue" before it sends a long body.
        moonraft_curl_add_header(curl, "Expect:")
        Curl.use(authorities: tls.authorities, certificate: tls.certificate, key: tls.key, curl)
        moonraft_curl_limit_time(curl, Int(options.timeout.wholeMilliseconds), 0)
        let raw = moonraft_curl_send(
            curl, request.method.rawValue, Self.address(of: request, below: url), request.body, request.body.count,
            options.maxResponseBytes, Int(options.timeout.inSeconds) + 1)
        // Only a success needs its whole body.
        guard raw.status != 0 || raw.head_status >= 300 else { throw Self.failure(raw) }
        let body = Array(UnsafeRawBufferPointer(start: raw.body, count: raw.count))
        return try ProviderResponse(status: raw.head_status, body: body, to: request)
    }

    /// The script's path follows that of the URL, and so does its query.
    static func address(of request: ProviderRequest, below url: HTTPURL) -> String {
        var path = url.target.prefix { $0 != "?" }
        let query = [url.target.dropFirst(path.count + 1), request.query[...]].filter { !$0.isEmpty }
        if path.hasSuffix("/") && !request.path.isEmpty { path.removeLast() }
        return url.origin + path + request.path + (query.isEmpty ? "" : "?" + query.joined(separator: "&"))
    }

    /// A script can send a credential in place of the binding's, but cannot replace its other headers.
    static func headers(of request: ProviderRequest, _ options: ProviderOptions, _ files: ProviderFiles)
        throws(ProviderFailure) -> [HTTPHeader]
    {
        var candidates = request.headers.filter { $0.name == "authorization" }
        if candidates.isEmpty, let token = try files.token() {
            candidates.append(HTTPHeader(name: "authorization", value: "Bearer " + token))
        }
        candidates += options.headers + request.headers + [HTTPHeader(name: "user-agent", value: "moonraft")]
        if !request.wantsText { candidates.append(HTTPHeader(name: "accept", value: "application/json")) }
        if request.method == .post { candidates.append(HTTPHeader(name: "content-type", value: "application/json")) }
        var names: Set<String> = []
        return candidates.filter { names.insert($0.name).inserted }
    }

    private static func failure(_ raw: moonraft_curl_response) -> ProviderFailure {
        if raw.is_unanswered != 0 { return ProviderFailure(.timeout) }
        if raw.head_status != 0 && raw.is_error_permanent != 0 { return ProviderFailure(.tooLarge) }
        return ProviderFailure(raw.is_tls_error != 0 ? .tls : .unreachable, String(cString: raw.error))
    }
}

/// The token and the certificates of a provider, which are rotated. Any thread but an event loop.
struct ProviderFiles: Sendable {
    private let tokenFile: FollowedFiles<String, PluginError>?
    private let tlsFiles: FollowedFiles<TLSMaterial, TLSFiles.Problem>?

    init(_ options: ProviderOptions) {
        tokenFile = options.tokenFile.map { path in
            FollowedFiles("credentials of a provider", at: [path]) { () throws(PluginError) in try Self.token(in: path)
            }
        }
        var files = TLSFiles()
        files.authorities = options.authorities ?? ""
        files.certificate = options.certificate ?? ""
        files.key = options.key ?? ""
        tlsFiles = files == TLSFiles() ? nil : files.follow(TLSContext.Options(.client))
    }

    func token() throws(ProviderFailure) -> String? {
        do { return try tokenFile?.newest() } catch { throw ProviderFailure(.credentials, "\(error)") }
    }

    func tls() throws(ProviderFailure) -> TLSContext.Options {
        let material: TLSMaterial?
        do { material = try tlsFiles?.newest() } catch { throw ProviderFailure(.tls, "\(error)") }
        return material?.options ?? TLSContext.Options(.client)
    }

    private static func token(in path: String) throws(PluginError) -> String {
        var bytes: [UInt8]
        do { bytes = try SecretFile(path).secret } catch { throw PluginError(file: path, message: error.message) }
        while let last = bytes.last, last <= 0x20 { bytes.removeLast() }
        guard !bytes.isEmpty, bytes.allSatisfy({ (0x20..<0x7F).contains($0) }) else {
            throw PluginError(file: path, message: "does not hold one line of ASCII text")
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
