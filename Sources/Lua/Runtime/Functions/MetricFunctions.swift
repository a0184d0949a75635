import CMoonraftLua
import MoonraftText

/// The methods of metrics. Confined to the VM's thread.
final class MetricFunctions {
    private let context: VMContext
    /// The metrics that are computed from audit records.
    private(set) var counter = RecordCounter()
    /// The labels of the series that is changed. The memory is kept from call to call.
    private var key: [UInt8] = []
    /// While `metrics_collect` runs: the series of gauges that it has written, by metric.
    private var collected: [SeriesTable]?

    init(_ context: VMContext) { self.context = context }

    func reset() { counter = RecordCounter() }

    /// Changes a series: `inc`, `set`, `observe`.
    func update(_ function: HostFunction, _ call: HostCall) throws(HostError) {
        let index = try metric(call)
        let registry = context.plugin.metrics
        let value = function == .metricIncrement && call.isNil(1) ? 1 : try call.number(1, "value")
        guard value.isFinite else { throw HostError("the value must be finite") }
        let update: MetricRegistry.Update
        switch (function, registry.declarations[index].kind) {
        case (.metricIncrement, .counter):
            guard value >= 0 else { throw HostError("a counter does not go down") }
            update = .add
        case (.metricIncrement, .gauge): update = .add
        case (.metricSet, .gauge): update = .set
        case (.metricObserve, .histogram): update = .observe
        default:
            let declaration = registry.declarations[index]
            throw HostError("\(declaration.name) is a \(declaration.kind.rawValue)")
        }
        try readKey(call, from: 2, index)
        if context.scope.isDryRun { return }
        let isGauge = registry.declarations[index].kind == .gauge
        let isOfStore = isGauge && context.role == .events && context.scope.notes.hasRead
        if collected != nil && isGauge {
            collected?[index].update(update, value, key: key, isOfStore: isOfStore)
        } else {
            registry.update(index, update, value, key: key, isOfStore: isOfStore)
        }
    }

    func remove(_ call: HostCall) throws(HostError) {
        let index = try metric(call)
        try readKey(call, from: 1, index)
        if context.scope.isDryRun { return }
        collected?[index].remove(key)
        context.plugin.metrics.remove(index, key: key)
    }

    /// Call it before `metrics_collect` runs. Until ``endCollection(isComplete:)``, what the script writes to gauges is held back.
    func beginCollection() { collected = context.plugin.metrics.emptyTables }

    /// If the hook has succeeded, its series replace those of its last run.
    func endCollection(isComplete: Bool) {
        if let tables = collected.take(), isComplete { context.plugin.metrics.replaceCollected(with: tables) }
    }

    private func metric(_ call: HostCall) throws(HostError) -> Int {
        let index = try call.handle(0, MOONRAFT_HANDLE_METRIC, "self")
        guard context.plugin.metrics.declarations.indices.contains(index) else { throw HostError("no such metric") }
        return index
    }

    /// Sets ``key`` to the labels, which are the arguments from `first` on.
    private func readKey(_ call: HostCall, from first: Int, _ index: Int) throws(HostError) {
        let registry = context.plugin.metrics
        let labels = max(0, call.count - first)
        guard labels == registry.declarations[index].labels.count else {
            let declaration = registry.declarations[index]
            throw HostError("\(declaration.name) has \(declaration.labels.count) labels, got \(labels)")
        }
        key.removeAll(keepingCapacity: true)
        for i in 0..<labels {
            if call.isString(first + i) {
                let bytes = UnsafeRawBufferPointer(
                    rebasing: try call.bytes(first + i, "label").prefix(MetricRegistry.maxLabelBytes))
                // Labels are UTF-8; 0xff separates them in the key.
                if bytes.isUTF8 {
                    key.append(contentsOf: bytes)
                } else {
                    key.append(contentsOf: String(decoding: bytes, as: UTF8.self).utf8)
                }
            } else {
                let text = try call.label(first + i, registry.declarations[index].labels[i])
                key.append(contentsOf: text.utf8.prefix(MetricRegistry.maxLabelBytes))
            }
            key.append(0xFF)
        }
    }

    // MARK: - Metrics that follow audit records

    func followRecords(_ call: HostCall) throws(HostError) {
        let index = try metric(call)
        let registry = context.plugin.metrics
        try counter.add(call.any(1), metric: index, registry.declarations[index])
    }

    /// Whether any metric is computed from records.
    var followsRecords: Bool { !counter.isEmpty }

    /// Counts a record in every metric that is computed from records.
    ///
    /// - Returns: the work done, as ``RecordCounter/count(_:into:)``.
    func count(_ record: AuditRecord) -> Int {
        defer { counter.flush(into: context.plugin.metrics) }
        return counter.count(record, into: context.plugin.metrics)
    }
}
