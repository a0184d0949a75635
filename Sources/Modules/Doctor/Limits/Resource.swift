import MoonraftAdminWire
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress
import MoonraftRPC

/// Something of which a member has only so much. The table below has all thresholds for resources.
struct Resource: Sendable {
    /// When a resource is near its limit.
    enum Bound: Sendable {
        case share(Double)
        /// Little is free, for a disk of its size. Its metric counts the free bytes.
        case freeSpace
        /// The kernel throttles the cgroup in this share of its periods. Its metric counts seconds.
        case throttled(Double)
        /// It has no limit of its own, but needs memory.
        case none
    }

    /// A change within five minutes that is a finding.
    enum Change: Sendable {
        /// It has doubled, and grown by at least this much.
        case growth(Double)
        /// It has lost a quarter, and at least this much.
        case loss(Double)
    }

    /// How the largest user is found.
    enum Attribution: Sendable {
        case holds(any KeyPath<ClientUse, Int> & Sendable)
        /// By what each client has done through this member in the last five minutes.
        case did(String, any KeyPath<ClientUse, Int> & Sendable)
    }

    /// For programs, and for people.
    let name: String
    let title: String
    var unit = Moonraftpb_ResourceUse.Unit.count
    /// The metrics of its use and of its limit. Each series of the limit is a resource of its own.
    let used: Metric
    var limit: Metric?
    var bound = Bound.none
    var change: Change?
    var attribution: Attribution?
    /// The free bytes at a point of the history, given the limit. Their trend gives a forecast.
    var freeBytes: (@Sendable (Moonraftpb_MemberFigures, Float) -> Float)?
    /// Whether it is the same on all members.
    var isReplicated = false
    /// The conditions of a shortage. Fast growth leads to the same ones.
    var leadsTo: [Condition] = []
    var followsFrom: [Condition] = []
    let advice: String
    let command: String

    static let all = [
        Resource(
            name: "database", title: "The quota of the database", unit: .bytes,
            used: .databaseBytesInUse, limit: .quotaBytes,
            bound: .share(0.8), attribution: .did("written", \.writtenBytes), freeBytes: { $1 - $0.databaseBytes },
            isReplicated: true,
            followsFrom: [.fullDatabase, .flood],
            advice: "See what fills it. Then raise storage.quota, compact the history, or delete keys.",
            command: "moonctl usage"),
        // Long keys are rejected from 75 %.
        Resource(
            name: "key-index", title: "The quota of the key index", unit: .bytes,
            used: .indexSizeInUseBytes, limit: .indexQuotaBytes, bound: .share(0.7),
            attribution: .did("written", \.writtenBytes), isReplicated: true,
            leadsTo: [.noSpace], followsFrom: [.fullDatabase],
            advice: "See which keys fill it. Then delete keys, compact the history, or raise limits.memory.",
            command: "moonctl usage"),
        Resource(
            name: "disk", title: "The disk of the data directory", unit: .bytes,
            used: .diskFreeBytes, limit: .diskSizeBytes, bound: .freeSpace,
            freeBytes: { point, _ in point.diskFreeBytes },
            followsFrom: [.diskFails],
            advice: "Free space or enlarge the volume. Audit files, backups and old databases may be on it.",
            command: "moonctl usage"),
        Resource(
            name: "memory", title: "The memory of the member", unit: .bytes,
            used: .memoryAnonymousBytes, limit: .memoryBudgetBytes, bound: .share(0.9),
            attribution: .holds(\.memoryBytes),
            followsFrom: [.heldMemory],
            advice: "Give the member more memory, or reduce its keys, leases and clients.", command: "moonctl top"),
        // One client's watchers are rejected from 59 %.
        Resource(
            name: "client-memory", title: "The memory pool of the clients", unit: .bytes,
            used: .memoryPoolUsedBytes, limit: .memoryPoolBytes, bound: .share(0.5),
            attribution: .holds(\.memoryBytes),
            leadsTo: [.heldMemory], followsFrom: [.heldMemory],
            advice: "A client has many watchers or unread responses. Use `moonctl end`, or raise limits.memory.",
            command: "moonctl list connections"),
        Resource(
            name: "cpu", title: "The CPU limit of the cgroup", unit: .cores,
            used: .cpuSeconds, limit: .cpuLimitCores, bound: .throttled(0.5),
            leadsTo: [.starved, .delay],
            advice: "Raise or remove the CPU limit of the container or the service.", command: "moonctl top --by time"),
        Resource(
            name: "files", title: "The limit of open files", used: .openFiles, limit: .maxOpenFiles,
            bound: .share(0.8), attribution: .holds(\.connections),
            leadsTo: [.manyConnections], followsFrom: [.manyConnections],
            advice: "Each connection is an open file. Find the client that leaks them, or raise LimitNOFILE=.",
            command: "moonctl list connections"),
        Resource(
            name: "connections", title: "The limit of client connections",
            used: .clientConnections, limit: .clientConnectionsLimit, bound: .share(0.8),
            change: .growth(200), attribution: .holds(\.connections),
            leadsTo: [.manyConnections], followsFrom: [.manyConnections],
            advice: "If a client leaks connections, restart it or use `moonctl end`. Otherwise see limits.connections.",
            command: "moonctl list connections"),
        Resource(
            name: "proposals", title: "The queue of requests that wait for the log",
            used: .proposalsPending, limit: .proposalsPendingLimit, bound: .share(0.8),
            followsFrom: [.delay, .noLeader],
            advice: "Look for a slow disk, or for a client that writes too much.", command: "moonctl top"),
        Resource(
            name: "watchers", title: "Watchers", used: .watchers, change: .growth(1000),
            attribution: .holds(\.watchers),
            leadsTo: [.heldMemory, .needlessLoad],
            advice: "If a client leaks watchers, restart it or use `moonctl end`.", command: "moonctl list watchers"),
        Resource(
            name: "leases", title: "Leases", used: .leases, change: .growth(1000),
            attribution: .did("been granted", \.grantedLeases), isReplicated: true,
            leadsTo: [.needlessLoad],
            advice: "If a client leaks leases, let it reuse or revoke them. `moonctl end` ends one with its keys.",
            command: "moonctl list leases"),
        Resource(
            name: "keys", title: "Keys", used: .keys, change: .loss(500),
            attribution: .did("deleted", \.deletedKeys), isReplicated: true,
            advice: "If that was a mistake, `moonctl undo` restores the keys until the history is compacted.",
            command: "moonctl usage"),
    ]
}

extension Resource {
    init(_ queue: Topic.Queue) {
        self.init(
            name: queue.name, title: queue.title, unit: .bytes, used: queue.bytes, limit: queue.limit,
            bound: .share(queue.share), leadsTo: [.auditFails], followsFrom: [.fullQueue], advice: queue.advice,
            command: queue.command)
    }
}

/// The use of one resource on one member, and what is wrong with it.
struct ResourceReading {
    /// A disk is nearly full below the first, and never above the second.
    private static let freeDiskBytes = (least: 256e6, ample: 4e9)
    /// A few busy moments of an idle member are no shortage.
    private static let minThrottledPeriods = 20.0
    /// From this share on, a resource is shown as 100 % used, and a time until it is full would contradict that.
    private static let fullShare = 0.995

    private let resource: Resource
    private let member: MemberRecord
    /// Which of several, with a leading space: ` audit-log/webhook`.
    private let instance: String
    private let used: Double
    /// 0 for none.
    private let limit: Double

    /// A resource whose limit does not exist on this member has no reading.
    static func all(of member: MemberRecord) -> [ResourceReading] {
        member.table.resources.flatMap { resource in
            let limits = resource.limit.map { member.latest[$0].filter { $0.value > 0 } } ?? [[:]: 0]
            return limits.map { ResourceReading(resource, $0.key, limit: $0.value, member) }
                .sorted { $0.instance < $1.instance }
        }
    }

    private init(_ resource: Resource, _ labels: [String: String], limit: Double, _ member: MemberRecord) {
        self.resource = resource
        self.member = member
        self.limit = limit
        instance = labels.isEmpty ? "" : " " + labels.sorted(by: <).map(\.value).joined(separator: "/")
        let value = labels.isEmpty ? member[resource.used] : member.metrics.now[resource.used][labels] ?? 0
        switch resource.bound {
        case .freeSpace: used = limit - value
        case .throttled: used = member.metrics.window(.seconds(10)).rate(resource.used)
        case .share, .none: used = value
        }
    }

    var message: Moonraftpb_ResourceUse {
        let user = member.uses.largestUser(of: resource)
        return .with {
            $0.name = resource.name + instance
            $0.unit = resource.unit
            $0.used = used
            $0.limit = limit
            $0.largestUser = user?.key ?? ""
            $0.nearLimit = reasonForShortage != nil
        }
    }

    /// Set if the resource is near its limit, or will be soon.
    var shortage: Symptom? {
        guard let reason = reasonForShortage else { return nil }
        var symptom = symptom(
            "\(resource.title)\(instance) is \(Quantity.percent(used / limit)) used: \(text(used)) of \(text(limit)).\(reason)"
        )
        symptom.followsFrom = resource.followsFrom
        return symptom
    }

    /// Set if the use has changed fast.
    var change: Symptom? {
        guard let (level, uptime) = member.uses.start(ofChangeIn: resource, to: used) else { return nil }
        let seconds = member.uptime - uptime
        let expired = member.metrics.window(.seconds(seconds)).increase(.serverLeaseExpired)
        let expiries =
            used < level && expired > 0 ? " Leases that have expired meanwhile: \(Quantity.whole(expired))." : ""
        var symptom = symptom(
            "The number of \(resource.name) has \(used > level ? "risen" : "fallen") from \(text(level)) to \(text(used)) in the last \(Quantity.period(seconds)).\(expiries)",
            minAmount: abs(used - level) / 10)
        // Only the leader counts expiries.
        if !expiries.isEmpty {
            symptom.weight += 1
            symptom.followsFrom = [.lostLeases]
        }
        return symptom
    }

    /// Nil without a shortage, and empty if the numbers speak for themselves.
    private var reasonForShortage: String? {
        switch resource.bound {
        case .none: return nil
        case .share(let share): return forecast ?? (used > share * limit ? "" : nil)
        case .freeSpace:
            let free = limit - used
            let (least, ample) = Self.freeDiskBytes
            // Other programs write in bursts, so the trend of a large disk counts only once most of it is used.
            if free < max(limit / 5, ample), let forecast { return forecast }
            return free < max(least, min(limit / 20, ample)) ? " \(text(free)) are left." : nil
        case .throttled(let share):
            return member.recentWindows.compactMap { window -> String? in
                let throttled = window.increase(.cpuThrottledPeriods)
                let all = window.increase(.cpuPeriods)
                guard throttled >= max(Self.minThrottledPeriods, share * all) else { return nil }
                return
                    " The kernel has throttled the member in \(Quantity.whole(throttled)) of \(Quantity.whole(all)) periods."
            }.first
        }
    }

    private var forecast: String? {
        guard used < limit, let freeBytes = resource.freeBytes,
            let trend = member.statistics.forecast(now: member.current, freeBytes: { freeBytes($0, Float(limit)) })
        else { return nil }
        if used >= Self.fullShare * limit { return " \(text(limit - used)) are left." }
        return " At \(text(trend.bytesPerSecond * 60)) a minute, it will be full in \(Quantity.period(trend.seconds))."
    }

    /// - Parameter minAmount: a user with less is not the cause, and is not named.
    private func symptom(_ sentences: String, minAmount: Double = 0) -> Symptom {
        let user = member.uses.largestUser(of: resource).flatMap { $0.value >= minAmount ? $0 : nil }
        var blame = ""
        if let (client, amount) = user {
            if case .did(let verb, _) = resource.attribution {
                blame = " Recently, \(describe(client: client)) has \(verb) the most: at least \(text(amount))."
            } else {
                blame = " Of these, \(describe(client: client)) holds \(text(amount))."
            }
        }
        var symptom = Symptom(
            sentences + blame, command: resource.command, advice: resource.advice, party: user?.key ?? "")
        symptom.leadsTo = resource.leadsTo
        if resource.isReplicated { symptom.subject = resource.name }
        symptom.weight = user?.value ?? 0
        return symptom
    }

    private func text(_ amount: Double) -> String {
        switch resource.unit {
        case .bytes: Quantity.size(amount)
        case .cores: "\(Quantity.whole(amount * 1000)) millicores"
        case .count, .UNRECOGNIZED: Quantity.whole(amount)
        }
    }
}
