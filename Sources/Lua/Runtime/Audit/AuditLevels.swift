import MoonraftBase
import MoonraftKVCodec
import MoonraftStateMachine

/// Decides how much a record says about each of its operations (docs/plugins/other-systems.md, `sink:records`). A pure
/// value.
///
/// The first rule that matches an operation sets its level. So a client cannot hide a write in a transaction with other
/// operations, or in a range that begins under a prefix with a low level and ends elsewhere. And one operation's level
/// never exposes the value of another. In a denied request, later rules for a prefix can still hide its keys and values.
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

        fileprivate var matchesEverything: Bool {
            rpcs == .all && prefixes == nil && users == nil && roles == nil && isDenied == nil
        }

        /// How it selects the operations of a request; nil if it selects none.
        fileprivate func selection(in record: AuditRecord) -> Selection? {
            guard isDenied != record.isAllowed else { return nil }
            // A rule that keeps the values of writes out of the files must do the same for their dry runs.
            var kinds = record.request.kinds.union(record.request.triedKinds)
            if record.request.rpc == .leaseRevoke && !record.request.ops.isEmpty {
                kinds = kinds.union(RPCSet(.deleteRange))
            }
            if !rpcs.isDisjoint(with: kinds) { return Selection(level: level, prefixes: prefixes, operations: nil) }
            // Otherwise a rule that silences a call would also silence the transactions that contain its operation.
            let operations = rpcs.intersection(.writes)
            guard level != .none, !operations.isEmpty, kinds.contains(.txn) else { return nil }
            return Selection(level: level, prefixes: prefixes, operations: operations)
        }

        fileprivate func matches(_ identity: PluginIdentity) -> Bool {
            guard users != nil || roles != nil else { return true }
            if let users, users.contains(identity.user) || (!identity.user.isEmpty && users.contains("*")) {
                return true
            }
            return roles.map { roles in identity.roles.contains(where: roles.contains) } ?? false
        }
    }

    /// A rule as it applies to one record.
    fileprivate struct Selection {
        var level: Level
        let prefixes: [[UInt8]]?
        /// The calls whose operations it selects in a transaction; nil for all operations.
        let operations: RPCSet?

        func selectsKind(of op: PluginOp) -> Bool {
            // A rule that hides the new value of a key also hides the old one, with which a transaction compares it.
            let call = op.kind == .compare && op.hasValue && level < .full ? RPCSet(.put) : op.kind.call
            return operations?.isDisjoint(with: call) != true
        }
    }

    /// The level of a record.
    package struct Choice: Sendable, Equatable {
        /// The highest level of its operations.
        package var level: Level
        /// The level of each operation; empty if all have the same.
        package var each: [Level] = []
        /// Prefixes whose keys, and whose values, the rules keep out of the record's messages.
        var hiddenKeys: [[UInt8]] = []
        var hiddenValues: [[UInt8]] = []
        /// Shown in place of the first operation, if that is the range of the keys of a large lease.
        var revokedRange: PluginOp?

        subscript(operation: Int) -> Level { each.isEmpty ? level : each[operation] }
    }

    private let standard: Level
    private let rules: [Rule]
    /// Whether the binding has `match.roles`.
    private let isBoundByRoles: Bool

    /// - Parameter standard: the level if no rule matches.
    package init(_ standard: Level, _ rules: [Rule] = [], isBoundByRoles: Bool = false) {
        self.isBoundByRoles = isBoundByRoles
        self.standard = standard
        self.rules = rules
    }

    var recordsNothing: Bool {
        // A rule that matches everything hides the later ones.
        (rules.first { $0.level != .none || $0.matchesEverything }?.level ?? standard) == .none
    }

    /// A key has the same level as the longest of these with which it begins.
    var prefixes: [[UInt8]] { [[]] + rules.flatMap { $0.prefixes ?? [] } }

    package func choose(_ record: AuditRecord) -> Choice {
        let choice = choose(byRules: record)
        guard record.isRebuilt, !record.identity.user.isEmpty else { return choice }
        // The history does not say which roles the caller had. If they matter, the record shows only what all levels show.
        let dependsOnRoles = Set(rules.flatMap { $0.roles ?? [] }).contains { role in
            var record = record
            record.identity = PluginIdentity(user: record.identity.user, roles: [role])
            return choose(byRules: record) != choice
        }
        return dependsOnRoles || (isBoundByRoles && choice.level != .none) ? Choice(level: .metadata) : choice
    }

    private func choose(byRules record: AuditRecord) -> Choice {
        // Rules for some operations that come before the first one for all.
        var narrow: [Selection] = []
        var rest = standard
        for rule in rules {
            guard let selection = rule.selection(in: record), rule.matches(record.identity) else { continue }
            if selection.prefixes == nil && selection.operations == nil {
                rest = rule.level
                break
            }
            narrow.append(selection)
        }
        let ops = record.request.ops
        if record.request.rpc.reachesEveryKey { return Choice(level: narrow.map(\.level).reduce(rest, max)) }
        let prefixRules = record.isAllowed && !record.hasTexts ? [] : prefixRules(for: record)
        if ops.isEmpty || (narrow.isEmpty && prefixRules.isEmpty) { return Choice(level: rest) }
        func chosenLevel(of op: PluginOp) -> Level {
            let level = Self.level(of: op, narrow, rest)
            return record.isAllowed ? level : min(level, Self.limit(ofDenied: op, prefixRules))
        }
        let levels = ops.map(chosenLevel)
        let highest = levels.max() ?? rest
        func prefixes(below level: Level) -> [[UInt8]] {
            prefixRules.filter { $0.level < level }.flatMap { $0.prefixes ?? [] }
        }
        var choice = Choice(
            level: highest, each: levels.contains { $0 != highest } ? levels : [],
            hiddenKeys: prefixes(below: .keys), hiddenValues: prefixes(below: .full))
        if record.request.rpc == .leaseRevoke, ops[0].author == nil, !ops[0].rangeEnd.isEmpty {
            choice.revokedRange = Self.widened(ops[0], toPrefixesOf: narrow + prefixRules) {
                chosenLevel(of: PluginOp(kind: .deleteRange, key: $0)) < .keys
            }
        }
        return choice
    }

    /// The ends of the range of a large lease are two of its keys. A hidden one moves outwards to the next border of a rule's
    /// prefix, so a search for any key of the lease still finds the record.
    private static func widened(_ range: PluginOp, toPrefixesOf rules: [Selection], isHidden: ([UInt8]) -> Bool)
        -> PluginOp
    {
        let borders = KeyBounds(prefixes: rules.flatMap { $0.prefixes ?? [] })
        let last = Array(range.rangeEnd.dropLast())
        return PluginOp(
            kind: .deleteRange, key: isHidden(range.key) ? borders.interval(with: range.key).from : range.key,
            rangeEnd: isHidden(last) ? borders.interval(with: last).rangeEnd : range.rangeEnd)
    }

    /// All rules for prefixes that apply to a record, also those after the first match.
    private func prefixRules(for record: AuditRecord) -> [Selection] {
        rules.compactMap { rule in
            guard rule.prefixes != nil, var selection = rule.selection(in: record) else { return nil }
            if rule.matches(record.identity) { return selection }
            // Callers are often denied because they lack the name or the role of the rule. Their values are just as secret.
            guard !record.isAllowed, rule.level != .none, rule.level != .full else { return nil }
            selection.level = max(rule.level, .keys)
            return selection
        }
    }

    /// The most that a record may say about a denied operation. The strictest rule wins, unless an earlier one has made an
    /// exception for a longer prefix. No rule removes the record itself.
    private static func limit(ofDenied op: PluginOp, _ rules: [Selection]) -> Level {
        var limit = Level.full
        var longest = 0
        for rule in rules where rule.selectsKind(of: op) {
            for prefix in rule.prefixes ?? [] where prefix.count >= longest {
                if KeyMatch.within(op.key, op.rangeEnd, prefix) {
                    limit = min(limit, max(rule.level, .metadata))
                    longest = prefix.count
                } else if KeyMatch.touches(op.key, op.rangeEnd, prefix) {
                    limit = min(limit, max(rule.level, .keys))
                }
            }
        }
        return limit
    }

    /// If an operation touches keys of several levels, its keys get the highest. Its value gets the lowest.
    private static func level(of op: PluginOp, _ rules: [Selection], _ rest: Level) -> Level {
        var most = Level.none
        var least = Level.full
        func add(_ level: Level) {
            most = max(most, level)
            least = min(least, level)
        }
        for rule in rules where rule.selectsKind(of: op) {
            let prefixes = rule.prefixes ?? [[]]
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

/// What a plugin wants of audit records that the node writes and counts without Lua (`hook.records`).
package struct RecordPlan: Sendable {
    struct Writer: Sendable {
        /// The sink's path, which names it in its binding.
        let sink: String
        let form: AuditJSONOptions
        let levels: AuditLevels
    }

    var writers: [Writer] = []
    var counter = RecordCounter()
}

/// What `init` has declared for `hook.records`.
struct DeclaredRecords: Sendable {
    /// Those of all writers; nil if records are also counted.
    var levels: [AuditLevels]?
    /// How the first writer shows a record.
    var firstForm: (options: AuditJSONOptions, levels: AuditLevels)?
}

/// Lines of audit records on their way from an event loop to the plugin thread.
package struct AuditLines: Sendable {
    /// The lines of one sink, each with a newline.
    struct Part: Sendable {
        /// The binding, and its sink.
        let plugin: String
        let sink: String
        let count: Int
        let bytes: [UInt8]
    }

    var parts: [Part] = []
    package var count: Int { parts.reduce(0) { $0 + $1.count } }
    /// The size of the lines, for limits of queues.
    package var heldBytes: Int { parts.reduce(0) { $0 + $1.bytes.count } }
}

// Plugins quote keys and values in their messages. What a record hides in its operations must not appear there.

extension AuditRecord {
    /// Whether it has a message, or a plugin has left a text in it.
    var hasTexts: Bool { !message.isEmpty || decisions.contains { $0.detail != nil } }
}

/// Removes the hidden keys and values of one record from its texts.
struct TextMask {
    private var keys: [[UInt8]] = []
    private var values: [[UInt8]] = []
    /// A message can also name other keys than those of its request, such as the holder of a unique value.
    private var prefixes: [[UInt8]] = []

    init(_ record: AuditRecord, _ choice: AuditLevels.Choice, hashedPrefixes: [[UInt8]]) {
        guard record.hasTexts else { return }
        prefixes = hashedPrefixes + choice.hiddenKeys
        for pair in record.decisions.flatMap({ $0.detail?.quoted ?? [] })
        where choice.hiddenValues.contains(where: pair.key.starts(with:)) {
            values.append(pair.value)
        }
        for (i, op) in record.request.ops.enumerated() {
            if choice[i] < .keys || hashedPrefixes.contains(where: { op.key.starts(with: $0) }) {
                keys += [op.key, op.rangeEnd]
            }
            if choice[i] < .full, choice.hiddenValues.contains(where: { KeyMatch.touches(op.key, op.rangeEnd, $0) }) {
                values.append(op.value)
            }
        }
    }

    func apply(to text: String) -> String {
        if text.isEmpty || (keys.isEmpty && values.isEmpty && prefixes.isEmpty) { return text }
        // The most frequent denial quotes nothing, whatever words a key or a value shares with it.
        if text == RPCStatus.permissionDenied.message { return text }
        var found = SecretText(Array(text.utf8))
        // One search for all, because a request can have thousands of operations.
        found.findChunks(of: Array(keys.joined(separator: [0])))
        found.findShortWords(keys.compactMap { $0.split(separator: UInt8(ascii: "/")).last })
        for prefix in prefixes { found.findWords(beginningWith: prefix) }
        let withoutKeys = found.replaced(by: "<key>") ?? Array(text.utf8)
        found = SecretText(withoutKeys)
        found.findChunks(of: Array(values.joined(separator: [0])))
        found.findShortWords(values.map { $0[...] })
        return String(decoding: found.replaced ?? withoutKeys, as: UTF8.self)
    }
}
