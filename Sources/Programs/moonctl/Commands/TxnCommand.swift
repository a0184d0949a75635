import ArgumentParser
import Glibc
import Moonraft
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
