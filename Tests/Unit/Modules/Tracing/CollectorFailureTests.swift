import Testing

@testable import MoonraftTracing

@Suite struct CollectorFailureTests {
    private func http(_ status: Int, after seconds: Int = 0, _ body: String = "") -> CollectorFailure {
        CollectorFailure(httpStatus: status, retryAfterSeconds: seconds, body: body.utf8)
    }

    @Test func onlyWhatOTLPPermitsIsRepeated() {
        #expect((300..<600).filter { http($0).isRetryable } == [429, 502, 503, 504])
        #expect((-1...17).filter { CollectorFailure(grpcCode: $0).isRetryable } == [1, 4, 10, 11, 14, 15])
    }

    @Test func theCollectorChoosesThePauseWithinALimit() {
        #expect(http(429, after: 7).retryAfter == .seconds(7))
        #expect(http(503, after: .max).retryAfter == CollectorFailure.maxRetryAfter)
    }

    @Test func aRejectionOnOneRouteOutweighsAClosedConnectionOnTheOther() {
        let closed = CollectorFailure(reason: "closed")
        let both = CollectorFailure(all: [closed, http(422, "a header is missing\n")])
        #expect(!both.isRetryable && both.reason == "closed; status 422: a header is missing")
        #expect(CollectorFailure(all: [closed, closed]).isRetryable)
    }
}
