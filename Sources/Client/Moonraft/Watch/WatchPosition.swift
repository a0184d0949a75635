import AsyncAlgorithms
import MoonraftWire
import NIOCore
import Synchronization

/// How far a watch has come. It decides where a new stream begins, and which of its events are new.
struct WatchPosition {
    /// All changes up to this revision have been passed on. Nil before the first stream of a watch without a revision.
    private(set) var seen: Int64?
    /// The last change that was passed on, without a pair if it was a delete. A restored cluster has another one there.
    private(set) var witness: (key: Key, revision: Revision, keyValue: KeyValue?)?
    private var clusterID: UInt64?
    /// The events of this stream up to this revision are repeats.
    private var resumedAfter: Int64 = 0
    private var fragments: [Mvccpb_Event] = []

    init(seen: Int64? = nil, witness: (key: Key, revision: Revision, keyValue: KeyValue?)? = nil) {
        self.seen = seen
        self.witness = witness
    }

    /// One revision earlier than necessary. If a watch begins exactly at the compacted revision, etcd accepts it but may
    /// leave out a delete at that revision.
    var resumeRevision: Int64? { seen.map { max($0, 1) } }

    mutating func beginStream() {
        resumedAfter = seen ?? 0
        fragments = []
    }

    /// Takes the response that confirms a stream, and returns the revision after which its events are new.
    mutating func created(_ header: Etcdserverpb_ResponseHeader, requested: Int64) throws -> Revision {
        try check(cluster: header.clusterID)
        let revision = seen ?? (requested > 0 ? requested - 1 : header.revision)
        seen = revision
        return Revision(revision)
    }

    /// Takes the header of a linearizable read.
    mutating func check(current header: Etcdserverpb_ResponseHeader, isFutureAllowed: Bool) throws {
        try check(cluster: header.clusterID)
        guard let seen, header.revision < seen, !isFutureAllowed || witness != nil else { return }
        throw MoonraftError(.historyChanged, "the cluster is at revision \(header.revision), the watch after \(seen)")
    }

    private mutating func check(cluster id: UInt64) throws {
        if let clusterID, clusterID != id {
            throw MoonraftError(.historyChanged, "the endpoint leads to another cluster")
        }
        clusterID = id
    }

    /// Returns what is new in a response; nil for a fragment or a repeat.
    mutating func take(_ response: Etcdserverpb_WatchResponse) -> Etcdserverpb_WatchResponse? {
        fragments += response.events
        if response.fragment { return nil }
        if fragments.isEmpty {
            guard response.header.revision > 0 else { return nil }
            seen = max(seen ?? 0, response.header.revision)
            return response
        }
        var whole = response
        whole.events = fragments.filter { $0.kv.modRevision > resumedAfter }
        fragments = []
        guard let last = whole.events.last else { return nil }
        // Not the header's revision: while a watch catches up, etcd puts its newest revision there.
        seen = last.kv.modRevision
        witness = (Key(bytes: last.kv.key), Revision(last.kv.modRevision), last.type == .put ? KeyValue(last.kv) : nil)
        return whole
    }
}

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
