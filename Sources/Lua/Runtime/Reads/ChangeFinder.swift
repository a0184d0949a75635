import MoonraftKVCodec

/// What a request does to one key, after all of its operations.
struct KeyChange {
    let key: [UInt8]
    /// The position of the last operation that writes the key.
    var position: Int
    /// Whether the key is stored, and a tracked read of its range or its lease covers it.
    var isCovered = false
}

/// Translates the operations of a request into changes of single keys. What it has to read for that is tracked, so the
/// request commits only if these are still its changes.
struct ChangeFinder {
    /// The most keys that the ranges of one request may delete below the prefixes of a plugin's rules.
    static let maxDeletedKeys = 100_000
    static let adviceToSplit = "delete fewer keys at once, such as one part of the prefix after the other"

    let request: PluginRequest
    /// Whether no plugin can change the request any more. A write of the client then counts even if a later one replaces it,
    /// because watchers and the history get both.
    let isFinal: Bool
    /// The store before the request. A plain put never asks for it, and so needs no read index.
    let store: () throws(TrackedStore.Failure) -> TrackedStore

    /// In the order in which the request first writes the keys.
    ///
    /// - Parameter intervals: must not overlap.
    func changes(in intervals: [KeyInterval]) throws(TrackedStore.Failure) -> [KeyChange] {
        let ops = request.ops
        if request.rpc == .put, ops.count == 1, !ops[0].ignoreValue, !ops[0].ignoreLease {
            let key = ops[0].key
            return intervals.contains { $0.contains(key) } ? [KeyChange(key: key, position: 0)] : []
        }
        var found: [KeyChange] = []
        var places: [HashedKey: Int] = [:]
        func note(_ key: [UInt8], _ position: Int, isCovered: Bool) {
            if let place = places[HashedKey(bytes: key)], !outlasts(ops[found[place].position], ops[position]) {
                found[place].position = position
                return
            }
            // One operation writes no key twice.
            if ops.count > 1 { places[HashedKey(bytes: key)] = found.count }
            found.append(KeyChange(key: key, position: position, isCovered: isCovered))
        }
        let hasCompares = ops.contains { $0.kind == .compare }
        var room = Self.maxDeletedKeys
        var read = DisjointIntervals()
        var putKeys: [[UInt8]] = []
        for (position, op) in ops.enumerated() where op.changesKeys && intervals.contains(where: op.touches) {
            guard try runs(op, hasCompares: hasCompares) else { continue }
            if op.rangeEnd.isEmpty {
                note(op.key, position, isCovered: request.endsLease && op.author == nil)
                if op.kind == .put { putKeys.append(op.key) }
                continue
            }
            let range = op.interval
            // It makes no difference which of the client's deletes has ended a key.
            for key in op.author == nil ? putKeys : found.map(\.key) where range.contains(key) {
                note(key, position, isCovered: false)
            }
            for part in intervals.compactMap(range.intersection).flatMap({ read.insert($0) }) {
                let keys = try store().allKeys(in: part, limit: room)
                room -= keys.count
                for key in keys { note(key, position, isCovered: true) }
            }
        }
        // A delete of a missing key does nothing, and a put that keeps a part of a missing key fails its request.
        for place in found.indices where !found[place].isCovered {
            let op = ops[found[place].position]
            guard op.kind == .deleteRange || op.ignoreValue || op.ignoreLease else { continue }
            guard try store().range(found[place].key, [], limit: 1, keysOnly: true).keys.isEmpty else { continue }
            if isFinal, op.kind == .put { return [] }
            found[place].position = -1
        }
        found.removeAll { $0.position < 0 }
        return found
    }

    private func outlasts(_ earlier: PluginOp, _ later: PluginOp) -> Bool {
        isFinal && earlier.author == nil && (earlier.kind == .put || later.kind == .put)
    }

    /// - Parameter hasCompares: if not, the answer needs no read index.
    private func runs(_ op: PluginOp, hasCompares: Bool) throws(TrackedStore.Failure) -> Bool {
        hasCompares && !op.path.isEmpty ? try store().runs(op.path) : !op.isInFailureBranch
    }
}

/// The union of intervals.
private struct DisjointIntervals {
    /// Ascending.
    private var intervals: [KeyInterval] = []

    /// - Returns: the parts of the interval that are new.
    mutating func insert(_ new: KeyInterval) -> [KeyInterval] {
        let first = intervals.partitionPoint { $0.ends(before: new) }
        let met = intervals[first...].prefix(while: new.overlaps)
        var parts = [new]
        for known in met {
            var after = parts[parts.count - 1]
            parts[parts.count - 1].to = known.from
            guard let end = known.to else { break }
            after.from = end
            parts.append(after)
        }
        intervals.replaceSubrange(met.indices, with: [met.reduce(new) { $0.joined(with: $1) }])
        return parts.filter { !$0.isEmpty }
    }
}
