import MoonraftAPI
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftModuleKit
import NIOCore

/// Recognises the requests of one event loop that repeat an earlier one of their client without any gain. It keeps only hashes.
struct Repetitions {
    /// What makes two requests the same, and what must have changed for the second one to be of use.
    struct Fingerprint {
        let trouble: SilentTrouble
        var request = Hasher()
        var state = Hasher()
        /// The bytes that were hashed.
        var bytes = 0
    }

    private static let maxRequests = 2_048

    private var seen: [Int: (state: Int, time: NIODeadline)] = [:]

    mutating func isRepetition(_ fingerprint: Fingerprint, by client: String, at now: NIODeadline) -> Bool {
        var request = fingerprint.request
        request.combine(fingerprint.trouble)
        request.combine(client)
        let state = fingerprint.state.finalize()
        if seen.count >= Self.maxRequests { seen.removeAll(keepingCapacity: true) }
        guard let last = seen.updateValue((state, now), forKey: request.finalize()) else { return false }
        return last.state == state && now - last.time < fingerprint.trouble.maxInterval
    }
}

extension Repetitions.Fingerprint {
    private static let largeRange = (keys: 500, bytes: 1 << 20)
    /// A write of more keys or bytes is not compared.
    private static let maxWrite = (keys: 8, bytes: 256 << 10)

    /// Nil for a request that is not compared.
    init?(_ sample: RequestSample, in store: MVCCStore) {
        switch sample {
        case .read(let message):
            guard let range = try? RangeRequestView(message) else { return nil }
            var isLarge = false
            if !range.rangeEnd.isEmpty, !range.countOnly, !(1..<Int64(Self.largeRange.keys)).contains(range.limit) {
                let total = store.total(key: range.key, rangeEnd: range.rangeEnd)
                isLarge = total.keys >= Self.largeRange.keys || total.bytes >= Self.largeRange.bytes
            }
            self.init(trouble: isLarge ? .relisting : .polling, bytes: message.count)
            request.combine(bytes: message)
            if range.rangeEnd.isEmpty { state.combine(store.metadata(of: range.key)?.modRevision) }
        case .write(let batch):
            guard batch.events.count <= Self.maxWrite.keys, batch.bytes.count <= Self.maxWrite.bytes,
                !batch.events.contains(where: \.isDelete)
            else { return nil }
            self.init(trouble: .unchangedWrite, bytes: batch.bytes.count)
            for event in batch.events {
                batch.with(event.key) { request.combine(bytes: $0) }
                batch.with(event.record) {
                    if let record = try? KeyValueView($0) { state.combine(bytes: record.value) }
                }
                state.combine(event.lease)
            }
        case .failedTxn(let message):
            self.init(trouble: .conflict, bytes: message.count)
            message.withUnsafeBytes {
                if let key = (try? TxnRequestView($0))?.compare.first?.key { request.combine(bytes: key) }
            }
        case .watch(let key):
            self.init(trouble: .rewatching, bytes: key.count)
            request.combine(key)
        }
    }
}

/// A sign that a client does not get what it wants, although its calls succeed.
package enum SilentTrouble: Hashable, Sendable {
    /// The comparisons of a transaction have failed again on the same key.
    case conflict
    /// A write has stored what its keys had a moment ago.
    case unchangedWrite
    /// The same read again, although its key has not changed.
    case polling
    /// The same read of a large range again.
    case relisting
    /// A watch of the same key again.
    case rewatching
    /// A plugin has warned in a trailer, which most clients never show.
    case warning
    /// A lease was renewed after it had ended.
    case lateRenewal
    /// A lease that was being renewed has expired, although its client is connected.
    case lostLease
}

// When a sign of silent trouble is more than a healthy client shows, and what to say about it.

extension SilentTrouble {
    enum Bound: Equatable {
        /// So many in a minute.
        case count(Double)
        /// So many a second for a while, and this share of the calls of the client or of the method.
        case rate(Double, share: Double)
    }

    var bound: Bound {
        switch self {
        case .conflict, .unchangedWrite: .rate(5, share: 0.5)
        case .polling: .rate(100, share: 0.4)
        case .relisting: .rate(0.4, share: 0)
        case .rewatching: .rate(10, share: 0.4)
        case .warning: .count(15)
        // The holder of a lease that was revoked on purpose renews it once more.
        case .lateRenewal: .count(2)
        case .lostLease: .count(1)
        }
    }

    /// A request that comes again after a longer time is a heartbeat or a periodic check.
    var maxInterval: TimeAmount {
        switch self {
        case .unchangedWrite: .milliseconds(250)
        case .relisting: .seconds(3)
        default: .seconds(1)
        }
    }

    var concernsLease: Bool { self == .lateRenewal || self == .lostLease }

    /// Whether the client loses something. Otherwise it only wastes work, or may not care.
    var isHarmful: Bool { self == .conflict || concernsLease }

    /// - Parameter calls: which calls show it, as the subject of a sentence.
    func headline(calls: String, clients: String) -> String {
        switch self {
        case .conflict:
            "\(calls) change nothing, because their comparisons fail again and again on the same key, as in a compare-and-swap loop."
        case .unchangedWrite:
            "\(calls) write the same value again. This loop changes nothing, but adds revisions and wakes watchers."
        case .polling: "\(calls) repeat the same read: the client polls."
        case .relisting: "\(calls) list the same large range again and again."
        case .rewatching: "\(calls) create the same watcher again and again."
        case .warning: "\(calls) succeed with a warning of a plugin, which most clients do not show."
        case .lateRenewal:
            "Leases of \(clients) have ended before their renewals arrived, so their keys and locks are gone."
        case .lostLease:
            "Leases of \(clients) have expired although it is connected: its renewals have stopped, or come too late."
        }
    }

    var remedy: (advice: String, command: String) {
        switch self {
        case .conflict:
            (
                "Let the client read the key again and wait before it retries. If many compete for one key, use a lock or more keys.",
                "moonctl top"
            )
        case .unchangedWrite:
            ("Let the client skip a write that changes nothing. It may be reacting to its own events.", "moonctl top")
        case .polling, .relisting: ("Let the client read once, and then watch the keys.", "moonctl top")
        case .rewatching: ("Let the client keep its watch open.", "moonctl list watchers")
        case .warning: ("Fix the client before the rule is enforced, or correct the rule.", "moonctl plugin status")
        case .lateRenewal, .lostLease:
            (
                "See whether the client hangs or pauses. It should renew a lease after a third of its TTL.",
                "moonctl list leases"
            )
        }
    }

    var followsFrom: [Condition] {
        switch self {
        case .lateRenewal, .lostLease: [.notServing, .auditFails, .delay]
        case .polling, .rewatching: [.needlessLoad]
        case .conflict, .unchangedWrite, .relisting, .warning: []
        }
    }
}
