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
