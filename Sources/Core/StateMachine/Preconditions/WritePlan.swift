import MoonraftKVCodec
import MoonraftMVCC

/// The operations that a command will run, known before its first write. Its slices point into the entry.
struct WritePlan {
    private enum Operation {
        case put(PutRequestView)
        case delete([UInt8], [UInt8])
        case read
    }

    /// The command's own operations in order, with their paths in a transaction.
    private var own: [(path: String, operation: Operation)] = []
    /// All writes that plugins have added, and whether each one runs.
    private var writeSet: [AddedWriteView] = []
    private var isRunning: [Bool] = []
    /// False if the command is a transaction that takes its failure branch.
    private(set) var succeeds = true

    /// Call it outside a transaction of the store.
    ///
    /// - Throws: `malformed`.
    init(
        _ machine: StateMachine, _ kind: Command.Kind, _ body: UnsafeRawBufferPointer, _ writes: [AddedWriteView] = []
    ) throws(ApplyError) {
        switch kind {
        case .put: own = [("", .put(try decode(body, as: PutRequestView.init)))]
        case .deleteRange:
            let request = try decode(body, as: DeleteRangeRequestView.init)
            own = [("", .delete(request.key.array, request.rangeEnd.array))]
        case .txn:
            let request = try decode(body) { (bytes) throws(DecodeError) in try TxnRequestView(bytes) }
            var branches: [Bool] = []
            machine.store.begin(reader: machine.reader)
            machine.evaluate(request, &branches)
            machine.store.commit()
            succeeds = branches[0]
            var rest = branches[...]
            add(request, &rest, at: "")
        case .leaseRevoke:
            own =
                (machine.lessor.lease(try NumberFields(body)[1])?.sortedKeys(noting: machine.store.noteProgress) ?? [])
                .map { ("", .delete($0, [])) }
        default: break
        }
        let paths = writes.allSatisfy(\.path.isEmpty) ? [] : paths
        writeSet = writes
        isRunning = writes.map { $0.path.isEmpty || paths.contains(String(decoding: $0.path, as: UTF8.self)) }
    }

    private mutating func add(_ request: TxnRequestView, _ branches: inout ArraySlice<Bool>, at start: String) {
        let branch = branches.first == true ? "success." : "failure."
        for (index, operation) in request.taken(&branches).enumerated() {
            let path = start + branch + String(index)
            switch operation {
            case .put(let put): own.append((path, .put(put)))
            case .deleteRange(let delete): own.append((path, .delete(delete.key.array, delete.rangeEnd.array)))
            case .txn(let nested): add(nested, &branches, at: path + ".")
            case .range, .none: own.append((path, .read))
            }
        }
    }

    /// The paths of the command's own operations that run.
    var paths: Set<String> { Set(own.map(\.path)) }

    /// The added writes that run.
    var added: [AddedWriteView] { isRunning.contains(false) ? running(among: writeSet.count) : writeSet }

    private func running(among count: Int) -> [AddedWriteView] {
        zip(writeSet.prefix(count), isRunning).filter(\.1).map(\.0)
    }

    /// The puts of the command that run.
    var puts: [PutRequestView] {
        own.compactMap { if case .put(let put) = $0.operation { put } else { nil } }
    }

    func runs(_ position: OperationPosition) -> Bool {
        switch position {
        case .own(let path): path.isEmpty || own.contains { $0.path == path }
        case .added(let index): isRunning.indices.contains(index) && isRunning[index]
        }
    }

    /// What the command does, or what it has done when it reaches an operation.
    ///
    /// - Parameter interval: leaves out the puts of other keys. Their values are then kept too.
    func forecast(before position: OperationPosition? = nil, in interval: KeyInterval? = nil) -> WriteForecast {
        var own = own[...]
        var addedCount = writeSet.count
        switch position {
        case .own(let path)?:
            own = own.prefix { $0.path != path }
            addedCount = 0
        case .added(let index)?: addedCount = max(index, 0)
        case nil: break
        }
        var forecast = WriteForecast()
        for (_, operation) in own {
            switch operation {
            case .put(let put) where interval?.contains(put.key.array) ?? true:
                forecast.put(put, keepsValue: interval != nil)
            case .delete(let key, let rangeEnd): forecast.delete(key, rangeEnd)
            case .put, .read: break
            }
        }
        for write in running(among: addedCount).withoutOverwritten {
            if write.value == nil {
                forecast.delete(write.key.array, write.rangeEnd.array)
            } else if interval?.contains(write.key.array) ?? true {
                forecast.put(write)
            }
        }
        forecast.settle()
        return forecast
    }
}

// What a command will do to the number and the bytes of keys. Preconditions need it before the first write, because
// nothing can be rolled back afterwards.

/// The keys that a command puts and deletes, computed inside an open transaction of the store before its first write.
struct WriteForecast {
    private struct Put {
        var key: [UInt8]
        /// Nil if the key keeps its value.
        var valueLength: Int?
        /// Nil if the key keeps its lease.
        var lease: Int64?
        /// Only set for a forecast whose values are compared.
        var value: [UInt8]?
    }

    /// Disjoint and ascending after `settle`.
    private var deleted: [KeyInterval] = []
    /// In any order, each key once.
    private var puts: [Put] = []
    /// Where each key is in `puts`.
    private var positions: [HashedKey: Int] = [:]

    mutating func put(_ request: PutRequestView, keepsValue: Bool) {
        add(
            Put(
                key: request.key.array, valueLength: request.ignoreValue ? nil : request.value.count,
                lease: request.ignoreLease ? nil : request.lease,
                value: keepsValue && !request.ignoreValue ? request.value.array : nil))
    }

    /// Adds the put of a plugin. These come last.
    mutating func put(_ write: AddedWriteView) {
        add(Put(key: write.key.array, valueLength: write.value?.count, lease: write.lease, value: write.value?.array))
    }

    private mutating func add(_ put: Put) {
        remove(put.key)
        positions[HashedKey(bytes: put.key)] = puts.count
        puts.append(put)
    }

    private mutating func remove(_ key: [UInt8]) {
        guard let position = positions.removeValue(forKey: HashedKey(bytes: key)), let last = puts.popLast(),
            position < puts.count
        else { return }
        puts[position] = last
        positions[HashedKey(bytes: last.key)] = position
    }

    /// Deletes what exists at this point of the command, also its own puts.
    mutating func delete(_ key: [UInt8], _ rangeEnd: [UInt8]) {
        let span = KeyInterval(key, rangeEnd)
        if span.isEmpty { return }
        let gone = rangeEnd.isEmpty ? [key] : puts.compactMap { span.contains($0.key) ? $0.key : nil }
        for key in gone { remove(key) }
        deleted.append(span)
    }

    /// Call ``settle()`` first.
    private func isDeleted(_ key: [UInt8]) -> Bool {
        deleted[..<deleted.partitionPoint { !key.precedes($0.from) }].last?.contains(key) == true
    }

    /// Joins overlapping deletes. Call it after the last operation.
    mutating func settle() {
        guard deleted.count > 1 else { return }
        deleted.sort { $0.from.precedes($1.from) }
        var joined: [KeyInterval] = []
        for span in deleted {
            guard let last = joined.last, last.to.map({ !$0.precedes(span.from) }) ?? true else {
                joined.append(span)
                continue
            }
            if let end = last.to, span.to.map({ end.precedes($0) }) ?? true {
                joined[joined.count - 1].to = span.to
            }
        }
        deleted = joined
    }

    /// What the command deletes in a range.
    func deletions(in store: MVCCStore, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) -> LiveTotal
    {
        if deleted.isEmpty { return LiveTotal() }
        let from = [UInt8](key)
        let to = KeyRange.isOpenEnd(rangeEnd) ? nil : rangeEnd.isEmpty ? from + [0] : [UInt8](rangeEnd)
        return deleted.reduce(LiveTotal()) { total, span in
            let start = span.from.precedes(from) ? from : span.from
            var end = span.to
            if let to, end.map({ to.precedes($0) }) ?? true { end = to }
            return total &+ Self.total(of: store, start, end ?? [0])
        }
    }

    /// How much the range has before and after the command.
    func totals(
        in store: MVCCStore, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer
    ) -> (before: LiveTotal, after: LiveTotal) {
        let before = store.total(inTransaction: key, rangeEnd: rangeEnd)
        var after = before &- deletions(in: store, key, rangeEnd)
        for put in puts {
            put.key.withUnsafeBytes { name in
                guard KeyRange.contains(name, from: key, rangeEnd: rangeEnd) else { return }
                var length = put.valueLength ?? 0
                if let old = store.metadata(inTransaction: name), !isDeleted(put.key) {
                    let oldLength = old.valueLength(keyLength: name.count)
                    after &-= LiveTotal(keys: 1, bytes: name.count + oldLength)
                    if put.valueLength == nil { length = oldLength }
                }
                after &+= LiveTotal(keys: 1, bytes: name.count + length)
            }
        }
        return (before, after)
    }

    /// The lease of each key of the range that the command puts; 0 for none.
    func leases(
        in store: MVCCStore, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer
    ) -> [Int64] {
        puts.compactMap { put in
            put.key.withUnsafeBytes { name in
                guard KeyRange.contains(name, from: key, rangeEnd: rangeEnd) else { return nil }
                return put.lease ?? store.metadata(inTransaction: name)?.lease ?? 0
            }
        }
    }

    /// Whether a compare holds after these writes. The forecast must have the puts of its range and no others.
    func holds(_ compare: CompareView, on machine: StateMachine) -> Bool {
        var results = puts.map { holds(compare, after: $0, on: machine) }
        machine.store.metadataInRange(key: compare.key, rangeEnd: compare.rangeEnd) { key, metadata in
            let key = key.array
            if positions[HashedKey(bytes: key)] != nil || isDeleted(key) { return true }
            results.append(machine.holds(compare, metadata))
            return results.last == true
        }
        return results.isEmpty ? Comparison.holdsForNothing(compare) : !results.contains(false)
    }

    private func holds(_ compare: CompareView, after put: Put, on machine: StateMachine) -> Bool {
        let isNew = isDeleted(put.key)
        let old = isNew ? nil : put.key.withUnsafeBytes { machine.store.metadata(inTransaction: $0) }
        var record = KeyValueView()
        record.modRevision = machine.store.currentRevision &+ 1
        record.createRevision = old?.createRevision ?? record.modRevision
        record.version = (old?.version ?? 0) &+ 1
        record.lease = put.lease ?? old?.lease ?? 0
        let value = put.value ?? old.flatMap(machine.keyValue)?.value.array ?? []
        return value.withUnsafeBytes {
            record.value = $0
            return Comparison.holds(compare, record)
        }
    }

    private static func total(of store: MVCCStore, _ key: [UInt8], _ rangeEnd: [UInt8]) -> LiveTotal {
        key.withUnsafeBytes { key in
            rangeEnd.withUnsafeBytes { store.total(inTransaction: key, rangeEnd: $0) }
        }
    }
}
