import Text

/// Reads etcd's own configuration file (`etcd --config-file etcd.conf.yml`) as a list of its flags.
///
/// Such files are YAML, and use little of it: keys with a scalar or a list, and a few sections of keys. That much is read;
/// anything else is refused with its line. A section's keys are flags with a prefix (`peer-transport-security`:
/// `cert-file` is `--peer-cert-file`).
enum EtcdConfigurationFile {
    /// One key as if its flag had been given.
    struct Entry: Equatable {
        /// Without dashes.
        let flag: String
        /// The items of a list are joined by commas, as flags carry them.
        var text: String
        let location: TOMLLocation
    }

    private static let sections: [String: String] = [
        "client-transport-security": "", "peer-transport-security": "peer-", "discovery-config": "discovery-",
        "socket-options": "socket-",
    ]

    static func parse(text: String, file: String) throws(ConfigurationError) -> [Entry] {
        var entries: [Entry] = []
        var section: String?
        // The key that a list or a section may follow: it stood alone on its line.
        var open: String?
        var lines = text.lines.enumerated().makeIterator()
        while let (number, line) = lines.next() {
            var content = withoutComment(line)
            let indentation = content.prefix { $0 == " " }.count
            content = content.dropFirst(indentation)
            if content.isEmpty || (indentation == 0 && (content == "---" || content == "...")) { continue }
            let location = TOMLLocation(file: file, line: number + 1, column: indentation + 1)
            // A list in brackets may go over several lines.
            while content.contains(": ["), !content.hasSuffix("]"), let (_, more) = lines.next() {
                content += withoutComment(more).drop { $0 == " " }
            }
            if content == "-" || content.hasPrefix("- ") {
                guard open != nil, var last = entries.popLast() else { throw unsupported(location) }
                let item = try scalar(content.dropFirst(), location)
                last.text += last.text.isEmpty ? item : "," + item
                entries.append(last)
                continue
            }
            guard let colon = content.firstIndex(of: ":") else { throw unsupported(location) }
            let key = try scalar(content[..<colon], location)
            let rest = content[content.index(after: colon)...]
            guard rest.isEmpty || rest.hasPrefix(" ") else { throw unsupported(location) }
            if indentation == 0 { section = nil }
            if indentation > 0, section == nil {
                // What looked like a key without a value begins a section.
                guard let name = open, let last = entries.popLast(), last.text.isEmpty else {
                    throw unsupported(location)
                }
                section = name
            }
            let value = try self.value(rest, location)
            entries.append(Entry(flag: flag(key, in: section), text: value, location: location))
            open = value.isEmpty ? key : nil
        }
        return entries
    }

    /// The flag that a key stands for.
    private static func flag(_ key: String, in section: String?) -> String {
        guard let section else { return key }
        guard let prefix = sections[section] else { return "\(section).\(key)" }
        switch key {
        case "allowed-cn", "allowed-hostname": return (prefix.isEmpty ? "client-" : prefix) + "cert-" + key
        default: return prefix + key
        }
    }

    private static func value(
        _ text: Substring, _ location: TOMLLocation
    ) throws(ConfigurationError) -> String {
        let text = text.drop { $0 == " " }
        guard text.hasPrefix("["), text.hasSuffix("]") else { return try scalar(text, location) }
        var items: [String] = []
        for item in text.dropFirst().dropLast().split(separator: ",") {
            let item = try scalar(item, location)
            if !item.isEmpty { items.append(item) }
        }
        return items.joined(separator: ",")
    }

    private static func scalar(
        _ text: Substring, _ location: TOMLLocation
    ) throws(ConfigurationError) -> String {
        var text = text.drop { $0 == " " }
        while text.last == " " { text.removeLast() }
        guard let first = text.first else { return "" }
        if first == "\"" || first == "'" {
            let inner = text.dropFirst().dropLast()
            guard text.count >= 2, text.last == first, !inner.contains(first), !inner.contains("\\") else {
                throw unsupported(location)
            }
            return String(inner)
        }
        guard !"&*!|>{}[]%@`?".contains(first) else { throw unsupported(location) }
        return text == "~" || text == "null" ? "" : String(text)
    }

    /// A comment begins with a number sign at the start or after a space; the values here hold none in quotes.
    private static func withoutComment(_ line: Substring) -> Substring {
        var previous: Character = " "
        var end = line.endIndex
        for index in line.indices {
            if line[index] == "#", previous == " " || previous == "\t" {
                end = index
                break
            }
            previous = line[index]
        }
        var content = line[..<end]
        while let last = content.last, last.isWhitespace { content.removeLast() }
        return content
    }

    private static func unsupported(_ location: TOMLLocation) -> ConfigurationError {
        ConfigurationError(
            location: location,
            message: "expected a line such as \"name: value\" or \"- value\"; other YAML is not read")
    }
}
