import NIOCore
import Testing

@testable import MoonraftRPC

/// Limits on what a peer may send without asking for any work, tested without a socket.
@Suite struct ConnectionGuardTests {
    private let now = NIODeadline.uptimeNanoseconds(1_000_000_000)

    private func guarded(_ change: (inout RPCServerConfiguration) -> Void) -> ConnectionGuard {
        var limits = RPCServerConfiguration()
        limits.controlFramesPerSecond = 0
        limits.resetsPerSecond = 0
        limits.provokedResetsPerSecond = 0
        change(&limits)
        return ConnectionGuard(limits, now: now)
    }

    /// The text of the violation; nil if there is none.
    private func violation(_ event: () throws -> Void) -> String? {
        do { try event() } catch { return (error as? Violation).map { "\($0.message)" } }
        return nil
    }

    @Test func resetsHaveTheirOwnBurst() throws {
        var peer = guarded {
            $0.maxResetBurst = 3
            $0.maxControlFrameBurst = 1
        }
        for _ in 0..<3 { try peer.cancelled(.untouched, now: now) }
        #expect(violation { try peer.cancelled(.untouched, now: now) } == "too_many_resets")
        try peer.controlFrame(now: now)
    }

    /// After the response a client can end a stream only by cancelling it, and a deadline may pass because the server
    /// was slow. Neither counts.
    @Test func onlyCancellationsBeforeTheServerCouldRespondCount() throws {
        var peer = guarded { $0.maxResetBurst = 1 }
        for _ in 0..<1000 { try peer.cancelled(.served, now: now) }
        try peer.cancelled(.untouched, now: now)
        #expect(violation { try peer.cancelled(.untouched, now: now) } != nil)
    }

    /// After a pause of the process, everything that was sent in the meantime is read at once.
    @Test func aPauseSavesUpCancellations() throws {
        var peer = guarded {
            $0.maxResetBurst = 1
            $0.resetsPerSecond = 10
            $0.savedResetSeconds = 60
        }
        let later = now + .seconds(5)
        for _ in 0..<51 { try peer.cancelled(.untouched, now: later) }
        #expect(violation { try peer.cancelled(.untouched, now: later) } != nil)
    }

    @Test func whatWasOnItsWayToAStreamEndedEarlyIsNoNoise() throws {
        var peer = guarded {
            $0.maxControlFrameBurst = 1
            $0.initialWindowBytes = 100_000
            $0.connectionWindowBytes = 150_000
        }
        peer.endedEarly()
        try peer.ignored(100_000, now: now)
        // Many streams together cannot send more than the connection's window.
        for _ in 0..<10 { peer.endedEarly() }
        try peer.ignored(150_000, now: now)
        #expect(violation { try peer.ignored(3000, now: now) } != nil)
    }

    @Test func tinyFramesAreNoiseUnlessTheyCompleteSomething() throws {
        var peer = guarded { $0.maxControlFrameBurst = 2 }
        for _ in 0..<100 {
            try peer.data(5, now: now)
            peer.messageCompleted()
            try peer.data(64, now: now)
        }
        for _ in 0..<2 { try peer.data(63, now: now) }
        #expect(violation { try peer.data(63, now: now) } == "too_many_control_frames")
    }

    @Test func responsesPayForControlFrames() throws {
        var peer = guarded { $0.maxControlFrameBurst = 4 }
        for _ in 0..<4 { try peer.controlFrame(now: now) }
        peer.sentHeadersOrData()
        for _ in 0..<4 { try peer.controlFrame(now: now) }
        #expect(violation { try peer.controlFrame(now: now) } != nil)
    }

    @Test func eachKibibyteOnAClosedStreamIsCharged() throws {
        var peer = guarded { $0.maxControlFrameBurst = 2 }
        try peer.ignored(2049, now: now)
        try peer.ignored(1023, now: now)
        #expect(violation { try peer.ignored(1, now: now) } != nil)
    }

    @Test func aFrameThatConcernsAllStreamsCostsByTheirNumber() throws {
        var peer = guarded { $0.maxControlFrameBurst = 2 }
        for _ in 0..<100 { try peer.visits(streams: 63, now: now) }
        try peer.visits(streams: 128, now: now)
        #expect(violation { try peer.visits(streams: 64, now: now) } != nil)
    }

    @Test func inflatingFarBeyondWhatCameIsCharged() throws {
        var peer = guarded { $0.maxControlFrameBurst = 2100 }
        for _ in 0..<1000 { try peer.inflated(1 << 20, from: 1 << 16, now: now) }
        for _ in 0..<2 { try peer.inflated(1 << 20, from: 1000, now: now) }
        #expect(violation { try peer.inflated(1 << 20, from: 1000, now: now) } == "too_many_inflated_bytes")
    }

    @Test func rejectionsThatThePeerProvokesAreCounted() throws {
        var peer = guarded { $0.maxProvokedResetBurst = 2 }
        try peer.provoked("too_many_stream_errors", now: now)
        try peer.provoked("header list too large", now: now)
        #expect(violation { try peer.provoked("too_many_stream_errors", now: now) } == "too_many_stream_errors")
        #expect(violation { try peer.provoked("too_many_stream_errors", now: now + .seconds(10)) } != nil)
    }
}
