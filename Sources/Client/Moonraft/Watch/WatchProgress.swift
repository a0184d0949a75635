import AsyncAlgorithms
import MoonraftWire
import NIOCore
import Synchronization

/// Finds out whether a watch has reached a revision. A member that has stopped applying keeps its watches open and responds
/// to health checks, so silence proves nothing. Kubernetes' watch cache asks in the same way.
final class WatchProgress: Sendable {
    /// The watch id of the response to a progress request.
    static let streamID: Int64 = -1
    /// A member responds with the revision that it has at that moment, or not at all while the watch catches up.
    private static let pause = Duration.milliseconds(100)

    /// For the watch's present stream.
    let requests = AsyncChannel<ByteBuffer>()
    private let state = Mutex((reached: Int64(0), advance: OneShot<Void>()))

    /// The consumer has got all changes up to this revision.
    func note(_ revision: Int64) {
        state.withLock { state -> OneShot<Void>? in
            guard revision > state.reached else { return nil }
            defer { state = (revision, OneShot()) }
            return state.advance
        }?.resolve(())
    }

    /// Returns false if the watch stays before the revision, and makes no progress for `patience`.
    func reaches(_ revision: Int64, patience: Duration) async throws -> Bool {
        if state.withLock({ $0.reached }) >= revision { return true }
        let request = try Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }.encoded()
        return try await inBackground { [requests] in
            repeat { await requests.send(request) } while (try? await Task.sleep(for: Self.pause)) != nil
        } during: {
            while true {
                let (reached, advance) = state.withLock { $0 }
                if reached >= revision { return true }
                let hasAdvanced = await advance.wait(until: patience.fromNow) != nil
                try Task.checkCancellation()
                if !hasAdvanced { return false }
            }
        }
    }
}
