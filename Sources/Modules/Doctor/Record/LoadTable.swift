import DequeModule
import FoundationEssentials
import MoonraftAdminWire

/// The load of users, addresses, prefixes and plugins, and the slowest calls.
///
/// It holds the sums of a period, or the rates of several members.
struct LoadTable {
    typealias Kind = Moonraftpb_LoadRow.Kind

    struct Subject: Hashable {
        let kind: Kind
        /// Empty for all that have no row of their own.
        let name: [UInt8]
    }

    struct Amounts {
        var requests = 0.0
        var bytes = 0.0
        var seconds = 0.0

        static func + (left: Self, right: Self) -> Self {
            Self(
                requests: left.requests + right.requests, bytes: left.bytes + right.bytes,
                seconds: left.seconds + right.seconds)
        }
    }

    static let maxSlowest = 20

    private(set) var rows: [Subject: Amounts] = [:]
    var slowest: [Moonraftpb_SlowCall] = []
    /// The length of the period.
    var seconds = 0.0

    init() {}

    /// The rates of a message, as the sums of one second.
    init(_ load: Moonraftpb_Load) {
        for row in load.rows {
            add(
                Amounts(requests: row.requestsPerSecond, bytes: row.bytesPerSecond, seconds: row.busy),
                to: Subject(kind: row.kind, name: Array(row.name)))
        }
        slowest = load.slowest
    }

    mutating func add(_ amounts: Amounts, to subject: Subject) {
        rows[subject] = rows[subject, default: Amounts()] + amounts
    }

    /// Appends another period.
    mutating func add(_ other: LoadTable) {
        rows.merge(other.rows, uniquingKeysWith: +)
        slowest = Array((slowest + other.slowest).sorted { $0.seconds > $1.seconds }.prefix(Self.maxSlowest))
        seconds += other.seconds
    }

    /// Keeps the `limit` largest rows of each kind by each measure. The others lose their names, so the sums stay right.
    mutating func truncate(to limit: Int) {
        for (kind, named) in Dictionary(grouping: rows.filter { !$0.key.name.isEmpty }, by: \.key.kind)
        where named.count > limit {
            var kept: Set<Subject> = []
            for measure in [\Amounts.requests, \.bytes, \.seconds] {
                kept.formUnion(
                    named.sorted { $0.value[keyPath: measure] > $1.value[keyPath: measure] }.prefix(limit).map(\.key))
            }
            for (subject, amounts) in named where !kept.contains(subject) {
                rows[subject] = nil
                add(amounts, to: Subject(kind: kind, name: []))
            }
        }
        // A dictionary never shrinks by itself.
        if rows.capacity > 4 * rows.count { rows = Dictionary(uniqueKeysWithValues: rows.map { ($0.key, $0.value) }) }
    }

    /// The sum of all rows of a kind.
    func total(_ kind: Kind) -> Amounts { rows.reduce(Amounts()) { $1.key.kind == kind ? $0 + $1.value : $0 } }

    /// The named row of a kind that has more than half of the load by a measure.
    func majority(_ kind: Kind, by measure: KeyPath<Amounts, Double>) -> (
        subject: Subject, amounts: Amounts, share: Double
    )? {
        // Every request has an address.
        let all = total(.address)[keyPath: measure]
        let found = rows.first { $0.key.kind == kind && !$0.key.name.isEmpty && $0.value[keyPath: measure] > all / 2 }
        return found.map { ($0.key, $0.value, min(1, $0.value[keyPath: measure] / all)) }
    }

    /// The user, or else the address, that has more than half of the load.
    func busiestClient(by measure: KeyPath<Amounts, Double>) -> (subject: Subject, amounts: Amounts, share: Double)? {
        majority(.user, by: measure) ?? majority(.address, by: measure)
    }

    /// The rows as rates, the most requests first.
    func message(limit: Int) -> Moonraftpb_Load {
        var table = self
        table.truncate(to: limit)
        var load = Moonraftpb_Load()
        load.slowest = slowest
        guard seconds > 0 else { return load }
        load.rows = table.rows.sorted { $0.value.requests > $1.value.requests }.map { subject, amounts in
            .with {
                $0.kind = subject.kind
                $0.name = Data(subject.name)
                $0.requestsPerSecond = amounts.requests / seconds
                $0.bytesPerSecond = amounts.bytes / seconds
                $0.busy = amounts.seconds / seconds
            }
        }
        return load
    }
}

/// The load of a member now, and in each minute of the last hour.
///
/// A period keeps only its largest rows. So the sum of a small client can be too low, but a large one is never missed.
struct LoadTimeSeries {
    private static let nowSeconds = 10.0
    private static let maxMinutes = 60
    /// Rows of each kind and measure in a period that still grows, and in one that has ended.
    private static let openLimit = 100
    private static let closedLimit = 20

    private var recent: Deque<LoadTable> = []
    private var openMinute = LoadTable()
    private var minutes: Deque<LoadTable> = []
    /// The sum of `minutes` without the newest one.
    private(set) var earlier = LoadTable()

    /// About the last ten seconds.
    var now: LoadTable { Self.sum(recent) }
    var hour: LoadTable { Self.sum([earlier, minutes.last ?? LoadTable(), openMinute]) }

    mutating func add(_ period: LoadTable) {
        openMinute.add(period)
        openMinute.truncate(to: Self.openLimit)
        recent.append(period)
        recent[recent.count - 1].truncate(to: Self.closedLimit)
        while recent.dropFirst().reduce(0, { $0 + $1.seconds }) >= Self.nowSeconds { recent.removeFirst() }

        guard openMinute.seconds >= 60 else { return }
        if minutes.count == Self.maxMinutes { minutes.removeFirst() }
        earlier = Self.sum(minutes)
        earlier.truncate(to: Self.openLimit)
        openMinute.truncate(to: Self.closedLimit)
        minutes.append(openMinute)
        openMinute = LoadTable()
    }

    private static func sum(_ periods: some Sequence<LoadTable>) -> LoadTable {
        periods.reduce(into: LoadTable()) { $0.add($1) }
    }
}
