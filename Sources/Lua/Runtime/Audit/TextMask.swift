// Plugins quote keys and values in their messages. What a record hides in its operations must not appear there.

import MoonraftBase

extension AuditRecord {
    /// Whether it has a message, or a plugin has left a text in it.
    var hasTexts: Bool { !message.isEmpty || decisions.contains { $0.detail != nil } }
}

/// Removes the hidden keys and values of one record from its texts.
struct TextMask {
    private var keys: [[UInt8]] = []
    private var values: [[UInt8]] = []
    /// A message can also name other keys than those of its request, such as the holder of a unique value.
    private var prefixes: [[UInt8]] = []

    init(_ record: AuditRecord, _ choice: AuditLevels.Choice, hashedPrefixes: [[UInt8]]) {
        guard record.hasTexts else { return }
        prefixes = hashedPrefixes + choice.hiddenKeys
        for pair in record.decisions.flatMap({ $0.detail?.quoted ?? [] })
        where choice.hiddenValues.contains(where: pair.key.starts(with:)) {
            values.append(pair.value)
        }
        for (i, op) in record.request.ops.enumerated() {
            if choice[i] < .keys || hashedPrefixes.contains(where: { op.key.starts(with: $0) }) {
                keys += [op.key, op.rangeEnd]
            }
            if choice[i] < .full, choice.hiddenValues.contains(where: { KeyMatch.touches(op.key, op.rangeEnd, $0) }) {
                values.append(op.value)
            }
        }
    }

    func apply(to text: String) -> String {
        if text.isEmpty || (keys.isEmpty && values.isEmpty && prefixes.isEmpty) { return text }
        // The most frequent denial quotes nothing, whatever words a key or a value shares with it.
        if text == RPCStatus.permissionDenied.message { return text }
        var found = SecretText(Array(text.utf8))
        // One search for all, because a request can have thousands of operations.
        found.findChunks(of: Array(keys.joined(separator: [0])))
        found.findShortWords(keys.compactMap { $0.split(separator: UInt8(ascii: "/")).last })
        for prefix in prefixes { found.findWords(beginningWith: prefix) }
        let withoutKeys = found.replaced(by: "<key>") ?? Array(text.utf8)
        found = SecretText(withoutKeys)
        found.findChunks(of: Array(values.joined(separator: [0])))
        found.findShortWords(values.map { $0[...] })
        return String(decoding: found.replaced ?? withoutKeys, as: UTF8.self)
    }
}
