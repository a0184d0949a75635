import Configuration

/// What a mistyped word was probably meant to be.
enum Suggestion {
    /// Names from other tools, from older versions of etcdctl, and those that people try first.
    private static let synonyms = [
        "ls": "get --prefix --keys-only", "list": "get --prefix --keys-only", "set": "put", "mk": "put",
        "update": "put",
        "rm": "del", "rmdir": "del --prefix", "delete": "del", "exec-watch": "watch", "compact": "compaction",
        "defragment": "defrag", "status": "endpoint status", "health": "endpoint health",
        "cluster-health": "endpoint health",
        "members": "member list", "leases": "lease list", "alarms": "alarm list", "users": "user list",
        "roles": "role list", "backup": "snapshot save", "login": "--user", "config": "context", "use": "context use",
        "restore": "moonraft snapshot restore",
    ]

    /// - Parameter path: the commands before the unknown one, from the root on.
    static func command(_ name: String, in path: [Command]) -> String? {
        guard let command = path.last, let root = path.first else { return nil }
        let names = command.subcommands.map(\.name)
        let title = path.map(\.name).joined(separator: " ")
        if let near = nearest(to: name, among: names) { return "'\(title) \(near)'" }
        if path.count == 1, let other = synonyms[name] {
            return other.hasPrefix("-") || other.hasPrefix("moonraft") ? "'\(other)'" : "'\(title) \(other)'"
        }
        if path.count > 1, command.name == "snapshot", name == "restore" || name == "status" {
            return "'moonraft snapshot \(name)'"
        }
        let beginnings = names.filter { !name.isEmpty && $0.hasPrefix(name) }
        if beginnings.count > 1 { return beginnings.map { "'\(title) \($0)'" }.joined(separator: " or ") }
        // The name of a command in another group, without the group.
        let elsewhere = root.subcommands.filter { group in group.subcommands.contains { $0.name == name } }
        if elsewhere.isEmpty { return nil }
        return elsewhere.map { "'\(root.name) \($0.name) \(name)'" }.joined(separator: " or ")
    }

    static func flag(_ name: String, among flags: [Flag]) -> String? {
        nearest(to: name, among: flags.map(\.name) + ["help"]).map { "--\($0)" }
    }

    /// Nil if no name is near: one mistake in a short word, and one more for every three further letters.
    private static func nearest(to name: String, among names: [String]) -> String? {
        guard name.utf8.count > 1, let near = EditDistance.nearest(to: name, among: names) else { return nil }
        return EditDistance.between(name, near) <= max(1, name.utf8.count / 3) ? near : nil
    }
}
