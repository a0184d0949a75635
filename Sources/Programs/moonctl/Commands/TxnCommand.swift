import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftCommandKit
import MoonraftGoText
import MoonraftText
import MoonraftWire

/// `txn`: reads comparisons, requests for success and requests for failure. An empty line ends each list. Sends all
/// of them as one transaction.
struct TxnCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "txn", abstract: "Processes all the requests in one transaction.",
        discussion: """
            EXAMPLES:
              # Only if nobody has changed the value: compares, requests if true, requests if not
              moonctl txn --interactive
              # The same from a file
              moonctl txn < change.txt
            """)

    private static let maxPauseMilliseconds: Int32 = 1000

    @Flag(name: .shortAndLong, help: "Input transaction in interactive mode.") var interactive = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: nil)
        let prompt = { (text: String) in
            guard interactive else { return }
            // A program that reads the output does not want the prompts.
            if session.options.format.isReadable { session.warn(text) } else { session.line(text) }
        }
        var input = StandardInput()
        var request = Etcdserverpb_TxnRequest()
        prompt("compares:")
        request.compare = try read("compares", &input, TxnText.compare)
        prompt("success requests (get, put, del):")
        request.success = try read("success requests", &input, Self.operation)
        prompt("failure requests (get, put, del):")
        request.failure = try read("failure requests", &input, Self.operation)
        try requireEnd(of: &input)
        try session.require(Etcdserverpb_TxnResponse.self)
        let response: Etcdserverpb_TxnResponse = try await session.call(.txn, request)
        try session.print(response)
    }

    /// Reads lines up to the next empty one, and parses each one at once.
    private func read<Item>(
        _ list: String, _ input: inout StandardInput, _ parse: ([UInt8]) throws(CommandError) -> Item
    ) throws(CommandError) -> [Item] {
        var items: [Item] = []
        while true {
            guard let line = input.line() else {
                throw CommandError(
                    .invalidInput, "EOF",
                    hint: "The empty line after the \(list) is missing. Each of the three lists ends with one.")
            }
            guard let text = try? TextFile.text(line) else {
                throw CommandError(
                    .invalidInput, "a line of the \(list) is not UTF-8 text",
                    hint: #"Write other bytes as escapes in double quotes, such as "\xff"."#)
            }
            let trimmed = TxnText.trimmed(Array(text.utf8))
            if trimmed.isEmpty { return items }
            items.append(try parse(trimmed))
        }
    }

    /// An empty line too many ends the three lists early, and the requests after it would be lost.
    private func requireEnd(of input: inout StandardInput) throws(CommandError) {
        // What a person types next is meant for the shell.
        guard isatty(STDIN_FILENO) != 1 else { return }
        let rest = TxnText.trimmed(input.rest(maxPauseMilliseconds: Self.maxPauseMilliseconds))
        guard !rest.isEmpty else { return }
        let line = String(decoding: TxnText.trimmed(Array(rest.prefix { $0 != 0x0A })), as: UTF8.self)
        throw CommandError(
            .invalidInput, "text after the failure requests: \(line)",
            hint: "Each empty line ends one of the three lists: compares, success requests and failure requests.")
    }

    private struct Operations: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "txn", subcommands: [PutCommand.self, GetCommand.self, DelCommand.self])
    }

    /// Parses a line in the form of the commands `get`, `put` or `del` with their flags.
    static func operation(_ line: [UInt8]) throws(CommandError) -> Etcdserverpb_RequestOp {
        let text = String(decoding: line, as: UTF8.self)
        let words = try TxnText.words(line)
        if words.count < 2 {
            throw CommandError(.invalidInput, "invalid txn compare request: \(text)")
        }
        var invalid = CommandError(.invalidInput, "invalid txn request: \(text)")
        let command: any ParsableCommand
        do {
            command = try CommandLineAdapter.parse(words, root: Operations.self)
        } catch let error as CommandError {
            invalid.hint = error.message
            throw error.code == .badArguments ? error : invalid
        } catch {
            throw invalid
        }
        if let flag = (command as? any ClientCommand)?.global.values.keys.min() {
            throw CommandError(.invalidInput, "invalid txn request: --\(flag) is a global flag")
        }
        let put = command as? PutCommand
        if (put?.write ?? (command as? DelCommand)?.write)?.isUsed == true || put?.fromRevision != nil {
            throw CommandError(
                .invalidInput, "invalid txn request: it cannot have --dry-run, --if-revision or --from-revision")
        }
        if let word = (put?.extra ?? (command as? GetCommand)?.extra)?.first {
            invalid.hint = "\"\(word)\" is one argument too many. Put a key or value with spaces in quotes."
            throw invalid
        }
        var operation = Etcdserverpb_RequestOp()
        switch command {
        case let put as PutCommand: operation.requestPut = try put.request()
        case let get as GetCommand: operation.requestRange = try get.request()
        case let del as DelCommand: operation.requestDeleteRange = try del.request()
        default: throw invalid
        }
        return operation
    }
}

// The input language of `txn`:
//
//     compare   = target "(" quoted ")" operator quoted
//     target    = "value" | "val" | "create" | "c" | "mod" | "m" | "version" | "ver" | "lease"
//     operator  = "=" | "!=" | "<" | ">"
//     operation = a line of words for the commands get, put and del
//
// A quoted text is a Go string literal. Numbers are decimal; lease ids are hexadecimal.

/// Parses the lines of a transaction.
enum TxnText {
    // MARK: Compares

    static func compare(_ line: [UInt8]) throws(CommandError) -> Etcdserverpb_Compare {
        let text = String(decoding: line, as: UTF8.self)
        let malformed = "malformed comparison: \(text)"
        guard let paren = line.firstIndex(of: UInt8(ascii: "(")) else {
            throw CommandError(.invalidInput, malformed)
        }
        let target = String(decoding: line[..<paren], as: UTF8.self)
        var rest = line[(paren + 1)...]
        var key: [UInt8] = []
        var sign = ""
        var operand: [UInt8] = []
        guard scan(&rest, &key, &sign, &operand) else {
            throw CommandError(
                .invalidInput,
                "\(malformed); got \(target)(\(GoText.quote(key))) \(sign) \(GoText.quote(operand))")
        }
        skipSpace(&rest)
        guard rest.isEmpty else {
            throw CommandError(
                .invalidInput, "\(malformed) (text after the value: \(Self.text(rest)))",
                hint: "Write each comparison on a line of its own. All of them must be true.")
        }
        var compare = Etcdserverpb_Compare()
        compare.key = Data(key)
        guard let result = result(sign) else {
            throw CommandError(.invalidInput, "\(malformed) (unknown operator \(sign))")
        }
        compare.result = result
        let unreadable = CommandError(.invalidInput, "invalid txn compare request: \(text)")
        switch target {
        case "value", "val":
            compare.target = .value
            compare.value = Data(operand)
        case "version", "ver":
            compare.target = .version
            compare.version = try number(operand, 10, unreadable)
        case "create", "c":
            compare.target = .create
            compare.createRevision = try number(operand, 10, unreadable)
        case "mod", "m":
            compare.target = .mod
            compare.modRevision = try number(operand, 10, unreadable)
        case "lease":
            compare.target = .lease
            compare.lease = try number(operand, 16, unreadable)
        default:
            throw CommandError(.invalidInput, "\(malformed) (unknown target \(target))")
        }
        return compare
    }

    private static func result(_ sign: String) -> Etcdserverpb_Compare.CompareResult? {
        switch sign {
        case "=": .equal
        case "!=": .notEqual
        case "<": .less
        case ">": .greater
        default: nil
        }
    }

    private static func number(
        _ bytes: [UInt8], _ base: Int, _ failure: CommandError
    ) throws(CommandError) -> Int64 {
        do throws(ValueError) {
            return try GoNumber.integer(String(decoding: bytes, as: UTF8.self), base: base)
        } catch {
            throw failure
        }
    }

    /// Parses `"key") sign "operand"`. Returns false at the first missing part.
    private static func scan(
        _ rest: inout ArraySlice<UInt8>, _ key: inout [UInt8], _ sign: inout String,
        _ operand: inout [UInt8]
    ) -> Bool {
        skipSpace(&rest)
        guard let first = QuotedText.take(&rest) else { return false }
        key = first
        guard rest.popFirst() == UInt8(ascii: ")") else { return false }
        skipSpace(&rest)
        let word = rest.prefix { !isSpace($0) }
        sign = String(decoding: word, as: UTF8.self)
        rest = rest.dropFirst(word.count)
        skipSpace(&rest)
        guard !sign.isEmpty, let second = QuotedText.take(&rest) else { return false }
        operand = second
        return true
    }

    // MARK: Words

    /// Splits a line at spaces. `"…"` is a Go literal; `'…'` is taken literally.
    static func words(_ line: [UInt8]) throws(CommandError) -> [[UInt8]] {
        var words: [[UInt8]] = []
        var rest = line[...]
        skipSpace(&rest)
        while let first = rest.first {
            if first == UInt8(ascii: "\"") {
                guard let word = QuotedText.take(&rest) else {
                    throw CommandError(.invalidInput, "bad quoted text: \(text(rest))")
                }
                words.append(word)
            } else if first == UInt8(ascii: "'") {
                let body = rest.dropFirst()
                guard let end = body.firstIndex(of: first) else {
                    throw CommandError(.invalidInput, "bad quoted text: \(text(rest))")
                }
                words.append(Array(body[..<end]))
                rest = rest[(end + 1)...]
            } else {
                let word = rest.prefix { !isSpace($0) }
                words.append(Array(word))
                rest = rest.dropFirst(word.count)
            }
            skipSpace(&rest)
        }
        return words
    }

    static func trimmed(_ line: [UInt8]) -> [UInt8] {
        var rest = line[...]
        skipSpace(&rest)
        while let last = rest.last, isSpace(last) { rest = rest.dropLast() }
        return Array(rest)
    }

    private static func text(_ bytes: ArraySlice<UInt8>) -> String {
        String(decoding: bytes, as: UTF8.self)
    }

    private static func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || (9...13).contains(byte) }

    private static func skipSpace(_ rest: inout ArraySlice<UInt8>) {
        rest = rest.drop(while: isSpace)
    }
}
