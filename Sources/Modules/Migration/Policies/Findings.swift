import FoundationEssentials
import MoonraftMigrationMessages
import MoonraftPluginRuntime
import MoonraftStateMachine
import MoonraftText
import MoonraftWire

typealias Findings = Moonraftpb_PolicyFindings

extension Findings {
    static let recordName = "policy findings"
    static let maxFindingsOfPolicy = 20
    static let maxExamples = 5
    /// From this size on, no message and no example is added. A record has room for twice as much.
    static let maxBytes = 96 << 10
    private static let maxTextBytes = 256

    /// Nil if there are none, or if they have come with a backup.
    init?(_ record: NamedRecord) {
        guard record.version > 0, !record.isRestored, let findings = try? Self(serializedBytes: record.value) else {
            return nil
        }
        self = findings
    }

    init(of plugins: [LoadedPlugin], revision: Int64, time: Int64) {
        self.init()
        self.time = time
        startRevision = revision
        lastRevision = revision
        nextKey = Data([0])
        fingerprint = Self.fingerprint(of: plugins)
        policies = plugins.map { plugin in
            .with {
                $0.id = plugin.id
                $0.mode = plugin.mode.rawValue
            }
        }
    }

    static func fingerprint(of plugins: [LoadedPlugin]) -> UInt64 { hash(plugins.flatMap(\.fingerprint.utf8)) }

    /// Counts a revision or a stored key that a policy is bound to.
    ///
    /// - Parameter key: finds the key of an example.
    mutating func count(
        _ verdicts: [Verdict], of id: String, on change: Change, isStoredKey: Bool, key: (Verdict) -> [UInt8]
    ) {
        guard let policy = policies.firstIndex(where: { $0.id == id }) else { return }
        if isStoredKey { policies[policy].keys += 1 } else { policies[policy].revisions += 1 }
        for verdict in verdicts {
            let index = position(of: verdict, in: policy, on: change, isStoredKey: isStoredKey)
            policies[policy].findings[index].count += 1
            let examples = policies[policy].findings[index].examples
            guard examples.count < Self.maxExamples else { continue }
            let example = Example.with {
                $0.key = Data(key(verdict).prefix(Self.maxTextBytes))
                $0.revision = change.revision
            }
            if !examples.contains(where: { $0.key == example.key }), hasRoom {
                policies[policy].findings[index].examples.append(example)
            }
        }
    }

    private var hasRoom: Bool { encoded.count < Self.maxBytes }

    /// Adds the finding if it is new.
    private mutating func position(of verdict: Verdict, in policy: Int, on change: Change, isStoredKey: Bool) -> Int {
        var finding = Finding()
        finding.kind = verdict.kind ?? .rejected
        finding.unknown = verdict.unknown
        finding.hook = verdict.hook
        finding.isAboutStoredKeys = isStoredKey
        finding.pattern = Self.pattern(of: verdict.message)
        func known() -> Int? {
            policies[policy].findings.firstIndex {
                ($0.kind, $0.unknown, $0.hook, $0.isAboutStoredKeys, $0.pattern)
                    == (finding.kind, finding.unknown, finding.hook, isStoredKey, finding.pattern)
            }
        }
        if let index = known() { return index }
        if policies[policy].findings.count < Self.maxFindingsOfPolicy, hasRoom {
            finding.message = Self.withoutValues(verdict.message.cut(to: Self.maxTextBytes), of: change.writes)
        } else {
            finding.pattern = 0
            if let index = known() { return index }
        }
        policies[policy].findings.append(finding)
        return policies[policy].findings.count - 1
    }

    // MARK: Messages

    private static let quote = UInt8(ascii: "\"")
    private static let space = UInt8(ascii: " ")

    /// The words of a message. Quoted text is one word, with its quotes.
    private static func words(of message: String) -> [ArraySlice<UInt8>] {
        var isQuoted = false
        return Array(message.utf8).split(omittingEmptySubsequences: false) { byte in
            if byte == quote { isQuoted.toggle() }
            return byte == space && !isQuoted
        }
    }

    /// Leaves out what usually names a key or a value: quoted text, paths and numbers.
    static func pattern(of message: String) -> UInt64 {
        let fixed = words(of: message).filter { word in
            !word.contains {
                $0 == quote || $0 == UInt8(ascii: "/") || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0)
            }
        }
        return hash(fixed.joined())
    }

    /// The runtime removes whole values from a message, unless they are short. This also removes short ones, and parts.
    static func withoutValues(_ message: String, of writes: [PluginOp]) -> String {
        let punctuation = Set("\"'`,:;.()".utf8)
        let shown = words(of: message).map { word -> [UInt8] in
            let text = Array(
                word.drop(while: punctuation.contains).reversed().drop(while: punctuation.contains).reversed())
            let mayBePart = word.first.map(punctuation.contains) == true || text.count >= 8
            let isValue =
                !text.isEmpty && writes.contains { mayBePart ? $0.value.firstRange(of: text) != nil : $0.value == text }
                && !writes.contains { $0.key.starts(with: text) }
            return isValue ? Array("<value>".utf8) : Array(word)
        }
        return String(decoding: Array(shown.joined(separator: [space])), as: UTF8.self)
    }

    /// FNV-1a, which is the same in every process.
    private static func hash(_ bytes: some Sequence<UInt8>) -> UInt64 {
        bytes.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 }
    }
}
