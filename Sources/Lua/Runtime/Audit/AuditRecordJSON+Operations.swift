// The operations of a record: `ops`, and under `skipped` those of a transaction that did not run.

import MoonraftPluginSinks
import MoonraftText

extension AuditRecordJSON {
    /// Room for what follows the last operation: the counts of omitted ones, and the mark of a truncated record.
    private static let closingBytes = 96
    /// The longest prefix of a key that is too long.
    private static let prefixBytes = 256

    /// - Returns: false if a shorter form must be tried.
    package func add(_ ops: [PluginOp], _ choice: AuditLevels.Choice, before end: Int) -> Bool {
        if ops.isEmpty { return true }
        func level(_ i: Int) -> AuditJSONOptions.Level { choice[i] }
        let mayOmit = form >= .short
        var omitted: (all: Int64, writes: Int64) = (0, 0)

        /// Adds the selected operations to the open array.
        func add(where isSelected: (PluginOp) -> Bool) -> Bool {
            for i in ops.indices where level(i) != .none && isSelected(ops[i]) {
                let start = out.count
                // After the first omission no more are tried, so the work does not grow with the request.
                if omitted.all == 0 {
                    if out.bytes().last != UInt8(ascii: "[") { out.add(",") }
                    if self.add(ops[i], level(i), before: end), out.count + Self.closingBytes <= end { continue }
                }
                guard mayOmit else { return false }
                out.remove(from: start)
                omitted.all += 1
                if ops[i].isWrite && !ops[i].isSkipped { omitted.writes += 1 }
            }
            return true
        }

        out.add(",\"ops\":[")
        // Writes are added first. Otherwise a caller could hide one behind many reads.
        if mayOmit { _ = add { !$0.isSkipped && $0.isWrite } }
        guard add(where: { !$0.isSkipped && !(mayOmit && $0.isWrite) }) else { return false }
        if ops.indices.contains(where: { ops[$0].isSkipped && level($0) != .none }) {
            out.add("],\"skipped\":[")
            guard add(where: \.isSkipped) else { return false }
        }
        out.add("]")
        integer(",\"ops_omitted\":", omitted.all)
        integer(",\"writes_omitted\":", omitted.writes)
        return true
    }

    /// Adds the operations of a revocation that has no room for all its keys. Those that may be shown become one range, so
    /// a search for any of them still finds the record.
    func add(revoked ops: [PluginOp], _ choice: AuditLevels.Choice, before end: Int) -> Bool {
        var keys: [[UInt8]] = []
        var others: [PluginOp] = []
        var levels: [AuditJSONOptions.Level] = []
        for (i, op) in ops.enumerated() {
            let level = choice[i]
            if op.author == nil && op.rangeEnd.isEmpty && level >= .keys && !isHidden(op.key) {
                keys.append(op.key)
            } else {
                others.append(op)
                levels.append(level)
            }
        }
        guard keys.count > 1 else { return add(ops, choice, before: end) }
        keys.sort { $0.lexicographicallyPrecedes($1) }
        let range = PluginOp(kind: .deleteRange, key: keys[0], rangeEnd: keys[keys.count - 1] + [0])
        return add([range] + others, AuditLevels.Choice(level: choice.level, each: [.keys] + levels), before: end)
    }

    /// - Returns: false if its value cannot fit.
    private func add(_ op: PluginOp, _ level: AuditJSONOptions.Level, before end: Int) -> Bool {
        out.add("{\"kind\":")
        out.add(json: op.kind.name)
        text("path", op.path)
        text("author", op.author?.id ?? "")
        count(",\"deleted\":", op.deleted)
        defer { out.add("}") }
        if level == .metadata { return true }
        key("key", op.key, isHidden: isHidden(op.key))
        if !op.rangeEnd.isEmpty { key("range_end", op.rangeEnd, isHidden: isHidden(op.key) || isHidden(op.rangeEnd)) }
        if op.hasValue {
            count(",\"value_size\":", Int64(op.value.count))
            if level >= .keysAndHash, isCovered(op), !addValue(op, level, before: end) { return false }
        }
        lease(",\"lease\":", op.lease)
        integer(",\"ttl\":", op.ttl)
        if level == .full { addOptions(op) }
        return true
    }

    private func addValue(_ op: PluginOp, _ level: AuditJSONOptions.Level, before end: Int) -> Bool {
        let isSecret = options.secrets.cover(op)
        let isShown = level == .full && !isSecret && form < .withoutValues
        if isShown && out.count + op.value.count > end { return false }
        if !isSecret || key != nil { hash("value", op.value) }
        if isShown { bytes("value", "", op.value) }
        return true
    }

    /// All other fields that a hook can see. They allow a later replay of the record against a policy.
    private func addOptions(_ op: PluginOp) {
        integer(",\"limit\":", op.limit)
        integer(",\"revision\":", op.revision)
        if op.previousKV { out.add(",\"prev_kv\":true") }
        if op.ignoreValue { out.add(",\"ignore_value\":true") }
        if op.ignoreLease { out.add(",\"ignore_lease\":true") }
        if op.keysOnly { out.add(",\"keys_only\":true") }
        if op.countOnly { out.add(",\"count_only\":true") }
        if op.serializable { out.add(",\"serializable\":true") }
        guard op.kind == .compare else { return }
        out.add(",\"target\":")
        out.add(json: op.target.name)
        out.add(",\"result\":")
        out.add(json: op.result.name)
        if op.target == .lease { lease(",\"lease\":", op.number) } else { integer(",\"number\":", op.number) }
    }

    func showsAllKeys(of ops: [PluginOp], _ choice: AuditLevels.Choice) -> Bool {
        (choice.each.min() ?? choice.level) >= .keys && !ops.contains { isHidden($0.key) || isHidden($0.rangeEnd) }
    }

    private func isHidden(_ key: [UInt8]) -> Bool { options.hashedPrefixes.contains { key.starts(with: $0) } }

    /// Whether the binding applies to every key of the operation. A transaction can have other operations too.
    private func isCovered(_ op: PluginOp) -> Bool {
        options.prefixes.isEmpty || options.prefixes.contains { KeyMatch.within(op.key, op.rangeEnd, $0) }
    }

    /// A long key gets another field name, so no reader confuses its prefix with the key.
    private func key(_ name: StaticString, _ key: [UInt8], isHidden: Bool) {
        if isHidden { return hash(name, key) }
        if key.count <= form.fieldBytes { return bytes(name, "", key) }
        isTruncated = true
        var count = min(Self.prefixBytes, form.fieldBytes / 2)
        // The prefix of a string ends between two characters, which have at most three continuation bytes.
        for _ in 0..<3 where key[count] & 0xC0 == 0x80 { count -= 1 }
        bytes(name, "_prefix", Array(key[..<count]))
        sizeAndHash(name, key)
    }

    /// Writes bytes as text if they are UTF-8, otherwise as base64 under a name that ends with `_b64`.
    private func bytes(_ name: StaticString, _ suffix: StaticString, _ value: [UInt8]) {
        if value.isUTF8 && !(form >= .dense && LineLimit.prefersBase64(value)) {
            field(name, suffix)
            value.withUnsafeBufferPointer { out.add(json: $0) }
        } else {
            field(name, suffix, "_b64")
            out.add(json: Base64.encode(value))
        }
    }
}
