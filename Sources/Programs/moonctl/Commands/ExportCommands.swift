// `export` and `import`: keys as JSON Lines, to copy them between clusters or to keep them in version control.

import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftCommandKit
import MoonraftText

/// One line of an export. Text stays readable, and other bytes are Base64.
struct ExportedKey: Codable, Equatable {
    enum CodingKeys: String, CodingKey {
        case key, value
        case keyBytes = "key_base64"
        case valueBytes = "value_base64"
    }

    private var key, value: String?
    private var keyBytes, valueBytes: Data?

    init(_ key: Key, _ value: Value) {
        self.key = String(validating: key.bytes, as: UTF8.self)
        self.value = value.string
        keyBytes = self.key == nil ? key.bytes : nil
        valueBytes = self.value == nil ? value.bytes : nil
    }

    /// Nil unless the line has exactly one key and one value.
    var pair: (key: Key, value: Value)? {
        guard (key == nil) != (keyBytes == nil), (value == nil) != (valueBytes == nil) else { return nil }
        return (Key(bytes: keyBytes ?? Data((key ?? "").utf8)), Value(bytes: valueBytes ?? Data((value ?? "").utf8)))
    }
}

struct ExportCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Prints the keys with a prefix, all at one revision, as JSON Lines.",
        discussion: """
            EXAMPLES:
              # Into a file
              moonctl export config/ > config.jsonl
              # For an import below another prefix
              moonctl export staging/ --strip-prefix
            """)

    @Argument(help: "The prefix. An empty one stands for all keys.") var prefix: RawArgument
    @Flag(help: "Leave the prefix out of the keys.") var stripPrefix = false
    @Flag(help: "Also export keys that have a lease. An import makes them permanent.") var includeLeased = false
    @Option(help: "The revision to read. (default: the current one)", transform: GoNumber.integer) var rev: Int64?
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: nil)
        guard [.simple, .json, .readableJSON].contains(session.options.format) else {
            throw CommandError(.badFeature, "export prints only JSON Lines")
        }
        let prefix = Key(bytes: Data(prefix.bytes))
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        var output = Output()
        var leased = 0
        try await session.perform { client in
            for try await page in client.list(.prefix(prefix), at: rev.map(Revision.init(_:))).pages {
                for pair in page.keyValues {
                    guard includeLeased || pair.lease == nil else {
                        leased += 1
                        continue
                    }
                    let key = stripPrefix ? pair.key.removingPrefix(prefix) ?? pair.key : pair.key
                    output.line(try encoder.encode(ExportedKey(key, pair.value)))
                }
                output.flush()
            }
        }
        if leased > 0 { session.warn("Warning: keys with a lease were left out (\(leased)); see --include-leased") }
    }
}

struct ImportCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "import", abstract: "Puts the keys of an export. Other keys stay as they are.",
        discussion: """
            EXAMPLES:
              # From a file
              moonctl import config.jsonl
              # Below another prefix, from an export with --strip-prefix
              moonctl import staging.jsonl --prefix=production/
              # Only the keys that do not exist yet
              moonctl import defaults.jsonl --skip-existing
            """)
    static let isDangerous = true

    /// Within the default limits of servers, with room for nested transactions and for what scripts add.
    private static let batch = (keys: 64, bytes: 512 << 10)

    @Argument(help: "The export. Without it, or with -, standard input.", completion: .file()) var file: String?
    @Option(help: "Put this before each key.") var prefix: RawArgument?
    @Flag(help: "Leave the keys that exist as they are.") var skipExisting = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: nil)
        var pairs = try Self.parse(read(), prefix: Key(bytes: Data(prefix?.bytes ?? [])))
        if let first = pairs.first {
            var derived = await DerivedKeyFilter(session, askingAbout: first.key.bytes)
            pairs.removeAll { derived.omits($0.key.bytes) }
        }
        var rest = pairs[...]
        var skipped = 0
        while let first = rest.first {
            var bytes = 0
            let batch = rest.prefix(Self.batch.keys).prefix {
                bytes += $0.key.bytes.count + $0.value.bytes.count
                return bytes <= Self.batch.bytes || $0.key == first.key
            }
            let transaction = Transaction {
                for (key, value) in batch {
                    if skipExisting { Transaction(if: [.absent(key)]) { Put(key, value) } } else { Put(key, value) }
                }
            }
            do {
                skipped += try await session.respond(to: transaction).responses.count {
                    if case .responseTxn(let nested) = $0.response { !nested.succeeded } else { false }
                }
            } catch {
                let done = "\(pairs.count - rest.count) of \(pairs.count) keys are done, those before \(first.key)."
                throw CommandError(error.code, error.message, hint: "\(done) The import can be repeated.")
            }
            rest = rest.dropFirst(batch.count)
        }
        session.line("Imported \(counted(pairs.count - skipped, "key"))" + (skipExisting ? ", skipped \(skipped)" : ""))
    }

    private func read() throws(CommandError) -> String {
        var input = StandardInput()
        do {
            guard let file, file != "-" else { return try TextFile.text(input.rest()) }
            return try TextFile.read(file, maxBytes: .max)
        } catch {
            guard case .notUTF8 = error else { throw CommandError(.error, "cannot read \(file ?? "-"): \(error)") }
            throw CommandError(.invalidInput, "\(error)", hint: "Nothing was imported.")
        }
    }

    /// Reads all lines, so that a damaged export writes nothing.
    static func parse(_ text: String, prefix: Key) throws(CommandError) -> [(key: Key, value: Value)] {
        var pairs = [(key: Key, value: Value)]()
        var keys = Set<Key>()
        let decoder = JSONDecoder()
        for (index, line) in text.utf8.split(separator: 0x0A, omittingEmptySubsequences: false).enumerated()
        where !line.allSatisfy(" \t\r".utf8.contains) {
            func invalid(_ problem: String) -> CommandError {
                CommandError(.invalidInput, "line \(index + 1) \(problem)", hint: "Nothing was imported.")
            }
            guard let pair = (try? decoder.decode(ExportedKey.self, from: Data(line)))?.pair else {
                throw invalid(#"is not of the form {"key":"…","value":"…"}"#)
            }
            let key = prefix + pair.key
            if key.bytes.isEmpty { throw invalid("has an empty key") }
            guard keys.insert(key).inserted else { throw invalid("repeats the key \(key)") }
            pairs.append((key, pair.value))
        }
        return pairs
    }
}
