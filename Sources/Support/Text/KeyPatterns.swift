import Glibc

/// Selects the keys that match one of some patterns of the shell, in which `*` also matches a slash.
package struct KeyPatterns: Sendable {
    private let patterns: [String]

    /// Without patterns, all keys are selected.
    package init(_ patterns: [String] = []) { self.patterns = patterns }

    /// A key with a zero byte matches no pattern, because `fnmatch` would see only its beginning.
    package func selects(_ key: some Collection<UInt8>) -> Bool {
        if patterns.isEmpty { return true }
        let text = String(decoding: key, as: UTF8.self)
        return !key.contains(0) && patterns.contains { fnmatch($0, text, 0) == 0 }
    }
}
