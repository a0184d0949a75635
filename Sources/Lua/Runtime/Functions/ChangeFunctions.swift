import CMoonraftLua
import MoonraftPluginSinks
import MoonraftText

/// Sends the changes of keys to sinks without Lua (`hook.changes`, docs/plugins/other-systems.md). Confined to the VM's thread.
final class ChangeFunctions {
    private static let maxWriters = 8

    private let context: VMContext
    private let sinks: SinkFunctions
    /// The writers that `sink:changes` has created.
    private var writers: [(sink: Int, hasValues: Bool)] = []
    private let text = TextBuffer()
    /// Whether `init` has called `hook.old_values`.
    var wantsOldValues = false

    init(_ context: VMContext, _ sinks: SinkFunctions) {
        self.context = context
        self.sinks = sinks
    }

    func reset() { writers.removeAll() }

    func open(_ call: HostCall) throws(HostError) {
        let sink = try sinks.place(call)
        guard writers.count < Self.maxWriters else {
            throw HostError("more than \(Self.maxWriters) writers of changes")
        }
        var hasValues = true
        if !call.isNil(1) {
            guard let pairs = call.any(1).pairs else { throw HostError("options must be a table") }
            for pair in pairs {
                guard pair.key.string == "values", let value = pair.value.boolean else {
                    throw HostError("the option \(pair.key.described) is unknown or has a wrong value")
                }
                hasValues = value
            }
        }
        writers.append((sink, hasValues))
    }

    /// Writes a batch with all writers. Returns why that failed, or nil.
    func writeChanges(_ events: [HookEvent]) throws(HostError) -> String? {
        for event in events where event.keyValue != nil || event.type == "gap" {
            var attributes = LineAttributes(time: event.time)
            attributes.id = event.id
            attributes.type = "moonraft.\(event.type)"
            // All members describe a change in the same way, so a receiver can drop duplicates.
            attributes.source = "moonraft/\(event.source.prefix { $0 != "/" })"
            if let key = event.keyValue?.key, key.isUTF8 { attributes.subject = String(decoding: key, as: UTF8.self) }
            for writer in writers {
                describe(event, hasValue: writer.hasValues, isTight: false)
                let room = sinks.room(writer.sink)
                if text.count > room { describe(event, hasValue: writer.hasValues, isTight: true) }
                if text.count > room {
                    describe(event, hasValue: false, isTight: true)
                    text.remove(from: text.count - 1)
                    text.add(",\"truncated\":true}")
                }
                if let problem = try sinks.append(text.bytes(), to: writer.sink, as: attributes) { return problem }
            }
        }
        return nil
    }

    /// Writes an event as JSON.
    ///
    /// - Parameter isTight: whether text becomes base64 where that is shorter.
    private func describe(_ event: HookEvent, hasValue: Bool, isTight: Bool) {
        text.clear(keeping: 1 << 20)
        guard let pair = event.keyValue else {
            text.add("{\"from\":")
            text.add(decimal: number("from", event))
            text.add(",\"reason\":")
            text.add(json: event.fields.first { $0.0 == "reason" }?.1.string ?? "")
            text.add(",\"revision\":")
            text.add(decimal: event.revision)
            text.add(",\"to\":")
            text.add(decimal: number("to", event))
            return text.add(",\"type\":\"gap\"}")
        }
        let isPut = event.type == "put"
        text.add("{")
        if isPut {
            text.add("\"create_revision\":")
            text.add(decimal: pair.createRevision)
            text.add(",")
        }
        add("\"key", pair.key, isTight)
        if isPut && pair.lease != 0 {
            text.add(",\"lease\":")
            text.add(json: LeaseText.encode(pair.lease))
        }
        add(",\"cause\":", event.cause.rawValue)
        add(",\"reason\":", event.reason)
        add(",\"user\":", event.user)
        add(",\"request_id\":", event.requestID)
        add(",\"author\":", event.author)
        // Values under secret prefixes are never sent.
        let hasValue = hasValue && !context.hides(pair.key)
        if let old = event.old { describe(old, hasValue: hasValue, isTight: isTight) }
        text.add(",\"revision\":")
        text.add(decimal: event.revision)
        text.add(isPut ? ",\"type\":\"put\"" : ",\"type\":\"delete\"")
        if isPut {
            if hasValue { add(",\"value", pair.value, isTight) }
            text.add(",\"version\":")
            text.add(decimal: pair.version)
        }
        text.add("}")
    }

    private func describe(_ old: HookEvent.Side, hasValue: Bool, isTight: Bool) {
        guard let pair = old.pair else { return text.add(",\"old\":{\"compacted\":true}") }
        text.add(",\"old\":{\"revision\":")
        text.add(decimal: pair.modRevision)
        if pair.lease != 0 { add(",\"lease\":", LeaseText.encode(pair.lease)) }
        if hasValue { add(",\"value", pair.value, isTight) }
        text.add("}")
    }

    private func add(_ name: StaticString, _ value: String?) {
        guard let value else { return }
        text.add(name)
        text.add(json: value)
    }

    private func number(_ name: String, _ event: HookEvent) -> Int64 {
        event.fields.first { $0.0 == name }?.1.integer ?? 0
    }

    /// JSON holds text only, so other bytes are written as base64 under another name.
    private func add(_ name: StaticString, _ bytes: [UInt8], _ isTight: Bool) {
        text.add(name)
        if bytes.isUTF8 && !(isTight && LineLimit.prefersBase64(bytes)) {
            text.add("\":")
            bytes.withUnsafeBufferPointer { text.add(json: $0) }
        } else {
            text.add("_b64\":")
            text.add(json: Base64.encode(bytes))
        }
    }
}
