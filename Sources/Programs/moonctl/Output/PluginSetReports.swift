import FoundationEssentials
import MoonraftBase
import MoonraftCommandKit
import MoonraftWire

extension Moonraftpb_PluginPackage {
    /// Follows the version of a package that only a shadow runs; otherwise empty.
    var shadowNote: String { shadow.isEmpty ? "" : " (only in \(shadow))" }
}

/// The sets of plugins that the cluster has.
extension Moonraftpb_PluginListResponse: Report {
    package static var formats: Set<OutputFormat> { [.simple, .json, .table, .protobuf] }

    /// A paragraph for each set, oldest first. No line is wider than a terminal.
    package func simple(_ output: inout Output, _ style: OutputStyle) {
        var paragraphs = sets.map { set in
            let author = set.author.isEmpty ? "" : " by \(set.author)"
            let head = "Set \(set.number) (\(state(of: set.number))), pushed \(Self.time(set.created))\(author)"
            var lines = TerminalText.wrap(head, indent: 0, hanging: 2)
            lines += set.message.split(whereSeparator: \.isNewline).flatMap { TerminalText.wrap(String($0), indent: 2) }
            for package in set.packages {
                let text = "- \(package.name) \(package.version) \(package.digest.dropFirst(7).prefix(12))"
                lines += TerminalText.wrap(text + package.shadowNote, indent: 2, hanging: 2)
            }
            return lines
        }
        paragraphs += notes.map { TerminalText.wrap($0, indent: 0, hanging: 2) }
        for line in paragraphs.joined(separator: [""]) { output.line(line) }
    }

    /// A row for each set. With its borders and a number of four digits, it is as wide as a terminal.
    package func table() -> Table {
        Table(
            headings: ["set", "state", "pushed", "by", "message"],
            rows: sets.map { set in
                let subject = set.message.prefix { !$0.isNewline }
                return [
                    "\(set.number)", state(of: set.number), Self.time(set.created),
                    TerminalText.cut(set.author, columns: 10), TerminalText.cut(String(subject), columns: 22),
                ]
            })
    }

    private func state(of set: UInt64) -> String {
        if set == active { return "active" }
        if hasPending, pending.set == set { return "checking" }
        if let last = ended.last(where: { $0.set == set }), !last.reason.isEmpty { return "refused" }
        return set == head ? "new" : "old"
    }

    /// What the list of sets does not say.
    private var notes: [String] {
        var notes: [String] = []
        if hasPending {
            notes.append("Set \(pending.set) is checked by the members; \(pending.agreed.count) have agreed")
        }
        if let last = ended.last, !last.reason.isEmpty {
            notes.append("Set \(last.set) was rejected by member \(last.member.hexadecimal): \(last.reason)")
        }
        return notes
    }

    private static func time(_ seconds: Int64) -> String {
        Date(timeIntervalSince1970: Double(seconds)).formatted(.iso8601)
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject()
        object.set("header", header.json)
        object.set(
            "sets",
            .array(
                sets.map { set in
                    var entry = JSONObject()
                    entry.set("number", .unsigned(set.number))
                    entry.set("state", .string(state(of: set.number)))
                    entry.set("created", .integer(set.created))
                    entry.unlessEmpty("author", set.author)
                    entry.unlessEmpty("message", set.message)
                    entry.set("bindings", .string(set.bindings))
                    entry.set(
                        "packages",
                        .array(
                            set.packages.map { package in
                                var entry = JSONObject()
                                entry.set("name", .string(package.name))
                                entry.set("version", .string(package.version))
                                entry.set("digest", .string(package.digest))
                                entry.unlessEmpty("shadow", package.shadow)
                                return .object(entry)
                            }))
                    return .object(entry)
                }))
        object.set("active", .unsigned(active))
        object.set("head", .unsigned(head))
        if hasPending { object.set("pending", Self.json(pending)) }
        object.set("ended", .array(ended.map(Self.json)))
        return .object(object)
    }

    private static func json(_ activation: Moonraftpb_PluginActivation) -> JSONOutput {
        var object = JSONObject()
        object.set("id", .unsigned(activation.id))
        object.set("set", .unsigned(activation.set))
        object.ifTrue("rollback", activation.rollback)
        object.set("agreed", .array(activation.agreed.map { .id($0) }))
        object.unlessZero("revision", activation.revision)
        object.unlessZero("member", id: activation.member)
        object.unlessEmpty("reason", activation.reason)
        return .object(object)
    }
}
