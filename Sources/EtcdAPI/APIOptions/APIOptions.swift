// The options are a target of their own, so Settings can fill them without waiting for the API to compile.

import MoonraftPeering
import MoonraftRPC
import NIOCore
import Synchronization

/// Limits and options of the API. Names in brackets are the settings that replace a value in a running server.
package struct APIOptions: Sendable {
    /// Longest request in bytes (`limits.max-request-bytes`).
    package var maxRequestBytes = MessageLimits.requestBytes
    /// Operations of one transaction (`limits.max-txn-ops`).
    package var maxTxnOps: Int {
        get { live.maxTxnOps.load(ordering: .relaxed) }
        nonmutating set { live.maxTxnOps.store(newValue, ordering: .relaxed) }
    }
    /// The work of a transaction that writes (`limits.max-txn-steps`).
    package var maxTxnSteps: Int {
        get { live.maxTxnSteps.load(ordering: .relaxed) }
        nonmutating set { live.maxTxnSteps.store(newValue, ordering: .relaxed) }
    }
    /// `fairness.prefix-weights`
    package var prefixWeights: [String: Double] = [:]
    /// The shortest TTL of a lease. A request for less gets this TTL (etcd: 1.5 election timeouts, rounded up).
    package var minimumLeaseTTLSeconds: Int64 = 2
    /// Nil: no quota (`storage.quota`).
    package var quotaBytes: Int64? {
        get {
            let bytes = live.quotaBytes.load(ordering: .relaxed)
            return bytes < 0 ? nil : bytes
        }
        nonmutating set { live.quotaBytes.store(newValue ?? -1, ordering: .relaxed) }
    }
    /// How long a write waits for a compaction if it does not fit into the quota. It is below the
    /// 5 s that etcdctl waits for a response.
    package var maxSpaceWait = Duration.seconds(3)
    /// Idle time after which a watcher gets a progress notification, if its client asked for them
    /// (`watch.progress-notify-interval`).
    package var progressNotifyInterval = Duration.seconds(600)
    /// Events queued for one loop's watchers (`limits.event-bus-queue`).
    package var eventQueueLength = 8_192
    package var eventQueueBytes = 64 << 20
    /// A revision with more events is sent in parts. Watchers do not share those, so the limit is as high as a step of about
    /// 15 ms allows.
    package var maxWatchBatchEvents = 16_384
    /// Longest response in bytes; a longer one is rejected (`limits.max-response-bytes`).
    package var maxResponseBytes = Int(Int32.max)
    /// Longest response that cannot be sent in parts. This limit and the next two follow from `limits.memory`.
    package var maxBuiltResponseBytes = 256 << 20
    /// The largest `SharedWindow`.
    package var maxProposalWindowBytes = 32 << 20
    /// While more bytes wait for the database, only writes within the reserved capacity of their client are proposed.
    package var maxBacklogBytes = 32 << 20
    /// The maximum number of watchers on one stream. Further ones are cancelled at once.
    package var maxWatchersPerStream = 1_000_000
    /// Writes wait while more than this many committed entries wait to be applied. The limit is high because
    /// a new leader commits all waiting entries at once.
    package var maxApplyLag: UInt64 = 50_000
    /// Unary requests slower than this are logged; `.never` turns the log off (`log.slow-request`).
    package var slowRequestTime = Duration.milliseconds(300)
    /// Whether `/metrics` has `grpc_server_handling_seconds` (`metrics.level`).
    package var servesCallDurations = false
    /// The maximum number of keys that a range may examine on the event loop. Larger ranges go to the range thread.
    package var maxLoopRangeKeys: Int64 = 2_000

    /// How long a request that can be served without a leader waits for one, to check that its user still has
    /// permission.
    package var leaderWait = TimeAmount.seconds(1)
    /// Issues and verifies signed tokens (`auth.token`). Nil for simple tokens.
    package var signedTokens: SignedTokens?
    /// The bcrypt cost of new password hashes (`auth.bcrypt-cost`).
    package var passwordCost = 10
    /// `auth.anonymous-status-and-keepalive`
    package var allowsAnonymousStatusAndKeepAlive = false
    /// `auth.password-change-ends-watches`
    package var passwordChangeEndsWatches = true
    /// Whether clients with TLS must present a certificate (`client-cert-auth`, `trusted-ca-file`).
    package var asksForClientCertificates = false
    /// Rules for requests over HTTP (`clients.json-gateway`, `clients.cors`, `clients.hosts`).
    package var http = HTTPAccess()

    private let live = LiveOptions()

    package init() {}
}

/// Rules for requests over HTTP.
package struct HTTPAccess: Sendable {
    /// Whether `/v3/…` is served (`clients.json-gateway`).
    package var hasGateway = true
    /// Other origins whose pages may send requests (`clients.cors`). With `*`: all.
    package var origins: Set<String> = [] { didSet { allowsAllOrigins = origins.contains("*") } }
    /// Allowed host names for requests without TLS (`clients.hosts`). With `*`: all. If it is empty, only browsers on this
    /// machine are restricted, to ``ownHosts``.
    package var hosts: Set<String> = [] { didSet { allowsAllHosts = hosts.contains("*") } }
    /// The names of this member, in lower case, besides `localhost` and its addresses.
    package var ownHosts: Set<String> = []
    package private(set) var allowsAllOrigins = false
    package private(set) var allowsAllHosts = false

    package init() {}
}

/// The options that can change while the server runs. All copies of an ``APIOptions`` share them.
final class LiveOptions: Sendable {
    /// Negative for no quota.
    let quotaBytes = Atomic<Int64>(-1)
    let maxTxnOps = Atomic(128)
    let maxTxnSteps = Atomic(750_000)
}

/// Signs and verifies stateless tokens (etcd's `--auth-token=jwt`).
package struct SignedTokens: Sendable {
    /// Nil if this member has only the public key.
    package let sign: @Sendable (_ user: String, _ revision: UInt64) -> String?
    /// Nil if the token is not valid.
    package let verify: @Sendable (_ token: [UInt8]) -> (user: String, revision: UInt64)?

    package init(
        sign: @escaping @Sendable (String, UInt64) -> String?,
        verify: @escaping @Sendable ([UInt8]) -> (user: String, revision: UInt64)?
    ) {
        self.sign = sign
        self.verify = verify
    }
}
