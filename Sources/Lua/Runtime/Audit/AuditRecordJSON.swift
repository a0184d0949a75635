import MoonraftCryptography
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
            let fits =
                record.request.rpc == .leaseRevoke && form >= .short
                ? add(revoked: record.request.ops, choice, before: end) : add(record.request.ops, choice, before: end)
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
