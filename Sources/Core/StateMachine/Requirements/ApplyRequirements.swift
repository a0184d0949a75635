// Evaluates the requirements of a command before it is applied.

import MoonraftKVCodec
import MoonraftMVCC

extension StateMachine {
    /// Evaluates requirements against the state before the command, and against its totals after it.
    ///
    /// - Returns: which requirements are not met, as in `ApplyResult.unmet`, and whether one of them forbids the
    ///   command.
    /// - Throws: `malformed`.
    package func evaluate(
        _ requirements: UnsafeRawBufferPointer, of kind: Command.Kind, _ body: UnsafeRawBufferPointer
    ) throws(ApplyError) -> (unmet: [Int], forbids: Bool) {
        store.begin(reader: reader)
        defer { _ = store.commit(reason: .client) }
        var forecast: WriteForecast?
        var unmet: [Int] = []
        var forbids = false
        var position = 0
        try readFields(requirements) { (fields, tag) throws(DecodeError) in
            guard tag.field == 1 else { return try fields.skip(tag) }
            let bytes = try fields.slice(tag)
            let result = Result { () throws(ApplyError) in try self.evaluate(bytes, kind, body, &forecast) }
            guard case .success(let (isMet, isAdvisory)) = result, position < Requirement.maximumCount else {
                throw .truncated
            }
            if !isMet {
                unmet.append(position)
                if !isAdvisory { forbids = true }
            }
            position += 1
        }
        return (unmet, forbids)
    }

    private func evaluate(
        _ requirement: UnsafeRawBufferPointer, _ kind: Command.Kind, _ body: UnsafeRawBufferPointer,
        _ forecast: inout WriteForecast?
    ) throws(ApplyError) -> (isMet: Bool, isAdvisory: Bool) {
        var isAdvisory = false
        var alternatives: [ConditionView] = []
        try readFields(requirement) { (fields, tag) throws(DecodeError) in
            switch tag.field {
            case 1: isAdvisory = try fields.bool(tag)
            case 2:
                let bytes = try fields.slice(tag)
                guard let condition = try? ConditionView(bytes) else { throw .truncated }
                alternatives.append(condition)
            default: try fields.skip(tag)
            }
        }
        for condition in alternatives {
            if try holds(condition, kind, body, &forecast) { return (true, isAdvisory) }
        }
        return (false, isAdvisory)
    }

    private func holds(
        _ condition: ConditionView, _ kind: Command.Kind, _ body: UnsafeRawBufferPointer,
        _ forecast: inout WriteForecast?
    ) throws(ApplyError) -> Bool {
        let (key, rangeEnd) = (condition.key, condition.rangeEnd)
        switch condition.kind {
        case .compare: return holds(try decode(condition.operand, as: CompareView.init))
        case .present: return store.total(inTransaction: key, rangeEnd: rangeEnd).keys > 0
        case .absent: return store.total(inTransaction: key, rangeEnd: rangeEnd).keys == 0
        case .oldest: return isOldest(condition.operand, key, rangeEnd)
        case .keysAtMost, .keysAtLeast, .bytesAtMost, .deletesAtMost, .leaseAtMost: break
        }
        let writes: WriteForecast
        if let forecast { writes = forecast } else { writes = try self.forecast(kind, body) }
        forecast = writes
        if condition.kind == .deletesAtMost {
            return writes.deletions(in: store, key, rangeEnd).keys <= condition.limit
        }
        if condition.kind == .leaseAtMost {
            return writes.leases(in: store, key, rangeEnd).allSatisfy { id in
                lessor.lease(id).map { $0.ttlSeconds <= condition.limit } ?? false
            }
        }
        let (before, after) = writes.totals(in: store, key, rangeEnd)
        // A limit can be set when it is exceeded already. A write may then still pass if it does not make things worse.
        return switch condition.kind {
        case .keysAtMost: after.keys <= condition.limit || after.keys <= before.keys
        case .keysAtLeast: after.keys >= condition.limit || after.keys >= before.keys
        default: after.bytes <= condition.limit || after.bytes <= before.bytes
        }
    }

    private func isOldest(
        _ holder: UnsafeRawBufferPointer, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer
    ) -> Bool {
        guard let created = store.metadata(inTransaction: holder)?.createRevision else { return false }
        var isOldest = true
        store.metadataInRange(key: key, rangeEnd: rangeEnd) { _, other in
            isOldest = other.createRevision >= created
            return isOldest
        }
        return isOldest
    }

    /// - Throws: `malformed`.
    private func forecast(_ kind: Command.Kind, _ body: UnsafeRawBufferPointer) throws(ApplyError) -> WriteForecast {
        var forecast = WriteForecast()
        switch kind {
        case .put: forecast.put(try decode(body, as: PutRequestView.init))
        case .deleteRange:
            let request = try decode(body, as: DeleteRangeRequestView.init)
            forecast.delete([UInt8](request.key), [UInt8](request.rangeEnd))
        case .txn:
            let request = try decode(body) { (bytes) throws(DecodeError) in try TxnRequestView(bytes) }
            var path: [Bool] = []
            evaluate(request, &path)
            var rest = path[...]
            Self.add(request, &rest, to: &forecast)
        case .leaseRevoke:
            for key in lessor.lease(try NumberFields(body)[1])?.sortedKeys ?? [] { forecast.delete(key, []) }
        default: break
        }
        forecast.settle()
        return forecast
    }

    private static func add(
        _ request: TxnRequestView, _ path: inout ArraySlice<Bool>, to forecast: inout WriteForecast
    ) {
        for operation in request.taken(&path) {
            switch operation {
            case .put(let put): forecast.put(put)
            case .deleteRange(let delete): forecast.delete([UInt8](delete.key), [UInt8](delete.rangeEnd))
            case .txn(let nested): add(nested, &path, to: &forecast)
            case .range, .none: break
            }
        }
    }
}
