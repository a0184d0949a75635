/// Decides how much a record says about each of its operations (docs/plugin-api.md, `sink:records`). A pure value.
///
/// The first rule that matches an operation sets its level. So nobody hides a write by putting it into one transaction
/// with others, nor by a range that begins below a quiet prefix and ends elsewhere. And no value is written because
/// another operation's values are.
package struct AuditLevels: Sendable {
    package typealias Level = AuditJSONOptions.Level

    package struct Rule: Sendable {
        package var level: Level
        package var rpcs = RPCSet.all
        package var prefixes: [[UInt8]]?
        package var users: [String]?
        package var roles: [String]?
        /// True: only denied requests. False: only the others.
        package var isDenied: Bool?

        package init(_ level: Level) { self.level = level }

        /// Whether it matches every record of its calls.
        fileprivate var isPlain: Bool { prefixes == nil && users == nil && roles == nil }

        fileprivate func matches(_ identity: PluginIdentity) -> Bool {
            guard users != nil || roles != nil else { return true }
            if let users, users.contains(identity.user) || (!identity.user.isEmpty && users.contains("*")) {
                return true
            }
            return roles.map { roles in identity.roles.contains(where: roles.contains) } ?? false
        }
    }

    /// The level of a record.
    package struct Choice: Sendable, Equatable {
        /// The highest level of its operations.
        package var level: Level
        /// The level of each operation; empty if all have the same.
        package var each: [Level] = []
    }

    /// The rules that can match the records of one call.
    private enum Plan: Sendable {
        case same(Level)
        case rules([Rule])
    }

    private let standard: Level
    /// Two for each call: for allowed requests, then for denied ones.
    private let plans: [Plan]
    /// The levels of ``plans`` that need no look at the record; nil for the others.
    private let fixed: [Level?]

    /// - Parameter standard: the level where no rule matches.
    package init(_ standard: Level, _ rules: [Rule] = []) {
        self.standard = standard
        let plans: [Plan] = RPCKind.allCases.flatMap { rpc in
            [false, true].map { isDenied in
                var found: [Rule] = []
                for rule in rules where rule.rpcs.contains(rpc) && rule.isDenied ?? isDenied == isDenied {
                    found.append(rule)
                    if rule.isPlain { break }
                }
                guard let first = found.first else { return .same(standard) }
                return first.isPlain ? .same(first.level) : .rules(found)
            }
        }
        self.plans = plans
        fixed = plans.map { if case .same(let level) = $0 { level } else { nil } }
    }

    package func choose(_ entry: AuditEntry) -> Choice {
        let place = Int(entry.record.request.rpc.rawValue) * 2 + (entry.record.isAllowed ? 0 : 1)
        if let level = fixed[place] { return Choice(level: level) }
        guard case .rules(let rules) = plans[place] else { return Choice(level: standard) }
        return choose(entry, rules)
    }

    private func choose(_ entry: AuditEntry, _ rules: [Rule]) -> Choice {
        // Rules with prefixes that come before the first one without.
        var narrow: [Rule] = []
        var rest = standard
        for rule in rules where rule.matches(entry.record.identity) {
            if rule.prefixes == nil {
                rest = rule.level
                break
            }
            narrow.append(rule)
        }
        let ops = entry.record.request.ops
        if narrow.isEmpty || ops.isEmpty { return Choice(level: rest) }
        let levels = ops.map { Self.level(of: $0, narrow, rest) }
        let highest = levels.max() ?? rest
        return Choice(level: highest, each: levels.contains { $0 != highest } ? levels : [])
    }

    /// Where an operation touches keys of several levels, its keys take the highest. Its value is written only as far as
    /// all of them allow.
    private static func level(of op: PluginOp, _ rules: [Rule], _ rest: Level) -> Level {
        var most = Level.none
        var least = Level.full
        func add(_ level: Level) { (most, least) = (max(most, level), min(least, level)) }
        for rule in rules {
            let prefixes = rule.prefixes ?? []
            if prefixes.contains(where: { KeyMatch.within(op.key, op.rangeEnd, $0) }) {
                add(rule.level)
                return most <= .keys ? most : max(least, .keys)
            }
            if prefixes.contains(where: { KeyMatch.touches(op.key, op.rangeEnd, $0) }) { add(rule.level) }
        }
        add(rest)
        return most <= .keys ? most : max(least, .keys)
    }
}

extension AuditJSONOptions.Level: Comparable {
    private var rank: Int {
        switch self {
        case .none: 0
        case .metadata: 1
        case .keys: 2
        case .keysAndHash: 3
        case .full: 4
        }
    }

    package static func < (a: Self, b: Self) -> Bool { a.rank < b.rank }
}
