import MoonraftCryptography
import MoonraftPluginSinks
import MoonraftText

/// Writes records as lines of JSON. The fields have a fixed order, and empty ones are omitted: first the outcome, then
/// the caller, and last the operations. So the beginning of a line says the most. `RecordLayout` must have the
/// same order. Fields with free names are sorted.
///
/// A line never exceeds its size limit, whatever the request contains (``RecordFormat``). One writer serves many
/// records, because creating the hash key costs more than using it.
package final class AuditRecordJSON {
    /// The longest line for a rejected unauthenticated caller.
    private static let unauthenticatedBytes = 2 << 10
    /// Memory kept for the next records.
    private static let keptBytes = 256 << 10

    let options: AuditJSONOptions
    package let key: HMACKey?
    let out = TextBuffer()
    /// `"extra":{…}` with its comma, or nothing: the same for all records.
    private let extra: [UInt8]
    /// The form of the current line, and whether the line lacks something that its level asks for.
    private(set) var form = RecordFormat.whole
    var isTruncated = false

    package init(options: AuditJSONOptions) {
        self.options = options
        key = options.hashKey.map { HMACKey(.sha256, $0) }
        extra = Self.extra(options.extra)
    }

    /// The record's line. Its bytes are valid until the next call.
    ///
    /// - Parameter choice: the levels; nil for the level of the options.
    package func encode(_ record: AuditRecord, _ choice: AuditLevels.Choice? = nil) -> UnsafeRawBufferPointer {
        out.clear(keeping: Self.keptBytes)
        add(record, choice ?? AuditLevels.Choice(level: options.level))
        return out.bytes()
    }

    /// Adds the record's line to those that ``takeLines()`` returns.
    ///
    /// - Returns: the length of the line with its newline.
    func addLine(_ record: AuditRecord, _ choice: AuditLevels.Choice) -> Int {
        let start = out.count
        add(record, choice)
        out.add(byte: UInt8(ascii: "\n"))
        return out.count - start
    }

    /// The lines that were added since the last call.
    func takeLines() -> [UInt8] {
        defer { out.clear(keeping: Self.keptBytes) }
        return out.copy
    }

    private func add(_ record: AuditRecord, _ choice: AuditLevels.Choice) {
        let start = out.count
        let end = start + min(options.maxBytes, record.isOfUnauthenticatedClient ? Self.unauthenticatedBytes : .max)
        var attempt = RecordFormat.whole
        while !add(record, choice, as: attempt, before: end),
            let shorter = RecordFormat.allCases.first(where: { $0 > attempt })
        {
            out.remove(from: start)
            attempt = shorter
        }
    }

    /// - Returns: whether the line fits.
    private func add(_ record: AuditRecord, _ choice: AuditLevels.Choice, as form: RecordFormat, before end: Int)
        -> Bool
    {
        self.form = form
        isTruncated = form > .dense
        let mask = TextMask(record, choice, hashedPrefixes: options.hashedPrefixes)
        addOutcome(record)
        text("message", mask.apply(to: record.message))
        addCaller(record)
        addSubject(record)
        list(",\"plugins\":[", record.decisions) { add($0, of: record, choice, mask) }
        if record.stage == .completed, !record.isRebuilt { addTimes(record) }
        if form != .minimal { out.add(extra) }
        if choice.level != .metadata {
            var ops = record.request.ops
            if let range = choice.revokedRange { ops[0] = range }
            let fits =
                record.request.rpc == .leaseRevoke && form >= .short
                ? add(revoked: ops, choice, before: end) : add(ops, choice, before: end)
            guard fits else { return false }
        }
        if isTruncated { out.add(",\"truncated\":true") }
        out.add("}")
        return out.count <= end
    }

    // MARK: - Parts

    private func addOutcome(_ record: AuditRecord) {
        // The node generated the id, so it needs no escaping.
        out.add("{\"id\":\"")
        if !record.isRebuilt { out.add(options.idPrefix) }
        out.add(record.id)
        out.add(
            record.stage == .decided ? "\",\"stage\":\"decided\",\"time\":\"" : "\",\"stage\":\"completed\",\"time\":\""
        )
        Timestamp.append(microseconds: record.microseconds, to: out)
        out.add("\",\"rpc\":\"")
        out.add(record.request.rpc.name)
        out.add(record.isAllowed ? "\",\"allowed\":true,\"code\":" : "\",\"allowed\":false,\"code\":")
        out.add(decimal: Int64(record.code))
        if record.stage == .completed {
            if record.isRebuilt { out.add(",\"rebuilt\":true") }
            if record.isAppliedDespiteError { out.add(",\"applied\":true") }
            if record.isOutcomeUnknown { out.add(",\"outcome\":\"unknown\"") }
            if let branch = record.branch { text("branch", branch.rawValue) }
            count(",\"deleted\":", record.deleted)
            integer(",\"revision\":", record.resultRevision)
            integer(",\"term\":", Int64(clamping: record.term))
            integer(",\"index\":", Int64(clamping: record.index))
        }
    }

    private func addCaller(_ record: AuditRecord) {
        out.add(",\"cluster\":\"")
        out.add(hexadecimal: record.clusterID)
        out.add("\",\"member\":\"")
        out.add(hexadecimal: record.memberID.rawValue)
        out.add("\"")
        text("trace_id", record.traceID)
        text("peer", record.identity.peer)
        text("user", record.identity.user)
        text("certificate", record.identity.certificate)
        list(",\"roles\":[", record.identity.roles) { string($0) }
        if record.identity.source != .none { text("source", record.identity.source.rawValue) }
    }

    private func addSubject(_ record: AuditRecord) {
        text("name", record.request.name)
        lease(",\"lease\":", record.request.lease)
        integer(",\"ttl\":", record.request.ttl)
        integer(",\"at_revision\":", record.request.revision)
        guard !record.details.isEmpty else { return }
        out.add(",\"details\":")
        add(.object(record.details))
    }

    private func addTimes(_ record: AuditRecord) {
        out.add(",\"us\":{\"hooks\":")
        out.add(decimal: record.hooksMicroseconds)
        out.add(",\"raft\":")
        out.add(decimal: record.raftMicroseconds)
        out.add(",\"total\":")
        out.add(decimal: record.totalMicroseconds)
        out.add("}")
    }

    private func add(_ decision: DecisionRecord, of record: AuditRecord, _ choice: AuditLevels.Choice, _ mask: TextMask)
    {
        out.add("{\"id\":")
        out.add(json: decision.plugin.id)
        text("version", decision.plugin.version)
        text("hook", decision.hook.name)
        text("verdict", decision.verdict.name)
        if let detail = decision.detail {
            text("text", mask.apply(to: detail.text))
            if !detail.annotations.isEmpty {
                out.add(",\"annotations\":")
                let id = decision.plugin.id
                add(.object(detail.annotations.map { ("\(id)/\($0.name)", .string(mask.apply(to: $0.value))) }))
            }
            if !detail.calls.isEmpty {
                out.add(",\"calls\":")
                // Scripts make paths of keys.
                let withPath = showsAllKeys(of: record.request.ops, choice)
                add(.array(detail.calls.map { Self.fields(of: $0, withPath: withPath) }))
            }
        }
        out.add(",\"us\":")
        out.add(decimal: Int64(decision.microseconds))
        out.add("}")
    }

    private static let maxPathBytes = 256

    /// In the order of their names, which the verifier can restore.
    private static func fields(of call: DecisionRecord.Call, withPath: Bool) -> JSONValue {
        var fields: [(key: String, value: JSONValue)] = call.isCached ? [("cached", .boolean(true))] : []
        if case .failure(let failure) = call.status { fields.append(("failure", .string(failure.kind.rawValue))) }
        fields.append(("method", .string(call.method.rawValue)))
        if withPath, let path = call.path, !path.isEmpty {
            fields.append(("path", .string(path.cut(to: Self.maxPathBytes))))
        }
        fields.append(("provider", .string(call.provider)))
        if case .success(let status) = call.status { fields.append(("status", .integer(Int64(status)))) }
        return .object(fields)
    }

    private static func extra(_ pairs: [LuaValue.Pair]) -> [UInt8] {
        guard !pairs.isEmpty else { return [] }
        let out = TextBuffer()
        out.add(",\"extra\":{")
        for (i, pair) in pairs.sorted(by: { $0.key.described < $1.key.described }).enumerated() {
            if i > 0 { out.add(",") }
            out.add(json: pair.key.described)
            out.add(":")
            switch pair.value {
            case .boolean, .integer: out.add(pair.value.described)
            case .number(let value) where value.isFinite: out.add(pair.value.described)
            default: out.add(json: pair.value.described)
            }
        }
        out.add("}")
        return Array(out.bytes())
    }

    // MARK: - Values

    private func add(_ value: JSONValue) {
        switch value {
        case .null: out.add("null")
        case .boolean(let flag): out.add(flag ? "true" : "false")
        case .integer(let number): out.add(decimal: number)
        case .number(let number): out.add(number.isFinite ? "\(number)" : "null")
        case .string(let text): string(text)
        case .array(let items): if !list("[", items, add) { out.add("[]") }
        case .object(let fields):
            out.add("{")
            for (i, field) in fields.sorted(by: { $0.key < $1.key }).enumerated() {
                if i > 0 { out.add(",") }
                out.add(json: field.key)
                out.add(":")
                add(field.value)
            }
            out.add("}")
        }
    }

    /// - Returns: false if it wrote nothing, because no item is left.
    @discardableResult
    private func list<Item>(_ opening: StaticString, _ items: [Item], _ add: (Item) -> Void) -> Bool {
        if items.count > form.items { isTruncated = true }
        guard !items.isEmpty, form.items > 0 else { return false }
        out.add(opening)
        for i in 0..<min(items.count, form.items) {
            if i > 0 { out.add(",") }
            add(items[i])
        }
        out.add("]")
        return true
    }

    /// Writes a JSON string. A long one ends with an ellipsis.
    ///
    /// - Returns: whether the string is complete.
    @discardableResult
    private func string(_ value: String) -> Bool {
        guard let prefix = value.prefix(fittingJSON: form.fieldBytes) else {
            out.add(json: value)
            return true
        }
        isTruncated = true
        out.add(json: prefix + "…")
        return false
    }

    /// Writes a field unless it is empty. A truncated string is followed by its size and hash.
    package func text(_ name: StaticString, _ value: String) {
        guard !value.isEmpty else { return }
        field(name, "")
        if !string(value) { sizeAndHash(name, Array(value.utf8)) }
    }

    func sizeAndHash(_ name: StaticString, _ bytes: [UInt8]) {
        field(name, "_size")
        out.add(decimal: Int64(bytes.count))
        hash(name, bytes)
    }

    package func hash(_ name: StaticString, _ bytes: [UInt8]) {
        field(name, "_hash")
        out.add("\"")
        (key?.code(bytes) ?? HashFunction.sha256.hash(bytes)).withUnsafeBytes { out.add(hex: $0) }
        out.add("\"")
    }

    /// Begins a field.
    func field(_ name: StaticString, _ suffix: StaticString, _ encoding: StaticString = "") {
        out.add(",\"")
        out.add(name)
        out.add(suffix)
        out.add(encoding)
        out.add("\":")
    }

    /// Writes a number unless it is 0.
    package func integer(_ name: StaticString, _ value: Int64) { if value != 0 { count(name, value) } }

    /// Writes a number if it is known.
    package func count(_ name: StaticString, _ value: Int64?) {
        guard let value else { return }
        out.add(name)
        out.add(decimal: value)
    }

    package func lease(_ name: StaticString, _ id: Int64) {
        guard id != 0 else { return }
        out.add(name)
        out.add(json: LeaseText.encode(id))
    }
}

// The operations of a record: `ops`, and under `skipped` those of a transaction that did not run.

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
