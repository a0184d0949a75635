import FoundationEssentials
import Moonraft

/// The keys for `get`, `del` and `watch`: one key, `[key, end)`, a prefix, or all keys from one on.
package struct KeySpan: Equatable {
    package var key: Data
    package var end = Data()

    private static let zero = Data([0])

    /// - Parameter words: the key and optionally the end of the range.
    package init(_ words: [[UInt8]], prefix: Bool, fromKey: Bool) throws(CommandError) {
        if prefix && fromKey {
            throw .badArguments(
                "`--prefix` and `--from-key` cannot be set at the same time, choose one")
        }
        key = Data(words.first ?? [])
        if words.count > 1 {
            if prefix || fromKey {
                throw .badArguments(
                    "too many arguments, only accept one argument when `--prefix` or `--from-key` "
                        + "is set")
            }
            end = Data(words[1])
        }
        if prefix { end = Self.prefixEnd(key) }
        if fromKey { end = Self.zero }
        if (prefix || fromKey) && key.isEmpty { key = Self.zero }
    }

    /// The first key after all keys with this prefix; one zero byte when there is none.
    package static func prefixEnd(_ prefix: Data) -> Data { KeyRange.prefix(Key(bytes: prefix)).end?.bytes ?? zero }
}
