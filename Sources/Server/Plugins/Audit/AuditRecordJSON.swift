import Cryptography
import Synchronization
import Text

/// Options for the JSON of a record.
package struct AuditJSONOptions: Sendable {
    package enum Level: String, Sendable {
        case none, metadata, keys
        case keysAndHash = "keys+hash"
        case full
    }

    package var level = Level.metadata
    package var hashKey: [UInt8]?
    /// Keys below these prefixes are written as their hash.
    package var hashedPrefixes: [[UInt8]] = []
    package var extra: [LuaValue.Pair] = []
    /// The binding's prefixes; empty for all keys. Values of other keys are not written.
    package var prefixes: [[UInt8]] = []
    /// Values of these keys are never written. Their hashes are only written with a `hashKey`, because a short value
    /// can be guessed from its hash.
    package var secrets = SecretPrefixes()
    /// What comes before the ids of requests.
    package var idPrefix = ""

    package init() {}
}

/// Writes records as lines of JSON. The fields have a fixed order, and empty ones are omitted. One writer serves many
/// records, because creating the hash key costs more than using it.
package final class AuditRecordJSON {
    private let options: AuditJSONOptions
    private let key: HMACKey?
    /// `"extra":{…}` with its comma, or nothing: the same for all records.
    private let extra: [UInt8]
    /// `{"id":"` with what comes before the ids.
    private let idStart: [UInt8]
    private let out = TextBuffer()
    private var time = Timestamp.Writer()
    private var node: (cluster: UInt64, member: UInt64, text: [UInt8]) = (0, 0, [])
    /// The last caller that was written, and its text.
    private var caller: PluginIdentity?
    private let callerText = TextBuffer()
    /// Memory kept for the next records.
    private static let keptBytes = 256 << 10
    /// The longest text that an entry keeps for its next stage.
    private static let keptCommonBytes = 4096
    /// Room in a line for the id, the time and the outcome.
    private static let frameBytes = 1024
    /// Whether text becomes base64 where that is shorter. It does in a record that would not fit into a line otherwise.
    private var isTight = false
    /// Tells the texts of writers apart.
    private let number: Int
    private static let writers = Atomic<Int>(0)
    /// The last decisions that were written, and their text. Most requests have the same.
    private var decided: (records: [DecisionRecord], text: [UInt8]) = ([], [])

    package init(options: AuditJSONOptions) {
        self.options = options
        number = Self.writers.add(1, ordering: .relaxed).newValue
        key = options.hashKey.map { HMACKey(.sha256, $0) }
        extra = Self.extra(options.extra)
        idStart = Array("{\"id\":\"\(options.idPrefix)".utf8)
    }

    /// The record's line. Its bytes are valid until the next call.
    ///
    /// - Parameter choice: the levels; nil for the level of the options.
    func encode(_ entry: AuditEntry, _ choice: AuditLevels.Choice? = nil) -> UnsafeRawBufferPointer {
        out.clear(keeping: Self.keptBytes)
        add(entry, choice ?? AuditLevels.Choice(level: options.level), keepsText: false)
        return out.bytes()
    }

    /// Adds the record's line to those that ``takeLines()`` returns. This writer must get all stages of the request, with
    /// the same choice, because it writes most of their text only once.
    ///
    /// - Returns: the length of the line with its newline.
    func addLine(_ entry: AuditEntry, _ choice: AuditLevels.Choice) -> Int {
        let start = out.count
        add(entry, choice, keepsText: true)
        out.add(byte: UInt8(ascii: "\n"))
        return out.count - start
    }

    /// The lines that were added since the last call.
    func takeLines() -> [UInt8] {
        defer { out.clear(keeping: Self.keptBytes) }
        return out.copy
    }

    private func add(_ entry: AuditEntry, _ choice: AuditLevels.Choice, keepsText: Bool) {
        // The node made the id, of plain characters.
        out.add(idStart)
        out.add(entry.record.id)
        let isDecided = entry.record.stage == .decided
        out.add(isDecided ? "\",\"stage\":\"decided\",\"time\":\"" : "\",\"stage\":\"completed\",\"time\":\"")
        time.append(microseconds: entry.record.microseconds, to: out)
        let isPlain = keepsText && entry.record.code == 0 && entry.record.isAllowed
        if isPlain && !isDecided && entry.common.writer == number
            && entry.common.decisions == entry.record.decisions.count
        {
            out.add(entry.common.bytes)
        } else {
            let start = out.count
            addCommon(entry, choice)
            if out.count - start + extra.count + Self.frameBytes > LineLimit.bytes {
                out.remove(from: start)
                isTight = true
                addCommon(entry, choice)
                isTight = false
            }
            if isPlain && isDecided && out.count - start <= Self.keptCommonBytes {
                entry.common.writer = number
                entry.common.decisions = entry.record.decisions.count
                entry.common.bytes.removeAll(keepingCapacity: true)
                entry.common.bytes.append(contentsOf: out.bytes(from: start))
            }
        }
        if !isDecided { addOutcome(entry) }
        if !extra.isEmpty { out.add(extra) }
        out.add("}")
    }

    /// What all stages have in common, if the request succeeds.
    private func addCommon(_ entry: AuditEntry, _ choice: AuditLevels.Choice) {
        let level = choice.level
        addOrigin(entry)
        out.add(",\"rpc\":\"")
        out.add(entry.record.request.rpc.name)
        out.add("\"")
        optional(",\"name\":", entry.record.request.name)
        integer(",\"lease\":", entry.record.request.lease)
        integer(",\"ttl\":", entry.record.request.ttl)
        integer(",\"at_revision\":", entry.record.request.revision)
        if level != .metadata && !entry.record.request.ops.isEmpty {
            add(entry.record.request.ops, level, choice.each)
        }
        out.add(entry.record.isAllowed ? ",\"allowed\":true,\"code\":" : ",\"allowed\":false,\"code\":")
        out.add(decimal: Int64(entry.record.code))
        optional(",\"message\":", entry.record.message)
        if !entry.record.decisions.isEmpty { add(entry.record.decisions) }
    }

    /// Cluster, member and caller. The first two are the same in nearly all records.
    private func addOrigin(_ entry: AuditEntry) {
        if node.text.isEmpty || node.cluster != entry.record.clusterID || node.member != entry.record.memberID {
            node = (entry.record.clusterID, entry.record.memberID, [])
            let start = out.count
            out.add("\",\"cluster\":\"")
            out.add(hexadecimal: node.cluster)
            out.add("\",\"member\":\"")
            out.add(hexadecimal: node.member)
            out.add("\"")
            node.text = Array(out.bytes(from: start))
        } else {
            out.add(node.text)
        }
        if caller === entry.record.identity { return out.add(callerText.bytes()) }
        let start = out.count
        add(entry.record.identity)
        caller = entry.record.identity
        callerText.clear(keeping: Self.keptCommonBytes)
        callerText.add(out.bytes(from: start))
    }

    private func add(_ identity: PluginIdentity) {
        optional(",\"peer\":", identity.peer)
        optional(",\"user\":", identity.user)
        if !identity.roles.isEmpty {
            out.add(",\"roles\":[")
            for (i, role) in identity.roles.enumerated() {
                if i > 0 { out.add(",") }
                out.add(json: role)
            }
            out.add("]")
        }
        if identity.source != .none { optional(",\"source\":", identity.source.rawValue) }
    }

    private func addOutcome(_ entry: AuditEntry) {
        integer(",\"revision\":", entry.record.resultRevision)
        integer(",\"term\":", Int64(clamping: entry.record.term))
        integer(",\"index\":", Int64(clamping: entry.record.index))
        out.add(",\"us\":{\"hooks\":")
        out.add(decimal: entry.record.hooksMicroseconds)
        out.add(",\"raft\":")
        out.add(decimal: entry.record.raftMicroseconds)
        out.add(",\"total\":")
        out.add(decimal: entry.record.totalMicroseconds)
        out.add("}")
    }

    private func add(_ ops: [PluginOp], _ common: AuditJSONOptions.Level, _ levels: [AuditJSONOptions.Level]) {
        out.add(",\"ops\":[")
        ops.withUnsafeBufferPointer { ops in
            guard let first = ops.baseAddress else { return }
            var isFirst = true
            for i in ops.indices {
                let level = levels.isEmpty ? common : levels[i]
                if level == .none { continue }
                out.add(isFirst ? "{\"kind\":\"" : ",{\"kind\":\"")
                add(first + i, level)
                isFirst = false
            }
        }
        out.add("]")
    }

    /// Takes a pointer, because a copy would count references to each part of the operation.
    private func add(_ op: UnsafePointer<PluginOp>, _ level: AuditJSONOptions.Level) {
        out.add(op.pointee.kind.name)
        out.add("\"")
        optional(",\"path\":", op.pointee.path)
        if level != .metadata { addContent(op, level) }
        out.add("}")
    }

    private func addContent(_ op: UnsafePointer<PluginOp>, _ level: AuditJSONOptions.Level) {
        bytes(",\"key\":", ",\"key_b64\":", isHashed(op.pointee.key) ? ",\"key_hash\":" : nil, op.pointee.key)
        if !op.pointee.rangeEnd.isEmpty {
            let hashed = isHashed(op.pointee.key) || isHashed(op.pointee.rangeEnd)
            bytes(",\"range_end\":", ",\"range_end_b64\":", hashed ? ",\"range_end_hash\":" : nil, op.pointee.rangeEnd)
        }
        if op.pointee.kind.hasValue(op.pointee.target) {
            out.add(",\"value_size\":")
            out.add(decimal: Int64(op.pointee.value.count))
            if (level == .keysAndHash || level == .full) && isCovered(op) { addValue(op, level) }
        }
        integer(",\"lease\":", op.pointee.lease)
        if level == .full { addOptions(op) }
    }

    private func addValue(_ op: UnsafePointer<PluginOp>, _ level: AuditJSONOptions.Level) {
        let isSecret = options.secrets.cover(op.pointee.key, op.pointee.rangeEnd)
        if isSecret && key == nil { return }
        out.add(",\"value_hash\":\"")
        hash(op.pointee.value)
        out.add("\"")
        if level == .full && !isSecret { bytes(",\"value\":", ",\"value_b64\":", nil, op.pointee.value) }
    }

    /// Everything else that a hook can see. With it, a policy can be asked about the record later.
    private func addOptions(_ op: UnsafePointer<PluginOp>) {
        integer(",\"limit\":", op.pointee.limit)
        integer(",\"revision\":", op.pointee.revision)
        if op.pointee.previousKV { out.add(",\"prev_kv\":true") }
        if op.pointee.ignoreValue { out.add(",\"ignore_value\":true") }
        if op.pointee.ignoreLease { out.add(",\"ignore_lease\":true") }
        if op.pointee.keysOnly { out.add(",\"keys_only\":true") }
        if op.pointee.countOnly { out.add(",\"count_only\":true") }
        if op.pointee.serializable { out.add(",\"serializable\":true") }
        guard op.pointee.kind == .compare else { return }
        out.add(",\"target\":\"")
        out.add(op.pointee.target.name)
        out.add("\",\"result\":\"")
        out.add(op.pointee.result.name)
        out.add("\"")
        integer(",\"number\":", op.pointee.number)
    }

    private func isHashed(_ key: [UInt8]) -> Bool {
        !options.hashedPrefixes.isEmpty && options.hashedPrefixes.contains { KeyMatch.hasPrefix(key, $0) }
    }

    /// Whether the binding applies to every key of the operation. A transaction can have other operations too.
    private func isCovered(_ op: UnsafePointer<PluginOp>) -> Bool {
        options.prefixes.isEmpty
            || options.prefixes.contains { KeyMatch.within(op.pointee.key, op.pointee.rangeEnd, $0) }
    }

    private func add(_ decisions: [DecisionRecord]) {
        let isKnown =
            decisions.sharesMemory(with: decided.records)
            || decisions.elementsEqual(decided.records) { $0.isPlain && $0.equals($1) }
        if isKnown {
            decided.records = decisions
            return out.add(decided.text)
        }
        let start = out.count
        write(decisions)
        if decisions.allSatisfy(\.isPlain) { decided = (decisions, Array(out.bytes(from: start))) }
    }

    private func write(_ decisions: [DecisionRecord]) {
        out.add(",\"plugins\":[")
        for (i, decision) in decisions.enumerated() {
            out.add(i > 0 ? ",{\"id\":" : "{\"id\":")
            out.add(json: decision.plugin.id)
            optional(",\"version\":", decision.plugin.version)
            optional(",\"hook\":", decision.hook.name)
            optional(",\"verdict\":", decision.verdict.name)
            if let detail = decision.detail {
                optional(",\"text\":", detail.text)
                if !detail.annotations.isEmpty {
                    out.add(",\"annotations\":{")
                    for (j, annotation) in detail.annotations.enumerated() {
                        if j > 0 { out.add(",") }
                        out.add(json: "\(decision.plugin.id)/\(annotation.name)")
                        out.add(":")
                        out.add(json: annotation.value)
                    }
                    out.add("}")
                }
            }
            out.add(",\"us\":")
            out.add(decimal: Int64(decision.microseconds))
            out.add("}")
        }
        out.add("]")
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

    private func hash(_ bytes: [UInt8]) {
        (key?.code(bytes) ?? HashFunction.sha256.hash(bytes)).withUnsafeBytes { out.add(hex: $0) }
    }

    @inline(__always)
    private func optional(_ name: StaticString, _ value: String) {
        guard !value.isEmpty else { return }
        out.add(name)
        out.add(json: value)
    }

    @inline(__always)
    private func integer(_ name: StaticString, _ value: Int64) {
        guard value != 0 else { return }
        out.add(name)
        out.add(decimal: value)
    }

    /// Writes bytes as text if they are UTF-8, otherwise as base64 under the name `encoded`. With the name `hashed`,
    /// writes their hash instead.
    private func bytes(_ name: StaticString, _ encoded: StaticString, _ hashed: StaticString?, _ value: [UInt8]) {
        if let hashed {
            out.add(hashed)
            out.add("\"")
            hash(value)
            out.add("\"")
        } else if value.isUTF8 && !(isTight && LineLimit.prefersBase64(value)) {
            out.add(name)
            value.withUnsafeBufferPointer { out.add(json: $0) }
        } else {
            out.add(encoded)
            out.add(json: Base64.encode(value))
        }
    }
}

extension Array {
    /// Whether one array is an unchanged copy of the other.
    fileprivate func sharesMemory(with other: Self) -> Bool {
        withUnsafeBufferPointer { own in other.withUnsafeBufferPointer { own.baseAddress == $0.baseAddress } }
    }
}
