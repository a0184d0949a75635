// Log fields of rejected requests: the client, its request, the plugin and the reason.

import MoonraftBase
import MoonraftKVCodec

extension HookScope {
    /// The request and its caller, for a log line. It contains keys, but never values.
    package func described(_ hook: PluginHook, _ reason: String) -> [(name: String, value: String)] {
        Self.described(request, identity, hook, notes.hasFixedReason ? reason : logged(reason), key: notes.judgedKey)
    }

    /// - Parameter key: in place of the request's first one.
    package static func described(
        _ request: PluginRequest, _ identity: PluginIdentity, _ hook: PluginHook, _ reason: String, key: [UInt8]? = nil
    ) -> [(name: String, value: String)] {
        var fields = [("hook", hook.name), ("rpc", "\(request.rpc.name)")]
        if let key = key ?? request.ops.first?.key { fields.append(("key", shown(key))) }
        if request.ops.count > 1 { fields.append(("operations", "\(request.ops.count)")) }
        if request.lease != 0 { fields.append(("lease", request.lease.hexadecimal)) }
        if !request.name.isEmpty { fields.append(("name", shown(Array(request.name.utf8)))) }
        fields.append(("user", identity.user))
        if !identity.peer.isEmpty { fields.append(("peer", identity.peer)) }
        return fields + [("reason", reason)]
    }

    private static let maxKeyLength = 128

    package static func shown(_ key: [UInt8]) -> String {
        let text = String(decoding: key.prefix(maxKeyLength), as: UTF8.self)
        return key.count > maxKeyLength ? text + "…" : text
    }

    /// Shorter values also occur in ordinary words.
    static let shortestValue = 8

    /// A plugin's message without the values of the request or events. It goes to logs and audit records, whose readers
    /// may not be allowed to read every key.
    func withoutValues(_ text: String) -> String { String(decoding: withoutValues(Array(text.utf8)), as: UTF8.self) }

    /// The reason of a rejection. One that is a string of the plugin's code stays whole: to blank its words where they also occur in
    /// a value would garble it, and would tell the reader what the value contains.
    func reason(_ message: String, of plugin: LoadedPlugin) -> String {
        let literals = ["\"", "'"].map { Array(($0 + message + $0).utf8) }
        notes.hasFixedReason =
            !notes.hasSeenSecret
            && plugin.package.files.contains { file in
                !file.path.hasPrefix("tests/")
                    && literals.contains { SecretText.position(of: $0, $0.count, in: file.bytes, from: 0) != nil }
            }
        return notes.hasFixedReason ? message : withoutValues(message)
    }

    func withoutValues(_ text: [UInt8]) -> [UInt8] {
        var found = SecretText(text)
        guard findSecrets(in: &found) else { return Array("<value>".utf8) }
        // Messages name keys, and the value of an index entry is such a key.
        lazy var keys = Set(request.ops.map { HashedKey(bytes: $0.key) })
        for i in request.ops.indices where request.ops[i].value.count >= Self.shortestValue {
            let value = request.ops[i].value
            if found.has(value), !keys.contains(HashedKey(bytes: value)) { found.find(value) }
        }
        for i in eventValues.indices where eventValues[i].count >= Self.shortestValue { found.find(eventValues[i]) }
        return found.replaced ?? text
    }

    /// Beyond this many, the older half of the values that a hook has read is forgotten.
    private static let maxValuesRead = 256

    func noteRead(_ pair: PluginKeyValue) {
        guard pair.value.count >= SecretText.shortestChunk else { return }
        if notes.valuesRead.count == Self.maxValuesRead { notes.valuesRead.removeFirst(Self.maxValuesRead / 2) }
        notes.valuesRead.append(pair)
    }

    /// The keys that the hook has read, with the parts of the text that may quote their values. Audit rules may hide these.
    /// A record can wait in a queue, so it does not keep the values themselves.
    func pairsRead(quotedIn text: String) -> [PluginKeyValue] {
        guard !notes.valuesRead.isEmpty, text.utf8.count >= SecretText.shortestChunk else { return [] }
        var found = SecretText(Array(text.utf8))
        found.findChunks(of: Self.joined(notes.valuesRead.map(\.value), maxBytes: SecretsRead.maxBytes))
        let parts = found.parts
        if parts.isEmpty { return [] }
        return notes.valuesRead.map { pair in
            var pair = pair
            pair.value = parts
            return pair
        }
    }

    /// A hook may log a line for each event of a large batch, so a line is compared in part with only this many bytes of values.
    private static let maxBytesForLogLine = 32 << 10

    private static func joined(_ values: [[UInt8]], maxBytes: Int) -> [UInt8] {
        var bytes: [UInt8] = []
        for value in values where bytes.count < maxBytes {
            bytes += value.prefix(maxBytes - bytes.count)
            bytes.append(0)
        }
        return bytes
    }

    /// A plugin's message for the log: also without parts of values, and without those that it has read. A client may get them.
    func logged(_ text: String) -> String { String(decoding: logged(Array(text.utf8)), as: UTF8.self) }

    func logged(_ text: [UInt8]) -> [UInt8] {
        let text = withoutValues(text)
        var found = SecretText(text)
        // The value of an index entry is a key.
        let keys = Set(request.ops.map { HashedKey(bytes: $0.key) })
        let values = (request.ops.map(\.value) + notes.valuesRead.reversed().map(\.value) + eventValues).filter {
            $0.count >= SecretText.shortestChunk && (keys.isEmpty || !keys.contains(HashedKey(bytes: $0)))
        }
        for pair in notes.valuesRead where pair.value.count >= Self.shortestValue { found.find(pair.value) }
        found.findChunks(of: Self.joined(values, maxBytes: Self.maxBytesForLogLine), shortest: Self.shortestValue)
        found.findShortWords(values.map { $0[...] }, shorterThan: Self.shortestValue)
        return found.replaced ?? text
    }

    /// Replaces the secret values that the hook knows. Returns whether there was one.
    func removeSecrets(from bytes: inout [UInt8]) -> Bool {
        var found = SecretText(bytes)
        guard findSecrets(in: &found) else {
            bytes = Array("<value>".utf8)
            return true
        }
        guard let replaced = found.replaced else { return false }
        bytes = replaced
        return true
    }

    /// Returns false if the hook has read too many values to compare them.
    private func findSecrets(in text: inout SecretText) -> Bool {
        if environment.secrets.isEmpty { return true }
        if notes.secretsRead.bytes > SecretsRead.maxBytes { return false }
        for op in request.ops where environment.secrets.cover(op) { text.findChunks(of: op.value) }
        for value in notes.secretsRead.values { text.findChunks(of: value) }
        return true
    }
}
