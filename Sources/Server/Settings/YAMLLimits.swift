// Yams builds its tree recursively and has no limits of its own. CYaml is the event parser inside Yams.
import CYaml
import MoonraftTOML
import MoonraftText

/// Bounds on a YAML document, checked on the stream of events before Yams builds a tree from it.
struct YAMLLimits {
    /// etcd's sample file, with all its comments, has 5 KiB.
    var bytes = 128 << 10
    /// etcd's file needs three levels: the file, a section and a list.
    var depth = 16
    var aliases = 32
    /// The size with all aliases expanded: the bytes of the scalars, and one for each node.
    var expandedSize = 256 << 10

    /// A mapping or sequence that has not ended yet.
    private struct Collection {
        let isMapping: Bool
        let anchor: String?
        let sizeAtStart: Int
        var children = 0
    }

    /// Checks the first document, up to its first syntax error. Yams stops at the same error and reports it.
    func check(_ text: String, file: String) throws(ConfigurationError) {
        var location = TOMLLocation(file: file, line: 1, column: 1)
        func require(_ condition: Bool, _ message: @autoclosure () -> String) throws(ConfigurationError) {
            if !condition { throw ConfigurationError(location: location, message: message()) }
        }
        try require(text.utf8.count <= bytes, "the file is larger than \(SettingText.text(size: bytes))")

        let input = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: text.utf8.count + 1)
        defer { input.deallocate() }
        let count = input.initialize(fromContentsOf: text.utf8)
        // The parser keeps a pointer to itself, so it needs a fixed address.
        let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
        defer { parser.deallocate() }
        try require(yaml_parser_initialize(parser) == 1, "out of memory")
        defer { yaml_parser_delete(parser) }
        yaml_parser_set_encoding(parser, YAML_UTF8_ENCODING)
        yaml_parser_set_input_string(parser, input.baseAddress, count)

        var open: [Collection] = []
        var anchorSizes: [String: Int] = [:]
        var size = 0
        var aliasCount = 0
        var event = yaml_event_t()
        while yaml_parser_parse(parser, &event) == 1 {
            defer { yaml_event_delete(&event) }
            location = TOMLLocation(file: file, line: event.start_mark.line + 1, column: event.start_mark.column + 1)
            let isEnd = event.type == YAML_MAPPING_END_EVENT || event.type == YAML_SEQUENCE_END_EVENT
            if let parent = open.last, !isEnd {
                let isKey = parent.isMapping && parent.children.isMultiple(of: 2)
                try require(!isKey || event.type == YAML_SCALAR_EVENT, "expected a name as the key")
                open[open.count - 1].children += 1
            }
            switch event.type {
            case YAML_DOCUMENT_START_EVENT:
                let tags = event.data.document_start.tag_directives
                try require(tags.start == tags.end, "%TAG directives are not supported")
            case YAML_MAPPING_START_EVENT, YAML_SEQUENCE_START_EVENT:
                let isMapping = event.type == YAML_MAPPING_START_EVENT
                let anchor = isMapping ? event.data.mapping_start.anchor : event.data.sequence_start.anchor
                open.append(Collection(isMapping: isMapping, anchor: name(anchor), sizeAtStart: size))
                size += 1
                try require(open.count <= depth, "values are nested more than \(depth) levels deep")
            case YAML_MAPPING_END_EVENT, YAML_SEQUENCE_END_EVENT:
                if let ended = open.popLast(), let anchor = ended.anchor {
                    anchorSizes[anchor] = size - ended.sizeAtStart
                }
            case YAML_SCALAR_EVENT:
                size += 1 + event.data.scalar.length
                if let anchor = name(event.data.scalar.anchor) { anchorSizes[anchor] = 1 + event.data.scalar.length }
            case YAML_ALIAS_EVENT:
                size += name(event.data.alias.anchor).flatMap { anchorSizes[$0] } ?? 0
                aliasCount += 1
                try require(aliasCount <= aliases, "the file has more than \(aliases) aliases")
            case YAML_STREAM_START_EVENT: break
            default: return
            }
            try require(size <= expandedSize, "the file expands to more than \(SettingText.text(size: expandedSize))")
        }
    }

    private func name(_ anchor: UnsafeMutablePointer<yaml_char_t>?) -> String? {
        anchor.map { String(cString: $0) }
    }
}
