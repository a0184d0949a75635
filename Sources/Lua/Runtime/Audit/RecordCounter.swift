// Updates metrics from audit records without Lua code for each record. `metric:from_records` adds a rule in `init`
// (docs/plugins/develop.md#metrics).

/// How one metric is computed from records.
package struct RecordRule: Sendable {
    enum Label: String {
        case prefix, kind, result, rpc, stage
    }

    package enum Value: String {
        /// One for each operation.
        case operations
        /// Bytes of keys and values of puts that succeeded.
        case writtenBytes = "written_bytes"
        /// Time of the request, once for each series that it has operations in.
        case seconds
    }

    package let metric: Int
    let update: MetricRegistry.Update
    package let value: Value
    let labels: [Label]
    /// Index of the list of prefixes. The label is the longest one that contains all keys of the operation.
    var list = 0
    let except: RPCSet
    /// Series by the code of their labels. Only those that have had room in the metric.
    var places: [UInt64: MetricRegistry.Place] = [:]
}

/// Counts records by the rules of one plugin. Each thread that counts has a copy of its own.
package struct RecordCounter: Sendable {
    static let maxRules = 16
    static let maxPrefixes = 128
    /// The label if no prefix contains the operation.
    private static let other = Array("other".utf8)

    private var rules: [RecordRule] = []
    /// Changes that ``flush(into:)`` has not passed on yet.
    private var pending: [MetricRegistry.Change] = []

    package init() {}

    package var isEmpty: Bool { rules.isEmpty }
    var isFull: Bool { rules.count >= Self.maxRules }
    /// Lists of prefixes, longest first. Rules with the same prefixes share a list.
    private var lists: [[[UInt8]]] = []
    /// By list: index of the prefix that contains the current operation, or the length of the list.
    private var found: [Int] = []
    /// Series in which the time of the current record was counted.
    private var timed: [UInt64] = []

    /// Adds a rule. Rules with the same prefixes share a list.
    package mutating func add(_ rule: RecordRule, prefixes: [[UInt8]]) {
        let prefixes = prefixes.sorted { $0.count > $1.count }
        var rule = rule
        rule.list = lists.firstIndex(of: prefixes) ?? lists.count
        if rule.list == lists.count {
            lists.append(prefixes)
            found.append(0)
        }
        rules.append(rule)
    }

    /// Publishes all changes since the last flush, with one lock acquisition.
    mutating func flush(into registry: MetricRegistry) {
        if pending.isEmpty { return }
        registry.apply(pending)
        pending.removeAll(keepingCapacity: true)
    }

    /// Counts a record. ``flush(into:)`` makes the result visible.
    ///
    /// - Returns: the work done, in comparisons and updates.
    package mutating func count(_ record: AuditRecord, into registry: MetricRegistry) -> Int {
        if record.isRebuilt { return 0 }
        timed.removeAll(keepingCapacity: true)
        var work = 0
        for (i, op) in record.request.ops.enumerated() where !op.isSkipped {
            // The client has not sent the deletes of a revocation.
            if record.request.endsLease, op.author == nil { continue }
            for list in lists.indices {
                found[list] = lists[list].firstIndex { KeyMatch.within(op.key, op.rangeEnd, $0) } ?? lists[list].count
                work += found[list] + 1
            }
            for rule in rules.indices where !rules[rule].except.contains(record.request.rpc) {
                apply(rule, record, i, isOnly: record.request.ops.count == 1, registry)
                work += 1
            }
        }
        return work
    }

    /// Applies one rule to one operation.
    private mutating func apply(_ rule: Int, _ record: AuditRecord, _ i: Int, isOnly: Bool, _ registry: MetricRegistry)
    {
        let isOK = record.code == 0
        let value: Double
        switch rules[rule].value {
        case .operations: value = 1
        case .writtenBytes:
            guard isOK, record.request.ops[i].kind == .put else { return }
            value = Double(record.request.ops[i].key.count + record.request.ops[i].value.count)
        case .seconds: value = Double(record.totalMicroseconds) / 1e6
        }
        // One byte for each label. Equal codes mean the same series.
        var code: UInt64 = 0
        for label in rules[rule].labels {
            let part: Int
            switch label {
            case .prefix: part = found[rules[rule].list]
            case .kind: part = Int(record.request.ops[i].kind.rawValue)
            case .result: part = isOK ? 0 : record.isAllowed ? 1 : 2
            case .rpc: part = Int(record.request.rpc.rawValue)
            case .stage: part = record.stage == .decided ? 0 : 1
            }
            code = code << 8 | UInt64(part)
        }
        if rules[rule].value == .seconds && !isOnly {
            // The highest byte is the rule. It is free, because there are fewer than eight kinds of labels.
            let mark = code ^ UInt64(rule) << 56
            if timed.contains(mark) { return }
            timed.append(mark)
        }
        if let place = rules[rule].places[code] { return note(rule, value, at: place) }
        let key = key(record, i, rule)
        if let place = registry.place(rules[rule].metric, key: key) {
            rules[rule].places[code] = place
            note(rule, value, at: place)
        } else {
            registry.update(rules[rule].metric, rules[rule].update, value, key: key)
        }
    }

    private mutating func note(_ rule: Int, _ value: Double, at place: MetricRegistry.Place) {
        pending.append(
            MetricRegistry.Change(metric: rules[rule].metric, place: place, update: rules[rule].update, value: value))
    }

    /// The key of the series in the ``MetricRegistry``.
    private func key(_ record: AuditRecord, _ i: Int, _ rule: Int) -> [UInt8] {
        var key: [UInt8] = []
        for label in rules[rule].labels {
            switch label {
            case .prefix:
                let list = lists[rules[rule].list]
                let place = found[rules[rule].list]
                let text = place < list.count ? list[place] : Self.other
                // Labels are UTF-8; 0xff separates them in the key.
                key += String(decoding: text.prefix(MetricRegistry.maxLabelBytes), as: UTF8.self).utf8
            case .kind: key += "\(record.request.ops[i].kind.name)".utf8
            case .result: key += (record.code == 0 ? "ok" : record.isAllowed ? "failed" : "denied").utf8
            case .rpc: key += "\(record.request.rpc.name)".utf8
            case .stage: key += record.stage.rawValue.utf8
            }
            key.append(0xFF)
        }
        return key
    }
}
