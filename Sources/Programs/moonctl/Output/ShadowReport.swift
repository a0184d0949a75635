import MoonraftGoText
import MoonraftText

/// The part of `plugin status` that shows where shadows differ, on all members together.
enum ShadowReport {
    /// The JSON output has all that the members keep.
    private static let maxRequests = 10

    static func lines(_ entries: [PluginEntry]) -> [String] {
        let shadows = entries.filter { $0.plugin.differences != nil }
        return Set(shadows.map(\.plugin.id)).sorted().flatMap { id in
            [""] + lines(ofShadow: shadows.filter { $0.plugin.id == id })
        }
    }

    /// - Parameter members: the same shadow on each member; not empty.
    private static func lines(ofShadow members: [PluginEntry]) -> [String] {
        let id = members[0].plugin.id
        let original = members[0].plugin.shadowOf ?? ""
        let counts = Dictionary(members.flatMap { Array($0.plugin.differences?.counts ?? [:]) }, uniquingKeysWith: &+)
        let total = counts.values.reduce(0, &+)
        let hooks = counts.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }.joined(separator: ", ")
        let summary = total == 0 ? "no differences" : "\(counted(total, "difference")) (\(hooks))"
        var lines = TerminalText.wrap("Shadow \(id) of \(original): \(summary)", indent: 0, hanging: 2)
        let requests = members.flatMap { member in
            (member.plugin.differences?.recent ?? []).map { (endpoint: member.endpoint, fields: $0) }
        }
        let latest = requests.sorted { $0.fields["time"] ?? "" < $1.fields["time"] ?? "" }.suffix(maxRequests)
        for (endpoint, fields) in latest.reversed() {
            let place = "\((fields["time"] ?? "").prefix(19))Z \(endpoint) \(fields["hook"] ?? "")"
            lines += TerminalText.wrap(place, indent: 2, hanging: 2)
            for text in [call(fields), "\(original) \(fields["plugin"] ?? "")", "\(id) \(fields["shadow"] ?? "")"] {
                lines += TerminalText.wrap(text, indent: 4, hanging: 2)
            }
        }
        return lines
    }

    /// `txn "/a" (3 operations) by alice`. A credential has a kind instead of a call.
    private static func call(_ fields: [String: String]) -> String {
        var words = [fields["rpc"] ?? fields["kind"] ?? ""]
        if let subject = fields["key"] ?? fields["name"] { words.append(GoText.quote(subject)) }
        if let count = fields["operations"] { words.append("(\(count) operations)") }
        if let user = fields["user"], !user.isEmpty { words.append("by \(user)") }
        return words.joined(separator: " ")
    }
}
