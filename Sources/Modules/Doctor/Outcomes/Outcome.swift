import DequeModule
import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftRPC

/// The calls of one client and one method that went wrong in the same way.
package struct Outcome: Sendable {
    package enum Cause: Hashable, Sendable {
        case failed(RPCCode, ErrorReason?, plugin: String?)
        /// They succeeded, but took longer than `ServerLoop.slowCallTime`.
        case slow
        case refused(ConnectionRefusal)
        case silent(SilentTrouble)
    }

    /// The step of a read that it spends in the store.
    package static let readStep = "read"

    let cause: Cause
    /// `user:alice` or `address:192.0.2.1`; empty for the sum of many clients.
    let client: String
    /// Empty for a connection.
    let method: String
    let count: Double
    /// The time of all these calls, and its parts by the name of their step.
    package var seconds = 0.0
    package var steps: [String: Double] = [:]

    // One of the calls as an example. The message can name a key.
    package var message = ""
    package var address = ""
    package var prefix: [UInt8] = []

    package init(_ cause: Cause, client: String, method: String, count: Double) {
        self.cause = cause
        self.client = client
        self.method = method
        self.count = count
    }
}

extension Outcome.Cause {
    /// How much of an outcome a healthy cluster has.
    enum Tolerance: Equatable {
        /// None: a client or a member has a fault.
        case never
        /// A small or steady share, because rules exist to reject something.
        case share
        /// Short bursts, at elections, restarts and compactions.
        case bursts
        /// A share that depends on the machines.
        case latency
        /// What the sign itself allows.
        case upTo(SilentTrouble.Bound)
    }

    var tolerance: Tolerance {
        switch self {
        case .slow: .latency
        case .silent(let trouble): .upTo(trouble.bound)
        // Browsers open connections that they never use.
        case .refused(let reason): reason == .handshake ? .bursts : .never
        case .failed(_, .policy, _), .failed(_, .permissionDenied, _), .failed(_, .notFound, _): .share
        case .failed(_, .interrupted, _), .failed(_, .noLeader, _), .failed(_, .compacted, _): .bursts
        case .failed(let code, _, _):
            [.cancelled, .deadlineExceeded, .unavailable, .unauthenticated].contains(code) ? .bursts : .never
        }
    }

    var isSilent: Bool { if case .silent = self { true } else { false } }

    /// A few words for a table.
    var label: String {
        switch self {
        case .slow: "slow"
        case .silent(let trouble): trouble.concernsLease ? "lease" : "\(trouble)"
        case .refused(let reason): "connection refused: \(reason.name)"
        case .failed(_, _, let plugin?): "plugin \(plugin)"
        case .failed(let code, let reason, nil): reason?.rawValue ?? code.name
        }
    }
}

/// `the user alice` for `user:alice`.
func describe(client: String) -> String {
    client.isEmpty ? "many clients" : "the " + client.replacing(":", with: " ", maxReplacements: 1)
}

extension Sequence {
    /// The sums of an amount for each name, the largest first.
    func ranked(by name: (Element) -> String, _ amount: (Element) -> Double) -> [(key: String, value: Double)] {
        Dictionary(map { (name($0), amount($0)) }, uniquingKeysWith: +).sorted {
            ($0.value, $1.key) > ($1.value, $0.key)
        }
    }
}

/// What the clients of a member have got in the last minute, and what of that is an ``Incident``.
///
/// Each cause is measured against the calls of each client and of each method. So neither a busy neighbour nor a client's own
/// reads hide that all its writes fail.
struct OutcomeTimeSeries {
    typealias Scope = Incident.Scope

    private struct Subject: Hashable {
        let cause: Outcome.Cause
        let scope: Scope
    }

    private struct Period {
        /// In seconds since 1970.
        var start: Int64 = 0
        var seconds = 0.0
        var calls: [Scope: Double] = [:]
        var outcomes: [Subject: [Outcome]] = [:]

        func count(_ subject: Subject) -> Double { outcomes[subject]?.reduce(0) { $0 + $1.count } ?? 0 }

        /// Some calls fail before they count as calls.
        func calls(_ subject: Subject) -> Double { max(calls[subject.scope] ?? 0, count(subject)) }
    }

    /// A little less than the interval of samples. Queries cause further samples, which must not shorten the minute.
    private static let periodSeconds = 1.9
    private static let windowSeconds = 60.0
    private static let nowPeriods = 5
    /// The baseline forgets with this time constant, and a share that has lasted so long is the usual one.
    private static let baselineSeconds = 3600.0
    /// Of the rows of a sample and of the baseline, and of the subjects that are examined. The largest stay.
    private static let maxRows = 200
    private static let maxSubjects = 32

    private var open = Period()
    private var periods: Deque<Period> = []
    // The baseline: what came before `periods`.
    private var earlierCalls: [Scope: Double] = [:]
    private var earlierCounts: [Subject: Double] = [:]
    private var found: [Subject: Incident] = [:]

    /// One for each cause. A client says more than a method, unless the method has far more of the outcomes.
    var incidents: [Incident] {
        func weight(_ incident: Incident) -> (Int, Double) {
            let factor = if case .client = incident.scope { 1.5 } else { 1.0 }
            return (incident.overFor == nil ? 1 : 0, factor * incident.count)
        }
        return Dictionary(grouping: found.values, by: \.cause).values.compactMap { $0.max { weight($0) < weight($1) } }
    }

    /// The rates of each client and cause in about the last ten seconds, the highest first.
    var now: [Moonraftpb_OutcomeRow] {
        let recent = periods.suffix(Self.nowPeriods)
        let seconds = recent.reduce(0) { $0 + $1.seconds }
        return Self.largest(Self.counts(in: recent), Self.maxSubjects).compactMap { subject, count in
            guard case .client(let client) = subject.scope, !subject.cause.isSilent else { return nil }
            return Moonraftpb_OutcomeRow.with {
                $0.client = client
                $0.cause = subject.cause.label
                $0.perSecond = count / seconds
            }
        }.sorted { $0.perSecond > $1.perSecond }
    }

    /// - Parameter time: the end of these `seconds`, in seconds since 1970.
    mutating func add(_ outcomes: [Outcome], calls: [Scope: Double], seconds: Double, time: Int64) {
        if open.seconds == 0 { open.start = time - Int64(seconds) }
        open.seconds += seconds
        // A client without its calls would seem to fail in all of them.
        let clients = Set(outcomes.map { Scope.client($0.client) })
        let kept = Self.largest(calls, Self.maxRows).merging(calls.filter { clients.contains($0.key) }) { $1 }
        open.calls.merge(kept, uniquingKeysWith: +)
        for outcome in outcomes.sorted(by: { $0.count > $1.count }).prefix(Self.maxRows) {
            for scope in [Scope.client(outcome.client), .method(outcome.method)] where scope != .client("") {
                open.outcomes[Subject(cause: outcome.cause, scope: scope), default: []].append(outcome)
            }
        }
        guard open.seconds >= Self.periodSeconds else { return }
        periods.append(exchange(&open, with: Period()))
        while periods.dropFirst().reduce(0, { $0 + $1.seconds }) >= Self.windowSeconds {
            addToBaseline(periods.removeFirst())
        }
        var incidents: [Subject: Incident] = [:]
        for subject in Self.largest(Self.counts(in: periods), Self.maxSubjects).keys {
            incidents[subject] = incident(of: subject, at: time)
        }
        found = incidents
    }

    private mutating func addToBaseline(_ period: Period) {
        let decay = max(0, 1 - period.seconds / Self.baselineSeconds)
        func add<Key>(_ new: [Key: Double], to old: [Key: Double]) -> [Key: Double] {
            Self.largest(old.mapValues { $0 * decay }.merging(new, uniquingKeysWith: +), Self.maxRows)
        }
        earlierCalls = add(period.calls, to: earlierCalls)
        earlierCounts = add(Self.counts(in: [period]), to: earlierCounts)
    }

    /// Tries each period as the beginning, so the good calls before an incident do not dilute it.
    private func incident(of subject: Subject, at time: Int64) -> Incident? {
        let counts = periods.map { $0.count(subject) }
        let calls = periods.map { $0.calls(subject) }
        guard let last = counts.lastIndex(where: { $0 > 0 }) else { return nil }
        let since = found[subject]?.since
        var candidate = Incident(cause: subject.cause, scope: subject.scope)
        candidate.isKnown = since.map { Double(time - $0) < Self.baselineSeconds } ?? false
        candidate.countBefore = counts[...last].reduce(earlierCounts[subject] ?? 0, +)
        candidate.callsBefore = calls[...last].reduce(earlierCalls[subject.scope] ?? 0, +)
        var best: Incident?
        for index in (0...last).reversed() {
            let period = periods[index]
            candidate.prepend(period.outcomes[subject] ?? [], calls: calls[index], seconds: period.seconds)
            candidate.since = since ?? period.start
            if counts[index] > 0, candidate.isAbnormal, candidate.strength >= best?.strength ?? 0 { best = candidate }
        }
        best?.checkEnd(periods.indices.reversed().map { (counts[$0], calls[$0], periods[$0].seconds) })
        return best
    }

    private static func counts(in periods: some Sequence<Period>) -> [Subject: Double] {
        let counts = periods.flatMap { period in period.outcomes.keys.map { ($0, period.count($0)) } }
        return Dictionary(counts, uniquingKeysWith: +)
    }

    private static func largest<Key>(_ all: [Key: Double], _ limit: Int) -> [Key: Double] {
        if all.count <= limit { return all }
        return Dictionary(uniqueKeysWithValues: all.sorted { $0.value > $1.value }.prefix(limit).map { ($0, $1) })
    }
}
