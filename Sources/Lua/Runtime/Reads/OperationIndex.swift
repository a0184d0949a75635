import MoonraftKVCodec

/// What a hook has found out about the operations of its request. Without it, a hook that asks about each of them would take
/// quadratic time. It does not hold the operations, because each edit would then copy them.
final class OperationIndex {
    /// Whether a branch runs, by its path. The hook's reads have the compares that lead there.
    var branches: [String: Bool] = [:]
    private var compares: [String: [PluginOp]]?
    /// Of the first operations, as far as the hook has come.
    private var byKey = WriteIndex()
    private var byRange = (index: OverlapIndex(), count: 0)

    /// A path without its last part; nil if it has only one.
    static func parent(of path: String) -> String? {
        path.utf8.lastIndex(of: UInt8(ascii: ".")).map { String(decoding: path.utf8[..<$0], as: UTF8.self) }
    }

    /// - Parameter transaction: its path, which is empty for the outermost one.
    func compares(of transaction: String, in ops: [PluginOp]) -> [PluginOp] {
        if compares == nil {
            compares = Dictionary(grouping: ops.filter { $0.kind == .compare }) {
                Self.parent(of: $0.path).flatMap(Self.parent) ?? ""
            }
        }
        return compares?[transaction] ?? []
    }

    /// The writes to a key or a range among the first operations, also in branches that do not run.
    func writes(to key: [UInt8], _ rangeEnd: [UInt8], in ops: ArraySlice<PluginOp>) -> [PluginOp] {
        let found = candidates(key, rangeEnd, in: ops).filter { $0 < ops.count }
        if found.isEmpty { return [] }
        let interval = KeyInterval(key, rangeEnd)
        return found.filter { ops[$0].changesKeys && ops[$0].touches(interval) }.map { ops[$0] }
    }

    private func candidates(_ key: [UInt8], _ rangeEnd: [UInt8], in ops: ArraySlice<PluginOp>) -> [Int] {
        if rangeEnd.isEmpty {
            byKey.update(ops)
            return byKey.positions(of: key)
        }
        for position in ops.indices.dropFirst(byRange.count) where ops[position].changesKeys {
            byRange.index.add(ops[position].interval, at: position)
        }
        byRange.count = max(byRange.count, ops.count)
        return byRange.index.positions(in: KeyInterval(key, rangeEnd)).sorted()
    }

    /// The operation may have another key now.
    func noteEdit(at position: Int) {
        if position < byKey.count { byKey = WriteIndex() }
        if position < byRange.count { byRange = (OverlapIndex(), 0) }
    }
}
