import CMoonraftYAML
import MoonraftTOML
import MoonraftText

/// Builds a tree from the events of libyaml's parser, and checks its limits at each event.
///
/// Errors never quote the file, because it may contain secrets.
struct YAMLDocument {
    /// A mapping or sequence that has not ended yet.
    private struct Collection {
        let isMapping: Bool
        let anchor: String?
        let location: TOMLLocation
        let sizeAtStart: Int
        /// In a mapping, keys and values alternate.
        var children: [YAMLNode] = []

        var expectsKey: Bool { isMapping && children.count.isMultiple(of: 2) }

        var node: YAMLNode {
            guard isMapping else { return YAMLNode(content: .sequence(children), location: location) }
            let pairs = stride(from: 1, to: children.count, by: 2).map { index in
                let key = children[index - 1]
                return YAMLNode.Pair(key: key.scalar?.text ?? "", location: key.location, value: children[index])
            }
            return YAMLNode(content: YAMLNode.Content(merging: pairs), location: location)
        }
    }

    private let limits: YAMLLimits
    /// Where the current event begins.
    private var location: TOMLLocation
    private var open: [Collection] = []
    private var anchors: [String: (node: YAMLNode, size: Int)] = [:]
    private var aliasCount = 0
    private var expandedSize = 0
    private var root: YAMLNode?

    /// The root of the first document, or nil if there is none. As in etcd, further documents are ignored.
    static func parse(text: String, file: String, limits: YAMLLimits = YAMLLimits()) throws(ConfigurationError)
        -> YAMLNode?
    {
        let text = text.trimmingPrefix("\u{FEFF}").utf8
        var document = YAMLDocument(limits: limits, location: TOMLLocation(file: file, line: 1, column: 1))
        try document.require(
            text.count <= limits.bytes, "the file is larger than \(SettingText.text(size: limits.bytes))")

        let input = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: text.count + 1)
        defer { input.deallocate() }
        let count = input.initialize(fromContentsOf: text)
        // The parser keeps a pointer to itself, so it needs a fixed address.
        let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
        defer { parser.deallocate() }
        try document.require(yaml_parser_initialize(parser) == 1, "out of memory")
        defer { yaml_parser_delete(parser) }
        yaml_parser_set_encoding(parser, YAML_UTF8_ENCODING)
        yaml_parser_set_input_string(parser, input.baseAddress, count)

        var event = yaml_event_t()
        while yaml_parser_parse(parser, &event) == 1 {
            defer { yaml_event_delete(&event) }
            if event.type == YAML_DOCUMENT_END_EVENT || event.type == YAML_STREAM_END_EVENT { return document.root }
            document.location = TOMLLocation(file: file, event.start_mark)
            try document.handle(event)
        }
        throw syntaxError(of: parser.pointee, in: text, file: file)
    }

    private mutating func handle(_ event: yaml_event_t) throws(ConfigurationError) {
        if open.last?.expectsKey == true {
            try require(
                event.type == YAML_SCALAR_EVENT || event.type == YAML_MAPPING_END_EVENT, "expected a name as the key")
        }
        switch event.type {
        case YAML_DOCUMENT_START_EVENT:
            let tags = event.data.document_start.tag_directives
            try require(tags.start == tags.end, "%TAG directives are not supported")
        case YAML_MAPPING_START_EVENT, YAML_SEQUENCE_START_EVENT:
            let isMapping = event.type == YAML_MAPPING_START_EVENT
            let anchor = name(isMapping ? event.data.mapping_start.anchor : event.data.sequence_start.anchor)
            open.append(Collection(isMapping: isMapping, anchor: anchor, location: location, sizeAtStart: expandedSize))
            expandedSize += 1
            try require(open.count <= limits.depth, "values are nested more than \(limits.depth) levels deep")
        case YAML_MAPPING_END_EVENT, YAML_SEQUENCE_END_EVENT:
            guard let ended = open.popLast() else { break }
            add(ended.node, anchor: ended.anchor, size: expandedSize - ended.sizeAtStart)
        case YAML_SCALAR_EVENT:
            let data = event.data.scalar
            let text = String(decoding: UnsafeBufferPointer(start: data.value, count: data.length), as: UTF8.self)
            let scalar = YAMLNode.Scalar(text: text, isPlain: data.style == YAML_PLAIN_SCALAR_STYLE)
            expandedSize += 1 + data.length
            add(
                YAMLNode(content: .scalar(scalar), location: location), anchor: name(data.anchor), size: 1 + data.length
            )
        case YAML_ALIAS_EVENT:
            aliasCount += 1
            try require(aliasCount <= limits.aliases, "the file has more than \(limits.aliases) aliases")
            guard let anchor = name(event.data.alias.anchor), let target = anchors[anchor] else {
                throw ConfigurationError(location: location, message: "invalid YAML: found undefined alias")
            }
            expandedSize += target.size
            add(target.node, anchor: nil, size: target.size)
        default:
            break
        }
        try require(
            expandedSize <= limits.expandedSize,
            "the file expands to more than \(SettingText.text(size: limits.expandedSize))")
    }

    /// An anchor becomes known only here, at the end of its node, so no node can contain itself.
    private mutating func add(_ node: YAMLNode, anchor: String?, size: Int) {
        if let anchor { anchors[anchor] = (node, size) }
        if open.isEmpty {
            root = node
        } else {
            open[open.count - 1].children.append(node)
        }
    }

    private func name(_ anchor: UnsafeMutablePointer<yaml_char_t>?) -> String? { anchor.map { String(cString: $0) } }

    private func require(_ condition: Bool, _ message: @autoclosure () -> String) throws(ConfigurationError) {
        if !condition { throw ConfigurationError(location: location, message: message()) }
    }

    private static func syntaxError(of parser: yaml_parser_t, in text: Substring.UTF8View, file: String)
        -> ConfigurationError
    {
        var location = TOMLLocation(file: file, parser.problem_mark)
        // For a character that YAML forbids, libyaml reports only the offset in bytes.
        if parser.error == YAML_READER_ERROR {
            let lines = String(decoding: text.prefix(parser.problem_offset), as: UTF8.self)
                .split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
            location = TOMLLocation(file: file, line: lines.count, column: (lines.last?.count ?? 0) + 1)
        }
        let problem = parser.problem.map { ": " + String(cString: $0) } ?? ""
        return ConfigurationError(location: location, message: "invalid YAML" + problem)
    }
}

extension TOMLLocation {
    fileprivate init(file: String, _ mark: yaml_mark_t) {
        self.init(file: file, line: mark.line + 1, column: mark.column + 1)
    }
}

/// Bounds on a YAML document. libyaml has none of its own.
struct YAMLLimits {
    /// etcd's sample file, with all its comments, has 5 KiB.
    var bytes = 128 << 10
    /// etcd's file needs three levels: the file, a section and a list.
    var depth = 16
    var aliases = 32
    /// The size with all aliases expanded: the bytes of the scalars, and one for each node.
    var expandedSize = 256 << 10
}

/// A value of a YAML document, with its aliases and merge keys resolved.
struct YAMLNode {
    enum Content {
        case scalar(Scalar)
        case sequence([YAMLNode])
        /// No key occurs twice.
        case mapping([Pair])
    }

    struct Scalar {
        let text: String
        /// False with quotes and in a block. Only a plain scalar can be null or a number.
        let isPlain: Bool
    }

    struct Pair {
        let key: String
        /// Where the key begins.
        let location: TOMLLocation
        let value: YAMLNode
    }

    let content: Content
    let location: TOMLLocation

    var scalar: Scalar? { if case .scalar(let scalar) = content { scalar } else { nil } }
    var pairs: [Pair]? { if case .mapping(let pairs) = content { pairs } else { nil } }
    /// The items of a sequence, or else this node alone.
    var items: [YAMLNode] { if case .sequence(let items) = content { items } else { [self] } }

    var isNull: Bool {
        guard let scalar, scalar.isPlain else { return false }
        return ["", "~", "null", "Null", "NULL"].contains(scalar.text)
    }
}

extension YAMLNode.Content {
    /// A mapping that also has the pairs of its merge keys (`<<: *defaults`). As in etcd, the last of several pairs with
    /// the same key counts.
    init(merging pairs: [YAMLNode.Pair]) {
        let sources = pairs.filter { $0.key == "<<" }.flatMap { $0.value.items.reversed() }
        let inherited = sources.flatMap { $0.pairs ?? [] }
        let all = inherited + pairs.filter { $0.key != "<<" }
        var seen: Set<String> = []
        self = .mapping(all.reversed().filter { seen.insert($0.key).inserted }.reversed())
    }
}

extension YAMLNode.Scalar {
    private static let radixPrefixes = [("0x", 16), ("0b", 2), ("0o", 8), ("0", 8)]

    /// A whole number in any form of YAML 1.1 except base 60, which etcd does not read.
    var integer: Int? {
        guard isPlain else { return nil }
        let number = text.filter { $0 != "_" }
        let sign = number.prefix { $0 == "-" || $0 == "+" }
        let digits = number.dropFirst(sign.count)
        let (prefix, radix) = Self.radixPrefixes.first { digits.hasPrefix($0.0) } ?? ("", 10)
        if let integer = Int(sign + digits.dropFirst(prefix.count), radix: radix) { return integer }
        // Templates write large numbers as `4.294967296e+09`.
        return Double(number).flatMap { Int(exactly: $0) }
    }
}
