/// Reads the rules of `metric:from_records` (docs/plugins/develop.md#metrics).
extension RecordCounter {
    /// Adds what a script declared for a metric.
    package mutating func add(_ rule: LuaValue, metric: Int, _ declaration: MetricDeclaration) throws(HostError) {
        guard let pairs = rule.pairs else { throw HostError("a rule is a table") }
        guard !isFull else {
            throw HostError("more than \(Self.maxRules) metrics follow records")
        }
        var value: RecordRule.Value?
        var labels: [RecordRule.Label] = []
        var prefixes: [[UInt8]] = []
        var except = RPCSet()
        for pair in pairs {
            switch pair.key.string {
            case "value":
                value = pair.value.string.flatMap(RecordRule.Value.init)
                guard value != nil else {
                    throw HostError("value must be \"operations\", \"written_bytes\" or \"seconds\"")
                }
            case "labels":
                guard let items = pair.value.items else { throw HostError("labels must be an array") }
                for item in items {
                    guard let label = item.string.flatMap(RecordRule.Label.init) else {
                        throw HostError("labels are \"prefix\", \"kind\", \"result\", \"rpc\" and \"stage\"")
                    }
                    guard !labels.contains(label) else { throw HostError("the label \(label.rawValue) is given twice") }
                    labels.append(label)
                }
            case "prefixes":
                guard let items = pair.value.items, items.count <= Self.maxPrefixes else {
                    throw HostError("prefixes must be an array of at most \(Self.maxPrefixes)")
                }
                for item in items {
                    guard let prefix = item.bytes else { throw HostError("prefixes must be strings") }
                    prefixes.append(prefix)
                }
            case "except":
                guard let items = pair.value.items else { throw HostError("except must be an array of calls") }
                for item in items {
                    guard let kind = item.string.flatMap(RPCKind.init(name:)) else {
                        throw HostError("except: unknown call \(item.described)")
                    }
                    except.insert(RPCSet(kind))
                }
            default: throw HostError("unknown field \(pair.key.described) in the rule")
            }
        }
        guard let value else { throw HostError("the rule needs a value") }
        guard labels.count == declaration.labels.count else {
            throw HostError("\(declaration.name) has \(declaration.labels.count) labels, got \(labels.count)")
        }
        let update: MetricRegistry.Update
        switch declaration.kind {
        case .counter: update = .add
        case .histogram: update = .observe
        case .gauge: throw HostError("\(declaration.name) is a gauge, which cannot follow records")
        }
        add(
            RecordRule(metric: metric, update: update, value: value, labels: labels, except: except),
            prefixes: prefixes)
    }
}
