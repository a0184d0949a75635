import DequeModule
import MoonraftBase
import MoonraftPluginRuntime

/// The calls of one provider for one kind of caller: those with a login, or those without. Each kind has a state of its own,
/// so that strangers can neither fill the queue or the cache of the others, nor pause their calls.
struct ProviderState {
    /// A call that a connection must make.
    struct Job {
        let request: ProviderRequest
        let call: ProviderCall
        /// Whether it finds out if the provider is up again.
        let isProbe: Bool
    }

    enum Admission {
        /// The result is known at once.
        case finished(ProviderResult)
        /// - Parameter needsConnection: whether one more connection must begin to take jobs.
        case waiting(ProviderCall, needsConnection: Bool)
    }

    /// Each of them keeps its message in memory.
    static let maxWaitingRequests = 1024
    static let maxCacheBytes = 16 << 20
    /// After this many failures in a row, the provider counts as down.
    static let maxFailures = 5
    private static let bytesPerCacheEntry = 512

    private let options: ProviderOptions
    private var cache: [ProviderRequest: ProviderResponse] = [:]
    /// The keys of `cache` in the order in which they expire.
    private var cached: Deque<ProviderRequest> = []
    private var cacheBytes = 0
    /// The calls that are queued or running, and how many requests have joined each.
    private var calls: [ObjectIdentifier: (call: ProviderCall, requests: Int)] = [:]
    /// The newest of these calls for each request, and until when others may join it. Once it has begun, its response
    /// is as old as one from the cache.
    private var newest: [ProviderRequest: (call: ProviderCall, joinableUntil: Instant?)] = [:]
    private var queue: Deque<Job> = []
    private var connections = 0
    private(set) var waitingRequests = 0

    private var failures = 0
    private var pauses = Backoff(first: .seconds(1), max: .seconds(10))
    /// Set while the provider is down. The first call after this time is the probe.
    private var pausedUntil: Instant?
    private var isProbing = false
    /// Set if all failures in the row were those of this request. It may be their cause, so only its calls are paused.
    /// Otherwise a client that repeats it would take every probe, and lock all others out.
    private var suspect: ProviderRequest?

    init(_ options: ProviderOptions) { self.options = options }

    var isDown: Bool { pausedUntil != nil }
    var unfinishedCalls: [ProviderCall] { calls.values.map(\.call) }

    func cachedResponse(to request: ProviderRequest, now: Instant) -> ProviderResponse? {
        cache[request].flatMap { now < $0.expiry ? $0 : nil }
    }

    mutating func admit(_ request: ProviderRequest, now: Instant) -> Admission {
        if let response = cachedResponse(to: request, now: now) { return .finished(.success(response)) }
        let isProbe = isPaused(request)
        if isProbe, let pausedUntil, now < pausedUntil || isProbing {
            return .finished(.failure(ProviderFailure(.paused)))
        }
        guard waitingRequests < Self.maxWaitingRequests else { return .finished(.failure(ProviderFailure(.busy))) }
        waitingRequests += 1
        if let equal = newest[request], equal.joinableUntil.map({ now < $0 }) ?? true {
            calls[ObjectIdentifier(equal.call)]?.requests += 1
            return .waiting(equal.call, needsConnection: false)
        }
        let call = ProviderCall(deadline: now + options.timeout)
        calls[ObjectIdentifier(call)] = (call, 1)
        newest[request] = (call, nil)
        queue.append(Job(request: request, call: call, isProbe: isProbe))
        if isProbe { isProbing = true }
        let needsConnection = connections < options.maxConnections
        if needsConnection { connections += 1 }
        return .waiting(call, needsConnection: needsConnection)
    }

    /// The next job of a connection, and why it must fail without a call, if so. After nil, the connection takes no more jobs.
    mutating func nextJob(now: Instant) -> (job: Job, failure: ProviderFailure?)? {
        guard let job = queue.popFirst() else {
            connections -= 1
            return nil
        }
        newest[job.request]?.joinableUntil = now + options.cacheTime
        if isPaused(job.request) && !job.isProbe { return (job, ProviderFailure(.paused)) }
        // Under overload every call would otherwise begin just before its deadline, and none would succeed.
        return (job, job.call.deadline < now + options.timeout / 2 ? ProviderFailure(.busy) : nil)
    }

    /// - Returns: the result for the waiting requests.
    mutating func finish(_ job: Job, with result: ProviderResult, now: Instant) -> ProviderResult {
        waitingRequests -= calls.removeValue(forKey: ObjectIdentifier(job.call))?.requests ?? 0
        if newest[job.request]?.call === job.call { newest[job.request] = nil }
        if job.isProbe { isProbing = false }
        switch result {
        case .success(var response):
            noteResponse()
            response.expiry = now + options.cacheTime
            if options.cacheTime > .zero { keep(response, to: job.request, now: now) }
            return .success(response)
        case .failure(let failure):
            switch failure.kind {
            case .timeout, .unreachable, .tls, .serverError, .tooLarge: noteOutage(of: job, now: now)
            // The provider is there, and one caller's request may be the cause.
            case .redirect, .credentials, .throttled, .invalid: noteResponse()
            case .busy, .paused: break
            }
            return result
        }
    }

    private func isPaused(_ request: ProviderRequest) -> Bool { isDown && (suspect == nil || suspect == request) }

    private mutating func noteResponse() {
        suspect = nil
        failures = 0
        pauses.reset()
        pausedUntil = nil
    }

    private mutating func noteOutage(of job: Job, now: Instant) {
        suspect = failures == 0 || suspect == job.request ? job.request : nil
        failures += 1
        // The calls that began before the pause do not lengthen it.
        if isDown ? job.isProbe : failures >= Self.maxFailures { pausedUntil = now + pauses.next() }
    }

    private mutating func keep(_ response: ProviderResponse, to request: ProviderRequest, now: Instant) {
        let bytes = Self.bytes(request, response)
        // This also removes an earlier response to the same request, unless it is still valid.
        while let oldest = cached.first, let old = cache[oldest],
            old.expiry <= now || cacheBytes + bytes > Self.maxCacheBytes
        {
            cached.removeFirst()
            cache[oldest] = nil
            cacheBytes -= Self.bytes(oldest, old)
        }
        guard cacheBytes + bytes <= Self.maxCacheBytes, cache[request] == nil else { return }
        cache[request] = response
        cached.append(request)
        cacheBytes += bytes
    }

    private static func bytes(_ request: ProviderRequest, _ response: ProviderResponse) -> Int {
        bytesPerCacheEntry + request.byteCount + response.document.count
    }
}
