import FoundationEssentials
import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftMVCC
import MoonraftModuleKit
import MoonraftRPC
import MoonraftThreads
import NIOCore

/// Counts the failed, slow and futile calls and the refused connections of one event loop, and keeps the slowest calls, until the
/// monitor takes them.
final class OutcomeCounter: TroubleObserver {
    /// It is cheap to make, because an overloaded member counts every call here.
    private struct Key: Hashable {
        /// Empty for the clients beyond ``maxRows``.
        var client: String
        /// Nil for a connection.
        var method: Method?
        /// `ok` for a slow call.
        var code = RPCCode.ok
        var plugin: String?
        var refusal: ConnectionRefusal?
        var trouble: SilentTrouble?
        /// Whether it counts only the requests that were examined.
        var isSampled = false
    }

    /// The first call of a row gives it its status, address and prefix.
    private struct Row {
        let status: RPCStatus
        let peer: PeerAddress
        var prefix: [UInt8] = []
        var count = 0
        var time = Duration.zero
        var steps = CallSteps()
    }

    /// Further clients share their rows, of which methods, codes and plugins allow only so many.
    private static let maxRows = 64
    private static let maxMessageBytes = 300

    private static let maxSlowest = 5
    private static let minSlowest = TimeAmount.milliseconds(1)

    /// The requests that are examined for repetition between two samples of the monitor. A large one counts as several.
    private static let sampleBudget = 512
    private static let bytesPerSample = 4_096
    /// A lease that was renewed less often may be meant to expire.
    private static let minRenewals = 2

    private let requests: RequestObserver
    private let store: MVCCStore
    /// The services of the loop own it.
    private weak let context: LoopContext?
    private var repetitions = Repetitions()
    private var examined = 0
    private var rows: [Key: Row] = [:]
    /// The slowest first.
    private var slowest: [SlowCall] = []

    init(observing context: LoopContext, _ store: MVCCStore) {
        self.context = context
        self.store = store
        requests = context.observer
        requests.sampleBudget = Self.sampleBudget
        requests.floor = Self.minSlowest
        requests.trouble = self
    }

    func ended(_ call: ServerCall, with code: RPCCode, after time: TimeAmount) {
        let method = Method(call)
        if method.asksAllMembers { return }
        if code == .ok, !method.isQuick { return }
        // A stream, or a wait for a lock, lasts until its client or its member ends it.
        let isInterrupted = code == .cancelled || code == .deadlineExceeded || code == .unavailable
        if isInterrupted, method.flow != .unary || method.waitsForOthers { return }
        note(call, code == call.code ? call.status : RPCStatus(code, "the client gave up"), time: Duration(time))
    }

    func failed(_ call: ServerCall, _ status: RPCStatus) { note(call, status, time: .zero) }

    func warned(_ call: ServerCall, _ warning: String) { noticed(.warning, in: call, warning) }

    func renewedTooLate(_ call: ServerCall, lease: Int64) {
        noticed(.lateRenewal, in: call, "lease \(lease.hexadecimal)")
    }

    func noticed(_ trouble: SilentTrouble, in call: ServerCall, _ message: String) {
        note(trouble, in: call, message, isSampled: false)
    }

    func examine(_ sample: RequestSample, of call: ServerCall) {
        let fingerprint = Repetitions.Fingerprint(sample, in: store)
        examined += 1
        requests.sampleBudget -= 1 + (fingerprint?.bytes ?? 0) / Self.bytesPerSample
        guard let fingerprint, repetitions.isRepetition(fingerprint, by: call.client.name, at: call.loop.now) else {
            return
        }
        note(fingerprint.trouble, in: call, "", isSampled: true)
    }

    private func note(_ trouble: SilentTrouble, in call: ServerCall, _ message: String, isSampled: Bool) {
        let key = Key(client: call.client.name, method: Method(call), trouble: trouble, isSampled: isSampled)
        update(key, Row(status: RPCStatus(.ok, message), peer: call.peer, prefix: call.prefixAccount?.name ?? [])) {
            _ in
        }
    }

    /// Counts those of the leases that a client of this loop was renewing, if that client is still connected.
    func expired(_ leases: [Int64]) {
        guard let context else { return }
        let renewed = leases.compactMap { id in context.leaseUses[id].map { (id: id, use: $0) } }
            .filter { $0.use.renewals >= Self.minRenewals }
        if renewed.isEmpty { return }
        let connected = Set(context.loop.openConnections.compactMap(\.peer.socketAddress))
        for (id, use) in renewed where use.peer.socketAddress.map(connected.contains) == true {
            let client = use.user.map { "user:\($0)" } ?? "address:\(use.peer.host)"
            let row = Row(status: RPCStatus(.ok, "lease \(id.hexadecimal) of \(use.peer)"), peer: use.peer)
            update(Key(client: client, method: .leaseKeepAlive, trouble: .lostLease), row) { _ in }
        }
    }

    func exceededFloor(_ call: ServerCall, took: TimeAmount, key: [UInt8]) {
        let kept = SlowCall(
            endedAt: timeSince1970(), method: Method(call), user: call.client.user, peer: call.peer, key: key,
            code: call.code, took: took, steps: call.steps)
        slowest.insert(kept, at: slowest.firstIndex { $0.took < took } ?? slowest.count)
        if slowest.count > Self.maxSlowest { requests.floor = slowest.removeLast().took }
    }

    /// The slowest calls since the last time.
    func takeSlowest() -> [Moonraftpb_SlowCall] {
        requests.floor = Self.minSlowest
        return exchange(&slowest, with: []).map(\.message)
    }

    private func note(_ call: ServerCall, _ status: RPCStatus, time: Duration) {
        let client = (call.userState as? LoginAttempt).map { "user:\($0.user)" } ?? call.client.name
        let key = Key(client: client, method: Method(call), code: status.code, plugin: status.plugin)
        update(key, Row(status: status, peer: call.peer, prefix: call.prefixAccount?.name ?? [])) {
            $0.time += time
            $0.steps.add(call.steps)
        }
    }

    func refused(_ connection: RefusedConnection) {
        let key = Key(client: "address:\(connection.peer.host)", refusal: connection.reason)
        update(key, Row(status: RPCStatus(.unavailable, connection.message), peer: connection.peer)) { _ in }
    }

    private func update(_ wanted: Key, _ first: @autoclosure () -> Row, _ change: (inout Row) -> Void) {
        var key = wanted
        if rows.count >= Self.maxRows, rows[key] == nil { key.client = "" }
        func count(in row: inout Row) {
            row.count += 1
            change(&row)
        }
        count(in: &rows[key, default: first()])
    }

    /// What has happened since the last call.
    func take() -> [Outcome] {
        let scale =
            1 + Double(exchange(&requests.skippedSamples, with: 0)) / Double(max(1, exchange(&examined, with: 0)))
        requests.sampleBudget = Self.sampleBudget
        return exchange(&rows, with: [:]).compactMap { key, row in
            if key.method?.expects(row.status) == true { return nil }
            let cause: Outcome.Cause =
                key.refusal.map { .refused($0) } ?? key.trouble.map { .silent($0) }
                ?? (key.code == .ok ? .slow : .failed(key.code, row.status.reason, plugin: key.plugin))
            var outcome = Outcome(
                cause, client: key.client, method: key.method?.name ?? "",
                count: Double(row.count) * (key.isSampled ? scale : 1))
            outcome.message = String(decoding: row.status.message.utf8.prefix(Self.maxMessageBytes), as: UTF8.self)
            outcome.address = row.peer.host
            outcome.prefix = row.prefix
            outcome.seconds = row.time.inSeconds
            for (name, time) in row.steps.named(of: key.method, took: row.time) { outcome.steps[name] = time.inSeconds }
            return outcome
        }
    }
}

/// One of the slowest calls. Most are soon displaced, so it becomes text only when it is taken.
private struct SlowCall {
    /// Since 1970.
    let endedAt: Duration
    let method: Method
    let user: String?
    let peer: PeerAddress
    let key: [UInt8]
    let code: RPCCode
    let took: TimeAmount
    let steps: CallSteps

    var message: Moonraftpb_SlowCall {
        let took = Duration(took)
        let all = steps.named(of: method, took: took)
        return .with {
            $0.time = endedAt.wholeMilliseconds
            $0.method = method.name
            $0.user = user ?? ""
            $0.peer = peer.description
            $0.key = Data(key.prefix(RequestObserver.maxKeyBytes))
            $0.code = code.name
            $0.seconds = took.inSeconds
            $0.steps = all.filter { $0.1 > took / 20 }.sorted { $0.1 > $1.1 }.map { name, time in
                .with {
                    $0.name = name
                    $0.seconds = time.inSeconds
                }
            }
        }
    }
}

extension Method {
    fileprivate var isQuick: Bool {
        switch self {
        case .range, .put, .deleteRange, .txn, .leaseGrant, .leaseRevoke, .call: true
        default: false
        }
    }

    /// Whether correct clients get this error in their ordinary work.
    fileprivate func expects(_ status: RPCStatus) -> Bool {
        switch status.reason {
        case .authNotEnabled, .alreadyExists, .timerStepTaken, .pluginsChanged, .learnerNotReady: true
        case .notFound: !writesKeys && !waitsForOthers
        case .compacted: self == .compact
        // An election may have no leader.
        default: self == .leader && status.code == .unknown
        }
    }
}

extension CallSteps {
    /// All steps, and the rest of the time. The rest of a read is its time in the store.
    func named(of method: Method?, took: Duration) -> [(String, Duration)] {
        let isRead = method == .range || (method == .txn && self[.replication] == .zero)
        return CallStep.allCases.map { ($0.name, self[$0]) } + [(isRead ? Outcome.readStep : "other", took - total)]
    }
}
