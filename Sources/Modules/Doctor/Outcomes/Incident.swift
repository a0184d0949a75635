import FoundationEssentials
import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftModuleKit
import MoonraftProgress
import MoonraftRPC

/// The outcomes with one cause in a run of periods. It has all thresholds for failed and slow calls.
struct Incident {
    /// The calls against which outcomes are measured.
    enum Scope: Hashable {
        case client(String)
        case method(String)
    }

    private static let minCalls = 15.0
    /// For a client that was always rejected. A probe of a rule makes fewer calls.
    private static let minSteadyCalls = 40.0
    /// Clients wait longer and longer between their attempts to connect.
    private static let minConnections = 5.0
    /// An election or a restart touches fewer periods.
    private static let minLastingPeriods = 5
    private static let notableShare = 0.2
    private static let majorShare = 0.6
    /// A share has risen if it is this many times the earlier one.
    private static let minRise = 3.0
    /// A trickle is left if the rate has fallen by this factor, whatever its share.
    private static let minDrop = 10.0
    /// The pause after which it is over: in its own intervals, or in seconds if it was too rare to have any.
    private static let minIdleIntervals = 2.9
    private static let minPauseAfterRare = 30.0
    /// The bursts of a rolling restart are further apart.
    private static let maxSteadyInterval = 3.5
    /// A busy machine delays calls by less, and not for so long.
    private static let minSlowdown = (seconds: 0.15, periods: 10)
    /// No healthy cluster is this slow, even across continents.
    private static let maxUsualSeconds = 0.5
    /// Slow reads are expensive if they keep this part of a thread busy.
    private static let maxReadLoad = 0.4

    let cause: Outcome.Cause
    let scope: Scope
    /// In seconds since 1970.
    var since: Int64 = 0
    /// The outcomes and the calls of the scope before that.
    var countBefore = 0.0
    var callsBefore = 0.0
    /// Whether it was found before. It goes on although it has become a part of the baseline.
    var isKnown = false
    /// The seconds since it has stopped; nil while it goes on.
    private(set) var overFor: Double?

    /// The newest first.
    private(set) var outcomes: [Outcome] = []
    private(set) var count = 0.0
    private(set) var seconds = 0.0
    private var calls = 0.0
    private var periods = 0
    private var callSeconds = 0.0
    private var readSeconds = 0.0

    init(cause: Outcome.Cause, scope: Scope) {
        self.cause = cause
        self.scope = scope
    }

    var share: Double { count / calls }
    var meanSeconds: Double { callSeconds / count }
    /// The mean time from one period with outcomes to the next.
    private var interval: Double { seconds / Double(periods) }
    /// Highest for the run that begins where the outcomes became frequent.
    var strength: Double { count * share }

    /// Moves a period from the time before the incident into it.
    mutating func prepend(_ earlier: [Outcome], calls: Double, seconds: Double) {
        outcomes += earlier
        self.calls += calls
        self.seconds += seconds
        callsBefore -= calls
        if !earlier.isEmpty { periods += 1 }
        for outcome in earlier {
            count += outcome.count
            countBefore -= outcome.count
            callSeconds += outcome.seconds
            readSeconds += outcome.steps[Outcome.readStep] ?? 0
        }
    }

    /// Decides whether it is over: its outcomes have been rare for several of their intervals.
    ///
    /// - Parameter latest: the last periods, the newest first.
    mutating func checkEnd(_ latest: [(count: Double, calls: Double, seconds: Double)]) {
        let quiet = latest.prefix {
            $0.count <= share * $0.calls / Self.minRise || $0.count <= count / Double(periods) / Self.minDrop
        }
        let pause = quiet.reduce(0) { $0 + $1.seconds }
        let isRare = if case .upTo(.count) = cause.tolerance { count < Self.minCalls } else { false }
        overFor = pause >= (isRare ? Self.minPauseAfterRare : Self.minIdleIntervals * interval) ? pause : nil
    }

    var isAbnormal: Bool {
        let minCount = if case .refused = cause { Self.minConnections } else { Self.minCalls }
        guard count >= minCount || cause.isSilent else { return false }
        let lasts = periods >= Self.minLastingPeriods
        switch cause.tolerance {
        case .upTo(.count(let bound)): return count >= bound
        case .upTo(.rate(let bound, let minShare)):
            return lasts && interval <= Self.maxSteadyInterval && count >= bound * seconds && share >= minShare
        case .never: return true
        case .share:
            return hasRisen ? share >= Self.notableShare : share >= Self.majorShare && count >= Self.minSteadyCalls
        case .bursts: return lasts && share >= Self.notableShare
        case .latency:
            let isSlower =
                share >= Self.majorShare && hasRisen && meanSeconds >= Self.minSlowdown.seconds
                && periods >= Self.minSlowdown.periods
            let isVerySlow = share >= Self.notableShare && meanSeconds >= Self.maxUsualSeconds
            return lasts && (isSlower || isVerySlow || readSeconds >= Self.maxReadLoad * seconds)
        }
    }

    /// The earlier calls must be enough to have shown such a share.
    private var hasRisen: Bool { isKnown || share * callsBefore >= max(Self.minCalls, Self.minRise * countBefore) }
}

// Puts an incident into words: who gets what, why, and what changed just before.

extension Incident {
    private static let maxNames = 3
    /// A change counts as a possible cause from so long before `since`, until the end of the first period.
    private static let changeSeconds: ClosedRange<Int64> = -90...3

    /// - Parameter more: further sentences about the cause.
    func symptom(on member: MemberRecord, _ more: String = "") -> Symptom {
        let method = outcomes.ranked(by: \.method, \.count).first?.key
        let example = outcomes.filter { $0.method == method }.max { $0.count < $1.count }
        let age = Quantity.period(Double(member.time - since))
        let amount = "It began \(age) ago; a member counted \(Quantity.whole(count)) in \(Quantity.period(seconds))."
        var symptom = Symptom("\(headline) \(amount)\(more)\(changes(member))", key: Data(example?.prefix ?? []))
        if constantMessage == nil { symptom.detail = outcomes.first?.message ?? "" }
        let client = outcomes.ranked(by: \.client, \.count).first?.key ?? ""
        symptom.subject = "\(cause.label) \(client)"
        symptom.party = if case .failed(_, _, let plugin?) = cause { plugin } else { client }
        symptom.followsFrom = conditions
        symptom.overFor = overFor
        if case .silent(let trouble) = cause {
            if !trouble.isHarmful { symptom.severity = .info }
            symptom.leadsTo = trouble.concernsLease ? [.lostLeases] : explainsLoad(trouble) ? [.needlessLoad] : []
        }
        symptom.weight = count
        if let (advice, command) = remedy(on: member) {
            symptom.advice = advice
            symptom.command = command
        }
        return symptom
    }

    /// Many programs can share one user or address, so a small part of its calls does not explain its load.
    private func explainsLoad(_ trouble: SilentTrouble) -> Bool {
        if case .client = scope, share >= 0.4 { return trouble != .warning }
        return trouble == .relisting
    }

    private var headline: String {
        let methods = names(\.method)
        let clients = names { describe(client: $0.client) + ($0.client.hasPrefix("user:") ? " at \($0.address)" : "") }
        let calls =
            switch scope {
            case .client: "\(Quantity.percent(share)) of the calls of \(clients) (\(methods))"
            case .method: "\(Quantity.percent(share)) of the \(methods) calls (from \(clients))"
            }
        switch cause {
        case .failed(_, _, let plugin?): return "The plugin \(plugin) rejects \(calls)."
        case .failed: return "\(calls) fail with \(constantMessage.map { "\"\($0)\"" } ?? cause.label)."
        case .silent(let trouble): return trouble.headline(calls: calls, clients: clients)
        case .refused(let reason): return "Connections from \(clients) are refused or closed: \(reason.explanation)."
        case .slow:
            return
                "\(calls) are slow. They take \(Quantity.latency(meanSeconds)) on average, mostly in the step \"\(mainStep)\"."
        }
    }

    /// The messages of etcd and gRPC name no key.
    private var constantMessage: String? {
        outcomes.first.map(\.message).flatMap { isEtcdMessage($0) || $0.hasPrefix("grpc: ") ? $0 : nil }
    }

    private var mainStep: String { outcomes.flatMap(\.steps).ranked(by: \.key, \.value).first?.key ?? "" }

    private func names(_ name: (Outcome) -> String) -> String {
        let all = outcomes.ranked(by: name, \.count).map(\.key)
        let rest = all.count > Self.maxNames ? ["\(all.count - Self.maxNames) more"] : []
        return (Array(all.prefix(Self.maxNames)) + rest).listed
    }

    /// What can explain it.
    private var conditions: [Condition] {
        switch cause {
        // A plugin that fails, and an audit record that cannot be written, have this code.
        case .failed(.failedPrecondition, .policy, _): [.pluginFails, .pluginRejects, .auditFails]
        case .failed(_, .policy, _): [.pluginRejects]
        case .failed(_, .permissionDenied, _), .failed(_, .authenticationFailed, _), .failed(_, .invalidToken, _):
            [.loginFails]
        case .failed(_, .noSpace, _): [.noSpace]
        case .failed(_, .notFound, _): [.lostLeases]
        case .failed(_, .compacted, _): []
        case .failed(_, .overloaded, _): [.delay, .heldMemory, .notServing]
        case .failed where cause.tolerance == .bursts: [.notServing, .delay]
        case .failed: [.notServing]
        case .refused(.limit): [.manyConnections]
        case .refused(.unread), .refused(.stalled): [.heldMemory]
        case .refused(.tls), .refused(.certificate): [.handshakeFails]
        case .refused: []
        case .silent(let trouble): trouble.followsFrom
        case .slow: mainStep == Outcome.readStep ? [.needlessLoad, .starved] : [.delay, .notServing]
        }
    }

    /// The kinds of events that can have this effect. Others would mislead.
    private var suspects: [AnnotationLog.Kind] {
        switch cause {
        case .refused: [.settings]
        case .silent(let trouble): trouble.concernsLease ? [.election, .link, .pause] : [.activation]
        case .failed(_, .compacted, _): [.compaction, .settings]
        case .failed(_, .policy, _): [.activation, .settings, .users]
        case .failed(_, .permissionDenied, _), .failed(_, .authenticationFailed, _), .failed(_, .invalidToken, _):
            [.activation, .settings, .users]
        case .failed where cause.tolerance == .never: [.activation, .settings, .alarm, .membership]
        case .failed, .slow:
            [.activation, .settings, .alarm, .membership, .election, .compaction, .repair, .link, .pause]
        }
    }

    private func changes(_ member: MemberRecord) -> String {
        let texts = member.events(of: suspects) { Self.changeSeconds.contains($0 - since) }.prefix(Self.maxNames)
        return texts.isEmpty ? "" : " Just before: \(texts.joined(separator: "; "))."
    }

    /// Nil if the advice of the check is all that is known.
    private func remedy(on member: MemberRecord) -> (advice: String, command: String)? {
        switch cause {
        case .failed(_, .policy, _):
            (
                "If the rule is right, fix the client. Otherwise correct the plugin or its configuration"
                    + (member.hasNewPluginSet ? ", or take the new set back with `moonctl plugin rollback`." : "."),
                "moonctl plugin status"
            )
        case .failed(_, .permissionDenied, _):
            (
                "Compare the roles of the user with these keys.",
                "moonctl role list"
            )
        case .failed(_, .authenticationFailed, _):
            (
                "A client has a wrong password, or somebody guesses one. Find it by its address.",
                "moonctl list connections"
            )
        case .failed(_, .invalidToken, _):
            (
                "A client does not log in, or keeps a token that has ended. Find it by its address.",
                "moonctl list connections"
            )
        case .failed(_, .noSpace, _):
            ("Make room in the database or on the disk. Another client may have filled it.", "moonctl usage")
        case .failed(_, .compacted, _):
            ("Keep more history, or let the client read newer revisions.", "")
        case .silent(let trouble): trouble.remedy
        case .refused(.limit): ("End the connections that a client has leaked.", "moonctl list connections")
        case .refused: ("Check the settings of that client.", "")
        case .slow where mainStep == Outcome.readStep:
            (
                "These ranges are expensive. Let the client read fewer keys at a time, or watch them.",
                "moonctl top --by time"
            )
        default: nil
        }
    }
}

extension ConnectionRefusal {
    fileprivate var explanation: String {
        switch self {
        case .limit: "the member has reached its limit of connections"
        case .handshake: "the client sends no request in time"
        case .unread, .stalled: "the client does not read its responses"
        case .pings: "the client sends too many keepalive pings"
        case .flood: "the client floods the connection"
        case .malformed: "the client does not send valid HTTP"
        case .tls: "the TLS handshake fails"
        case .certificate: "the TLS handshake fails, because the client has no valid certificate"
        case .scheme: "only one side uses TLS"
        case .busy: "too many TLS handshakes wait"
        }
    }
}
