// The rules are those of Go's pflag and cobra, which etcdctl uses. Flags may be anywhere among the arguments:
// `--name value` or `--name=value`, `-w json`, `-w=json` or `-wjson`. A Boolean flag without a value means true.
// `--` ends the flags. A unique prefix of a command's name is enough.

/// A parsed command line.
struct Invocation: Sendable {
    /// From the root to the command that runs.
    private(set) var path: [Command]
    private(set) var arguments: [[UInt8]] = []
    /// The number of arguments before `--`; nil without one.
    private(set) var separator: Int?
    private(set) var wantsHelp = false
    private(set) var known: [Flag]
    private var values: [String: Flag.Value] = [:]

    /// Fails with exit code 1, like cobra.
    init(_ words: [[UInt8]], root: Command, globals: [Flag] = []) throws(CommandError) {
        path = [root]
        known = globals + root.flags
        var rest = words[...]
        while let word = rest.popFirst() {
            if separator != nil || word.count < 2 || word.first != Self.dash {
                try take(word)
            } else if word == [Self.dash, Self.dash] {
                separator = arguments.count
            } else if word[1] == Self.dash {
                try takeLong(word, &rest)
            } else {
                try takeShort(word, &rest)
            }
        }
    }

    private static let dash = UInt8(ascii: "-")

    var command: Command { path[path.count - 1] }
    var title: String { path.map(\.name).joined(separator: " ") }

    private mutating func take(_ word: [UInt8]) throws(CommandError) {
        guard separator == nil, !command.subcommands.isEmpty else {
            arguments.append(word)
            return
        }
        let name = String(decoding: word, as: UTF8.self)
        guard let next = command.subcommand(name) else {
            throw refusal(
                "unknown command \(GoText.quote(name)) for \(GoText.quote(title))",
                instead: Suggestion.command(name, in: path))
        }
        path.append(next)
        known += next.flags
    }

    private mutating func takeLong(
        _ word: [UInt8], _ rest: inout ArraySlice<[UInt8]>
    ) throws(CommandError) {
        let body = word.dropFirst(2)
        let end = body.firstIndex(of: UInt8(ascii: "=")) ?? body.endIndex
        let name = String(decoding: body[..<end], as: UTF8.self)
        if name.isEmpty || name.hasPrefix("-") {
            throw refusal("bad flag syntax: \(Self.withoutValue(word))")
        }
        guard let flag = known.first(where: { $0.name == name }) else {
            if name == "help" {
                wantsHelp = true
                return
            }
            throw refusal("unknown flag: --\(name)", instead: Suggestion.flag(name, among: known))
        }
        if end < body.endIndex {
            try set(flag, Array(body[(end + 1)...]))
        } else if flag.isBool {
            values[name] = .bool(true)
        } else if let value = rest.popFirst() {
            try set(flag, value)
        } else {
            throw refusal("flag needs an argument: --\(name)")
        }
    }

    private mutating func takeShort(
        _ word: [UInt8], _ rest: inout ArraySlice<[UInt8]>
    ) throws(CommandError) {
        let text = Self.withoutValue(word)
        var body = word.dropFirst()
        while let byte = body.popFirst() {
            let letter = Character(Unicode.Scalar(byte))
            guard let flag = known.first(where: { $0.short == letter }) else {
                guard letter == "h" else {
                    throw refusal(
                        "unknown shorthand flag: '\(letter)' in \(text)",
                        instead: Suggestion.flag(String(text.dropFirst()), among: known))
                }
                wantsHelp = true
                continue
            }
            if body.first == UInt8(ascii: "=") {
                return try set(flag, Array(body.dropFirst()))
            } else if flag.isBool {
                values[flag.name] = .bool(true)
            } else if !body.isEmpty {
                return try set(flag, Array(body))
            } else if let value = rest.popFirst() {
                return try set(flag, value)
            } else {
                throw refusal("flag needs an argument: '\(letter)' in \(text)")
            }
        }
    }

    private mutating func set(_ flag: Flag, _ bytes: [UInt8]) throws(CommandError) {
        do throws(ValueError) {
            let value = try flag.parse(bytes)
            if case .list(let new) = value, case .list(let old)? = values[flag.name] {
                values[flag.name] = .list(old + new)
            } else {
                values[flag.name] = value
            }
        } catch {
            throw refusal(
                "invalid argument \(GoText.quote(bytes)) for \(GoText.quote(flag.label)) flag: "
                    + error.reason)
        }
    }

    /// A flag for an error message. The value may be a password.
    private static func withoutValue(_ word: [UInt8]) -> String {
        String(decoding: word.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self)
    }

    /// - Parameter instead: what the user may have meant.
    private func refusal(_ message: String, instead: String? = nil) -> CommandError {
        let hint = instead.map { "Did you mean \($0)? " } ?? ""
        return CommandError(.error, message, hint: hint + "Run '\(title) --help' for usage.")
    }

    // MARK: Values

    func isSet(_ name: String) -> Bool { values[name] != nil }

    /// Sets a flag that is not on the command line, from another source.
    mutating func set(_ name: String, _ value: Flag.Value) { values[name] = value }

    func bool(_ name: String) -> Bool {
        if case .bool(let value) = value(name) { return value }
        preconditionFailure("--\(name) is not a boolean")
    }

    func integer(_ name: String) -> Int64 {
        if case .integer(let value) = value(name) { return value }
        preconditionFailure("--\(name) is not a number")
    }

    func text(_ name: String) -> String {
        if case .text(let value) = value(name) { return String(decoding: value, as: UTF8.self) }
        preconditionFailure("--\(name) is not a text")
    }

    func duration(_ name: String) -> Duration {
        if case .duration(let value) = value(name) { return value }
        preconditionFailure("--\(name) is not a duration")
    }

    func list(_ name: String) -> [String] {
        if case .list(let value) = value(name) { return value }
        preconditionFailure("--\(name) is not a list")
    }

    /// The value of any flag as it would be on a command line.
    func words(_ name: String) -> String {
        switch value(name) {
        case .bool(let value): "\(value)"
        case .integer(let value): "\(value)"
        case .text(let value): String(decoding: value, as: UTF8.self)
        case .duration(let value): GoDuration.text(value)
        case .list(let value): value.joined(separator: ",")
        }
    }

    private func value(_ name: String) -> Flag.Value {
        if let value = values[name] { return value }
        guard let flag = known.first(where: { $0.name == name }) else {
            preconditionFailure("\(title) has no flag --\(name)")
        }
        return flag.initial
    }
}
