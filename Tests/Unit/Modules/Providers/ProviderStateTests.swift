import MoonraftBase
import MoonraftPluginRuntime
import MoonraftPluginSinks
import Testing

@testable import MoonraftProviders

/// The decisions about the calls of one provider, with a clock that the test moves.
struct ProviderStateTests {
    private struct Bench {
        var state: ProviderState
        var now = Instant.now

        init(cache: Duration = .seconds(10), connections: Int = 16) {
            var options = ProviderOptions(name: "p", url: "http://localhost")
            options.cacheTime = cache
            options.maxConnections = connections
            state = ProviderState(options)
        }

        /// `cached`, `call`, `queued or shared`, or the kind of the failure.
        mutating func ask(_ request: ProviderRequest) -> String {
            switch state.admit(request, now: now) {
            case .finished(.success): "cached"
            case .finished(.failure(let failure)): failure.kind.rawValue
            case .waiting(_, let needsConnection): needsConnection ? "call" : "queued or shared"
            }
        }

        mutating func ask(_ path: String) -> String { ask(ProviderRequest(path: path)) }

        /// Lets one connection take all jobs, and returns their results.
        @discardableResult
        mutating func respond(_ status: Int, body: String = "1") -> [String] {
            var results: [String] = []
            while let (job, failure) = state.nextJob(now: now) {
                let outcome =
                    failure.map(ProviderResult.failure)
                    ?? Result { () throws(ProviderFailure) in
                        try ProviderResponse(status: status, body: Array(body.utf8), to: job.request)
                    }
                switch state.finish(job, with: outcome, now: now) {
                case .success(let response): results.append("\(response.status)")
                case .failure(let failure): results.append(failure.kind.rawValue)
                }
            }
            return results
        }

        mutating func call(times: Int, status: Int) {
            for number in 0..<times {
                _ = ask("/\(status)/\(number)")
                respond(status)
            }
        }
    }

    @Test func equalRequestsShareOneCallAndThenItsResponseUntilItExpires() {
        var bench = Bench()
        #expect([bench.ask("/a"), bench.ask("/a")] == ["call", "queued or shared"])
        #expect(bench.respond(200) == ["200"])
        bench.now = bench.now + .seconds(9)
        #expect(bench.ask("/a") == "cached")
        bench.now = bench.now + .seconds(1)
        #expect(bench.ask("/a") == "call")
        bench.respond(404)
        #expect(bench.ask("/a") == "cached")
    }

    @Test(arguments: [(0, 0, "call"), (2, 1, "queued or shared"), (2, 2, "call")])
    func aRequestJoinsARunningCallOnlyIfItsResponseMayBeThatOld(cache: Int, age: Int, expected: String) {
        var bench = Bench(cache: .seconds(cache))
        #expect([bench.ask("/a"), bench.ask("/a")] == ["call", "queued or shared"])
        _ = bench.state.nextJob(now: bench.now)
        bench.now = bench.now + .seconds(age)
        #expect(bench.ask("/a") == expected)
    }

    @Test func requestsWithOtherCredentialsAreNotEqual() {
        var bench = Bench()
        let requests = ["ann", "bob"].map { token in
            var request = ProviderRequest()
            request.headers = [HTTPHeader(name: "authorization", value: token)]
            return request
        }
        _ = bench.ask(requests[0])
        bench.respond(200)
        #expect(requests.map { bench.ask($0) } == ["cached", "call"])
    }

    @Test func failuresAreNotCachedAndNothingIsWithoutACacheTime() {
        for (cache, status) in [(Duration.seconds(10), 503), (.zero, 200)] {
            var bench = Bench(cache: cache)
            _ = bench.ask("/a")
            bench.respond(status)
            #expect(bench.ask("/a") == "call")
        }
    }

    @Test func aFullCacheDropsItsOldestResponses() {
        var bench = Bench()
        let count = (ProviderState.maxCacheBytes >> 20) + 1
        let requests = (0..<count).map { number in
            var request = ProviderRequest(path: "/\(number)")
            request.body = Array(repeating: 0, count: 1 << 20)
            return request
        }
        for request in requests {
            _ = bench.ask(request)
            bench.respond(200)
        }
        #expect(
            [bench.ask(requests[count - 1]), bench.ask(requests[2]), bench.ask(requests[0])] == [
                "cached", "cached", "call",
            ])
    }

    @Test func aBurstQueuesUpToTheBoundOfWaitingRequests() {
        var bench = Bench(connections: 1)
        let admitted = (0...ProviderState.maxWaitingRequests).map { bench.ask("/\($0 / 2)") }
        #expect(admitted.filter { $0 != "queued or shared" } == ["call", "busy"])
        #expect(bench.respond(200) == Array(repeating: "200", count: ProviderState.maxWaitingRequests / 2))
        #expect(bench.state.waitingRequests == 0 && bench.ask("/new") == "call")
    }

    @Test func aCallThatHasQueuedForHalfItsTimeIsDroppedWithoutAnOutage() {
        var bench = Bench(connections: 1)
        for number in 0..<9 { _ = bench.ask("/\(number)") }
        bench.now = bench.now + .milliseconds(1001)
        _ = bench.ask("/fresh")
        #expect(bench.respond(200) == Array(repeating: "busy", count: 9) + ["200"])
    }

    @Test func aProviderThatIsDownGetsOneProbeAtGrowingIntervals() {
        var bench = Bench()
        bench.call(times: ProviderState.maxFailures, status: 503)
        #expect(bench.ask("/a") == "paused")
        bench.now = bench.now + .seconds(1)
        #expect([bench.ask("/a"), bench.ask("/b")] == ["call", "paused"])
        bench.respond(503)
        bench.now = bench.now + .seconds(1)
        #expect(bench.ask("/a") == "paused")
        bench.now = bench.now + .seconds(1)
        #expect(bench.ask("/a") == "call")
        bench.respond(200)
        #expect([bench.ask("/b"), bench.ask("/c")] == ["call", "call"])
    }

    @Test func aRequestThatAlwaysFailsDoesNotLockOthersOut() {
        var bench = Bench()
        for _ in 0..<ProviderState.maxFailures {
            _ = bench.ask("/bad")
            bench.respond(500)
        }
        #expect([bench.ask("/bad"), bench.ask("/a"), bench.ask("/b")] == ["paused", "call", "call"])
        #expect(bench.respond(500) == ["server_error", "paused"], "a second request fails, so it is an outage")
        #expect(bench.ask("/c") == "paused")
    }

    @Test func anOutageFailsTheQueuedCallsButKeepsTheCache() {
        var bench = Bench(connections: 1)
        bench.call(times: 1, status: 200)
        for number in 0..<7 { _ = bench.ask("/\(number)") }
        #expect(bench.respond(500).suffix(3) == ["server_error", "paused", "paused"])
        #expect(bench.ask("/200/0") == "cached")
    }

    @Test(arguments: [301, 401, 403, 404, 429]) func aRejectionIsNoOutage(status: Int) {
        var bench = Bench()
        bench.call(times: ProviderState.maxFailures - 1, status: 503)
        bench.call(times: 3 * ProviderState.maxFailures, status: status)
        bench.call(times: ProviderState.maxFailures - 1, status: 502)
        #expect(bench.ask("/a") == "call")
    }
}
