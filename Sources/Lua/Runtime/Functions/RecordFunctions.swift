import CMoonraftLua

/// The methods of audit records, and writing them to sinks. Confined to the VM's thread.
final class RecordFunctions {
    private static let maxWriters = 64

    private struct Writer {
        /// The index of its sink.
        let sink: Int
        let form: AuditRecordJSON
        let levels: AuditLevels
        let options: AuditJSONOptions
    }

    private let context: VMContext
    private let sinks: SinkFunctions
    private let metrics: MetricFunctions
    /// What `sink:records` returned, by handle number from 1.
    private var writers: [Writer] = []
    /// The options of the last `rec:json`, and the writer made from them.
    private var lastOptions: [UInt8] = []
    private var lastWriter: AuditRecordJSON?

    init(_ context: VMContext, _ sinks: SinkFunctions, _ metrics: MetricFunctions) {
        self.context = context
        self.sinks = sinks
        self.metrics = metrics
    }

    func reset() { writers.removeAll() }

    private func record() throws(HostError) -> AuditRecord {
        guard let record = context.scope.record else { throw HostError("there is no record here") }
        return record
    }

    func decisions(_ call: HostCall) throws(HostError) {
        let record = try record()
        call.push(
            .array(
                record.decisions.map { decision in
                    .table([
                        ("id", .text(decision.plugin.id)), ("version", .text(decision.plugin.version)),
                        ("hook", .text(decision.hook.name)), ("verdict", .text(decision.verdict.name)),
                        ("text", .text(decision.detail?.text ?? "")), ("us", .integer(Int64(decision.microseconds))),
                    ])
                }))
    }

    /// Renders the record. The writer is kept for the next call, because a plugin usually passes the same options.
    func json(_ call: HostCall) throws(HostError) {
        let record = try record()
        let encoded = call.encoded(1)
        if lastWriter == nil || encoded.count != lastOptions.count || !lastOptions.elementsEqual(encoded) {
            lastWriter = AuditRecordJSON(options: try RecordOptions(context).read(call).form)
            lastOptions = Array(encoded)
        }
        guard let line = lastWriter?.encode(record) else { return }
        call.charge(line.count / 16 + 50)
        call.push(line)
    }

    // MARK: - Writing records to a sink, without a Lua string in between

    func open(_ call: HostCall) throws(HostError) {
        let sink = try sinks.place(call)
        guard writers.count < Self.maxWriters else {
            throw HostError("more than \(Self.maxWriters) record writers")
        }
        var options = try RecordOptions(context, hasLevels: true).read(call)
        options.form.maxBytes = min(options.form.maxBytes, sinks.room(sink))
        writers.append(
            Writer(
                sink: sink, form: AuditRecordJSON(options: options.form), levels: options.levels, options: options.form)
        )
        call.push(.handle(kind: MOONRAFT_HANDLE_RECORDS.int32, number: Int32(writers.count)))
    }

    func write(_ call: HostCall) throws(HostError) {
        let number = try call.handle(0, MOONRAFT_HANDLE_RECORDS, "self") - 1
        guard writers.indices.contains(number) else { throw HostError("no such record writer") }
        guard call.isHandle(1, MOONRAFT_HANDLE_REC), let record = context.scope.record else {
            throw HostError("rec must be a record")
        }
        let choice = call.isNil(2) ? nil : try Self.choice(call.any(2), of: record)
        sinks.report(try write(record, writers[number], choice, call), call)
    }

    /// - Returns: why the record was not written, or nil.
    private func write(
        _ record: AuditRecord, _ writer: Writer, _ choice: AuditLevels.Choice? = nil, _ call: HostCall? = nil
    ) throws(HostError) -> String? {
        let choice = choice ?? writer.levels.choose(record)
        if choice.level == .none { return nil }
        // JSON of one record has no newline inside.
        let line = writer.form.encode(record, choice)
        call?.charge(line.count / 12 + 70)
        return try sinks.append(line, to: writer.sink)
    }

    private static func choice(_ value: LuaValue, of record: AuditRecord) throws(HostError) -> AuditLevels.Choice {
        guard let items = value.items, items.count == record.request.ops.count else {
            throw HostError("levels must be an array with a level for each operation")
        }
        var levels: [AuditJSONOptions.Level] = []
        for item in items { levels.append(try RecordOptions.level(item)) }
        return AuditLevels.Choice(level: .keys, each: levels)
    }

    func count(_ call: HostCall) throws(HostError) {
        call.charge(20 + metrics.count(try record()) / 4)
    }

    // MARK: - Records without Lua

    /// Processes a record as `init` has declared: writes it with all writers, and counts it.
    ///
    /// - Returns: why it was not written, or nil.
    func writeRecord(_ record: AuditRecord, _ call: HostCall? = nil) throws(HostError) -> String? {
        if metrics.followsRecords {
            let work = metrics.count(record)
            call?.charge(20 + work / 4)
        }
        var problem: String?
        for i in writers.indices { problem = try write(record, writers[i], nil, call) ?? problem }
        return problem
    }

    /// The same for event loops, which only write to files; nil if there are other sinks.
    var plan: RecordPlan? {
        var plan = RecordPlan()
        for writer in writers {
            guard let path = sinks.file(writer.sink) else { return nil }
            plan.writers.append(RecordPlan.Writer(sink: path, form: writer.options, levels: writer.levels))
        }
        plan.counter = metrics.counter
        return plan
    }

    var declared: DeclaredRecords {
        DeclaredRecords(
            levels: metrics.followsRecords ? nil : writers.map(\.levels),
            firstForm: writers.first.map { ($0.options, $0.levels) })
    }

    /// `hook.records`, when a script calls it.
    func writeRecord(_ call: HostCall) throws(HostError) {
        guard call.isHandle(0, MOONRAFT_HANDLE_REC) else { throw HostError("rec must be a record") }
        sinks.report(try writeRecord(try record(), call), call)
    }
}

/// Reads the options of `rec:json` and `sink:records` (docs/plugins/other-systems.md#audit-records).
struct RecordOptions {
    private static let maxRules = 256

    private let context: VMContext
    /// Whether levels may depend on the record.
    private let hasLevels: Bool

    init(_ context: VMContext, hasLevels: Bool = false) {
        self.context = context
        self.hasLevels = hasLevels
    }

    /// The options are the argument at index 1.
    func read(_ call: HostCall) throws(HostError) -> (form: AuditJSONOptions, levels: AuditLevels) {
        var form = AuditJSONOptions()
        form.prefixes = context.plugin.prefixes
        form.secrets = context.plugin.environment.secrets
        form.idPrefix = context.plugin.environment.idPrefix
        let byRoles = context.plugin.match.roles != nil
        if call.isNil(1) { return (form, AuditLevels(form.level, isBoundByRoles: byRoles)) }
        guard let pairs = call.any(1).pairs else { throw HostError("options must be a table") }
        var rules: [AuditLevels.Rule] = []
        for pair in pairs {
            switch pair.key.string {
            case "level":
                form.level = try Self.level(pair.value)
                guard hasLevels || form.level != .none else {
                    throw HostError("a record of level \"none\" is not written")
                }
            case "hash_key":
                guard let key = context.configuredSecret(pair.value) else {
                    throw HostError("hash_key must be a secret of the configuration")
                }
                form.hashKey = key
            case "max_bytes":
                guard let bytes = pair.value.integer, AuditJSONOptions.sizes.contains(Int(bytes)) else {
                    throw HostError("max_bytes must be 2 KiB to 4 MiB")
                }
                form.maxBytes = Int(bytes)
            case "key_hash": form.hashedPrefixes = try Self.prefixes(pair.value, "key_hash")
            case "extra":
                guard let pairs = pair.value.pairs else { throw HostError("extra must be a table") }
                form.extra = pairs
            case "rules" where hasLevels:
                guard let items = pair.value.items, items.count <= Self.maxRules else {
                    throw HostError("rules must be an array of at most \(Self.maxRules)")
                }
                for item in items { rules.append(try Self.rule(item)) }
            default: throw HostError("unknown option \(pair.key.described)")
            }
        }
        return (form, AuditLevels(form.level, rules, isBoundByRoles: byRoles))
    }

    static func level(_ value: LuaValue) throws(HostError) -> AuditJSONOptions.Level {
        guard let text = value.string, let level = AuditJSONOptions.Level(rawValue: text) else {
            throw HostError("a level is \"none\", \"metadata\", \"keys\", \"keys+hash\" or \"full\"")
        }
        return level
    }

    private static func rule(_ value: LuaValue) throws(HostError) -> AuditLevels.Rule {
        guard let pairs = value.pairs, let level = value["level"] else { throw HostError("an entry needs a level") }
        var rule = AuditLevels.Rule(try Self.level(level))
        for pair in pairs {
            switch pair.key.string {
            case "level": break
            case "rpcs":
                var rpcs = RPCSet()
                for name in try texts(pair.value, "rpcs") {
                    guard let kind = RPCKind(name: name) else { throw HostError("rpcs: unknown call \"\(name)\"") }
                    rpcs.insert(RPCSet(kind))
                }
                rule.rpcs = rpcs.withScripts
            case "prefixes": rule.prefixes = try prefixes(pair.value, "prefixes")
            case "users": rule.users = try texts(pair.value, "users")
            case "roles": rule.roles = try texts(pair.value, "roles")
            case "denied":
                guard let denied = pair.value.boolean else { throw HostError("denied must be true or false") }
                rule.isDenied = denied
            default: throw HostError("unknown field \(pair.key.described) in the entry")
            }
        }
        return rule
    }

    private static func prefixes(_ value: LuaValue, _ name: String) throws(HostError) -> [[UInt8]] {
        guard let items = value.items, items.allSatisfy({ $0.bytes != nil }) else {
            throw HostError("\(name) must be an array of prefixes")
        }
        return items.compactMap(\.bytes)
    }

    private static func texts(_ value: LuaValue, _ name: String) throws(HostError) -> [String] {
        guard let items = value.items, items.allSatisfy({ $0.string != nil }) else {
            throw HostError("\(name) must be an array of strings")
        }
        return items.compactMap(\.string)
    }
}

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
