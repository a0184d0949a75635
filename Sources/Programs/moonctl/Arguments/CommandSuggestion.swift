import ArgumentParser
import MoonraftText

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
