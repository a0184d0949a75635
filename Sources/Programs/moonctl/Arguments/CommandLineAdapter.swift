// etcdctl follows the rules of Go's pflag and cobra, and accepts forms that ArgumentParser does not. The adapter
// rewrites them:
//
//     ge, lease keep           get, lease keep-alive      a unique prefix names a command
//     -w json get a            get --write-out json a     flags may come before the command
//     -wjson, -w=json          --write-out json
//     --prefix=true            --prefix
//     --prefix=false           (nothing)
//     --hex=false              --no-hex                   if the flag has an inverse
//     --rev -1                 --rev=-1                   a value may begin with a dash
//     bytes that are not UTF-8                            see RawArgument
//
// It also reports wrong numbers of arguments and unknown commands itself. They need etcdctl's exit codes, and the
// library would quote the extra words, which may be passwords.

import ArgumentParser
import MoonraftCommandKit
import MoonraftGoText
import MoonraftText

/// Parses a command line in etcdctl's syntax with ArgumentParser.
struct CommandLineAdapter {
    private typealias Words = ArraySlice<[UInt8]>

    private let root: any ParsableCommand.Type
    private var command: any ParsableCommand.Type
    /// The full names of the commands below the root.
    private var path: [String] = []
    private var signature = CommandSignature.group
    private var flags: [String] = []
    private var arguments: [String] = []
    /// The words after `--`; nil without one.
    private var trailing: [String]?
    /// Flags that the signature does not have. They may belong to a command that comes later on the line.
    private var unknown: [(word: [UInt8], name: String)] = []
    /// The words after the name of a command that another program reads.
    private var forwarded: [String] = []

    /// Throws a `CommandError`, or the library's request to print a completion script or a dump of the help.
    static func parse(_ words: [[UInt8]], root: any ParsableCommand.Type) throws -> any ParsableCommand {
        var adapter = Self(root: root, command: root)
        try adapter.read(words[...])
        if adapter.command is any LocalPluginCommand.Type, var local = try adapter.parse([]) as? any LocalPluginCommand
        {
            // Global flags before the command, as in an alias for a cluster, mean nothing for local files.
            local.arguments = adapter.flags.filter { $0 == "--help" } + adapter.forwarded
            return local
        }
        return try adapter.parse(adapter.flags + adapter.arguments + (adapter.trailing.map { ["--"] + $0 } ?? []))
    }

    private mutating func read(_ words: Words) throws {
        var rest = words
        while let word = rest.popFirst() {
            if trailing != nil {
                trailing?.append(RawArgument.encode(word))
            } else if word.elementsEqual("--".utf8) {
                trailing = []
            } else if word.starts(with: "--".utf8) {
                try readLongFlag(word, &rest)
            } else if word.starts(with: "-".utf8), word.count > 1 {
                try readShortFlags(word, &rest)
            } else if isGroup {
                try readCommand(text(word), &rest)
            } else {
                arguments.append(RawArgument.encode(word))
            }
        }
        if let flag = unknown.first { try reject(flag.name) }
        if flags.contains(where: CommandSignature.isHelp) || signature.accepts(arguments.count, trailing?.count) {
            return
        }
        if let message = (command as? any ClientCommand.Type)?.argumentCountError {
            throw CommandError(.badArguments, message)
        }
        throw CommandError(.badArguments, "wrong number of arguments", hint: "Usage: " + root.usageString(for: command))
    }

    // MARK: Commands

    private var isGroup: Bool { !command.configuration.subcommands.isEmpty }

    private var title: String { ([root.name] + path).joined(separator: " ") }

    private mutating func readCommand(_ word: String, _ rest: inout Words) throws {
        let subcommands = command.configuration.subcommands
        let names = subcommands.map { $0.name } + (path.isEmpty ? ["help"] : [])
        let matches = names.contains(word) ? [word] : names.filter { $0.hasPrefix(word) }
        guard matches.count == 1, !word.isEmpty else {
            if let last = unknown.last, last.word.starts(with: "--".utf8), !last.word.contains(UInt8(ascii: "=")) {
                // The value of a flag whose command comes later: `--data-dir DIR snapshot restore`.
                return unknown[unknown.count - 1].word += "=\(word)".utf8
            }
            // The word may be the value of a misspelled `--password`.
            if let flag = unknown.first { try reject(flag.name) }
            let suggestion = CommandSuggestion.text(for: word, in: command, title: title, root: root)
            throw error("unknown command \(GoText.quote(word)) for \(GoText.quote(title))", suggestion: suggestion)
        }
        guard let next = subcommands.first(where: { $0.name == matches[0] }) else { return flags.append("--help") }
        command = next
        path.append(next.name)
        if isGroup { return }
        if next is any LocalPluginCommand.Type {
            let live = subcommands.first { ($0 as? any LiveCommand.Type)?.localName == next.name }
            if let live, try readLive(live, rest) { return rest = [] }
            forwarded = rest.map { text($0) }
            rest = []
            return
        }
        signature = CommandSignature(of: path)
        rest = unknown.map(\.word) + rest
        unknown = []
    }

    /// `plugin scan` reads a running cluster with `--live`, or with `--endpoints` and no file. Returns false for a local scan.
    private mutating func readLive(_ liveCommand: any ParsableCommand.Type, _ rest: Words) throws -> Bool {
        let names = (unknown.map(\.word) + rest).map(flagName)
        guard names.contains("--live") || names.contains("--endpoints") else { return false }
        var live = self
        live.command = liveCommand
        live.path[path.count - 1] = liveCommand.name
        live.signature = CommandSignature(of: live.path)
        live.unknown = []
        do {
            try live.read(unknown.map(\.word) + rest)
        } catch  where !names.contains("--live") {
            return false
        }
        self = live
        return true
    }

    // MARK: Flags

    private mutating func readLongFlag(_ word: [UInt8], _ rest: inout Words) throws {
        let name = word.prefix { $0 != UInt8(ascii: "=") }
        guard let flag = signature.flags[text(name)] else { return unknown.append((word, flagName(word))) }
        try add(flag, value: name.count < word.count ? text(word[(name.count + 1)...]) : nil, &rest)
    }

    private mutating func readShortFlags(_ word: [UInt8], _ rest: inout Words) throws {
        var letters = word.dropFirst()
        while let letter = letters.popFirst() {
            let name = "-" + text([letter])
            guard let flag = signature.flags[name] else {
                let long = "-" + flagName(word)
                if signature.flags[long] != nil { throw error("Unknown option '\(flagName(word))'", suggestion: long) }
                return unknown.append((word, name))
            }
            if letters.first == UInt8(ascii: "=") { return try add(flag, value: text(letters.dropFirst()), &rest) }
            if flag.takesValue { return try add(flag, value: letters.isEmpty ? nil : text(letters), &rest) }
            try add(flag, value: nil, &rest)
        }
    }

    /// - Parameter value: the value that is attached to the flag.
    private mutating func add(_ flag: CommandSignature.Flag, value: String?, _ rest: inout Words) throws {
        if flag.takesValue {
            // In `--limit $EMPTY --password=secret`, the error about the limit would quote the password.
            let isMissing = rest.first.map { GlobalFlags.isCredential(flagName($0)) } ?? true
            guard let value = value ?? (isMissing ? nil : text(rest.removeFirst())) else { try reject(flag.name) }
            flags += value.utf8.starts(with: "-".utf8) ? ["\(flag.name)=\(value)"] : [flag.name, value]
            return
        }
        guard let isOn = try? GoNumber.bool(value ?? "true") else {
            throw error("The value of '\(flag.name)' must be true or false")
        }
        let inverse = "--no-" + flag.name.dropFirst(2)
        flags.removeAll { $0 == flag.name }
        if isOn {
            flags.append(flag.name)
        } else if signature.flags[inverse]?.takesValue == false {
            flags.append(inverse)
        }
    }

    /// The name of a flag for an error message, without anything that may be a password.
    private func flagName(_ word: [UInt8]) -> String {
        String(text(word).prefix { $0 == "-" || $0.isLetter || $0.isNumber })
    }

    private func text(_ bytes: some Collection<UInt8>) -> String { String(decoding: bytes, as: UTF8.self) }

    // MARK: The library

    private func parse(_ words: [String]) throws -> any ParsableCommand {
        // From the root, the library would look at every command, and read the global flags twice. Only its help and its
        // errors need that context.
        if !isGroup, let parsed = try? command.parseAsRoot(words), type(of: parsed) == command { return parsed }
        do {
            return try root.parseAsRoot(path + words)
        } catch let failure where !root.exitCode(for: failure).isSuccess {
            throw error(root.message(for: failure))
        }
    }

    /// Lets the library explain a flag that is unknown or has no value. It sees no other word of the user's.
    private func reject(_ flag: String) throws -> Never {
        _ = try parse(Array(repeating: "", count: signature.argumentCounts.lowerBound) + [flag])
        throw error("Invalid option: \(flag)")
    }

    /// The exit code is 1, as in cobra.
    private func error(_ message: String, suggestion: String? = nil) -> CommandError {
        let question = suggestion.map { "Did you mean \($0)? " } ?? ""
        return CommandError(.error, message, hint: question + "Run '\(title) --help' for usage.")
    }
}

/// Finds the command that an unknown word probably means. ArgumentParser makes suggestions only for flags.
enum CommandSuggestion {
    /// Names from other tools, from older versions of etcdctl, and those that people try first.
    private static let synonyms = [
        "ls": "get --prefix --keys-only", "set": "put", "mk": "put", "update": "put",
        "elections": "list elections", "watchers": "list watchers", "connections": "list connections",
        "rm": "del", "rmdir": "del --prefix", "delete": "del", "exec-watch": "watch", "compact": "compaction",
        "defragment": "defrag", "status": "endpoint status", "health": "endpoint health",
        "cluster-health": "endpoint health",
        "members": "member list", "leases": "lease list", "alarms": "alarm list", "users": "user list",
        "roles": "role list", "backup": "snapshot save", "login": "--user or --token-command", "config": "context",
        "use": "context use",
        "restore": "moonraft snapshot restore",
    ]

    /// - Parameter title: the command line up to `group`.
    static func text(
        for word: String, in group: any ParsableCommand.Type, title: String, root: any ParsableCommand.Type
    ) -> String? {
        let names = group.configuration.subcommands.map { $0.name }
        if let near = nearest(to: word, among: names) { return "'\(title) \(near)'" }
        if group == root, let other = synonyms[word] {
            return other.hasPrefix("-") || other.hasPrefix("moonraft") ? "'\(other)'" : "'\(title) \(other)'"
        }
        if group.name == "snapshot", word == "restore" || word == "status" { return "'moonraft snapshot \(word)'" }
        var candidates = names.filter { !word.isEmpty && $0.hasPrefix(word) }.map { "'\(title) \($0)'" }
        if candidates.isEmpty {
            // The name of a command in another group, without the group.
            candidates = root.configuration.subcommands
                .filter { $0.configuration.subcommands.contains { $0.name == word } }
                .map { "'\(root.name) \($0.name) \(word)'" }
        }
        return candidates.isEmpty ? nil : candidates.joined(separator: " or ")
    }

    /// Nil if no name is close enough: one edit in a short word, and one more for every three further letters.
    private static func nearest(to name: String, among names: [String]) -> String? {
        guard name.utf8.count > 1, let near = EditDistance.nearest(to: name, among: names) else { return nil }
        return EditDistance.between(name, near) <= max(1, name.utf8.count / 3) ? near : nil
    }
}
