import MoonraftKVCodec

/// The keys of a lease at one revision.
package struct LeaseKeys: Equatable, Sendable {
    /// How much a query needs to know. The first two take the same time for a lease of any size.
    package enum Detail: Equatable, Sendable {
        case count
        /// In place of the guarded keys between two bounds, only one key that lies there. It need not exist.
        case samples(between: KeyBounds)
        /// In place of more keys than this, the first and the last one.
        case keys(atMost: Int)
    }

    package struct List: Equatable, Sendable {
        package var count: Int
        /// Ascending. What the query's ``Detail`` asks for.
        package var keys: [[UInt8]]

        package init(count: Int = 0, keys: [[UInt8]] = []) {
            self.count = count
            self.keys = keys
        }

        fileprivate init(_ all: Set<HashedKey>, atMost limit: Int, ends: () -> [[UInt8]]) {
            self.init(count: all.count, keys: all.count <= limit ? Lease.sorted(all) : ends())
        }

        package var isComplete: Bool { keys.count == count }
    }

    /// The keys that end with the lease.
    package var attached: List
    /// The keys that the user of the query must be allowed to write in order to use the lease. None for a
    /// query of the count.
    package var guarded: List
    package var revision: Int64
    /// Empty if the lease has none.
    package var owner: String

    package init(attached: List, guarded: List, revision: Int64, owner: String = "") {
        self.owner = owner
        self.attached = attached
        self.guarded = guarded
        self.revision = revision
    }
}

extension LeaseKeys {
    fileprivate init(of lease: Lease, for user: String, _ detail: Detail, at revision: Int64) {
        var attached = List(count: lease.keys.count)
        var guarded = List()
        if case .keys(let limit) = detail { attached = List(lease.keys, atMost: limit, ends: lease.findEnds) }
        switch detail {
        // Nobody can extend or end a shared lease, so its keys need no protection.
        case _ where lease.isShared, .count: break
        case .samples(let bounds):
            let samples = lease.guardedSamples(for: AuthName(user), between: bounds)
            guarded = List(count: samples.values.reduce(0, +), keys: Lease.sorted(samples.keys))
        case .keys where lease.scriptKeys.groups.isEmpty: guarded = attached
        case .keys(let limit):
            let keys = lease.guardedKeys(for: AuthName(user))
            guarded = List(keys, atMost: limit) { Lease.ends(of: keys) }
        }
        self.init(attached: attached, guarded: guarded, revision: revision, owner: lease.owner.text)
    }
}

extension StateMachine {
    /// The keys of a lease as of the last applied entry; nil when the lease does not exist.
    package func leaseKeys(_ id: Int64, for user: String = "", _ detail: LeaseKeys.Detail) -> LeaseKeys? {
        lessor.lease(id).map { LeaseKeys(of: $0, for: user, detail, at: store.currentRevision) }
    }
}

/// How many keys of a lease lie in each interval between some bounds.
///
/// Permissions change only at such bounds. So a lease with 100,000 keys below `/locks/` and one below `/services/` is judged by two
/// keys, and a put does not pay for the others.
struct KeyCensus {
    let bounds: KeyBounds
    /// The keys of scripts count less, so their prefixes part the intervals further.
    private let scriptBounds: KeyBounds
    /// By the first possible key of each interval that is not empty.
    private(set) var counts: [HashedKey: Int] = [:]

    init(of lease: Lease, between bounds: KeyBounds) {
        self.bounds = bounds
        scriptBounds = KeyBounds(prefixes: lease.scriptKeys.groups.flatMap(\.prefixes))
        for key in lease.keys { add(1, at: key.bytes) }
    }

    mutating func add(_ number: Int, at key: [UInt8]) {
        let (own, ofScripts) = (bounds.interval(with: key).from, scriptBounds.interval(with: key).from)
        let start = HashedKey(bytes: own.precedes(ofScripts) ? ofScripts : own)
        let count = counts[start, default: 0] + number
        counts[start] = count > 0 ? count : nil
    }
}

extension Lease {
    /// A lease with no more keys than this is judged by the keys themselves.
    private static let maxKeysWithoutCensus = 4
    /// A lease is used by few kinds of users at a time: the `authz` hooks, and each set of roles, need one census.
    private static let maxCensuses = 4

    /// Keys that stand for ``guardedKeys(for:)``, if no permission begins or ends except at the bounds, and how many each stands for.
    func guardedSamples(for user: AuthName, between bounds: KeyBounds) -> [HashedKey: Int] {
        let counts = keys.count > Self.maxKeysWithoutCensus ? census(between: bounds).counts : [:]
        let guarded = scriptKeys.guarded(counts.isEmpty ? keys : Set(counts.keys), for: user.text)
        return Dictionary(uniqueKeysWithValues: guarded.map { ($0, counts[$0] ?? 1) })
    }

    private func census(between bounds: KeyBounds) -> KeyCensus {
        if let known = censuses.first(where: { $0.bounds == bounds }) { return known }
        censuses = [KeyCensus(of: self, between: bounds)] + censuses.prefix(Self.maxCensuses - 1)
        return censuses[0]
    }

    /// The first and the last key.
    fileprivate func findEnds() -> [[UInt8]] {
        if ends.isEmpty { ends = Self.ends(of: keys) }
        return ends
    }

    fileprivate static func ends(of keys: Set<HashedKey>) -> [[UInt8]] {
        let all = keys.lazy.map(\.bytes)
        return [all.min { $0.precedes($1) }, all.max { $0.precedes($1) }].compactMap(\.self)
    }

    /// Keeps what is known about the keys up to date.
    func noteAttached(_ key: [UInt8]) {
        for place in censuses.indices { censuses[place].add(1, at: key) }
        if let first = ends.first, key.precedes(first) { ends[0] = key }
        if let last = ends.last, last.precedes(key) { ends[1] = key }
    }

    func noteDetached(_ key: [UInt8]) {
        for place in censuses.indices { censuses[place].add(-1, at: key) }
        if ends.contains(key) { ends = [] }
    }
}
