import MoonraftTOML
import Yams

/// Parses YAML with Yams, and follows etcd where the two differ.
enum YAMLDocument {
    /// Each repeated key costs one more pass over the file.
    static let maxRepeatedKeys = 16

    /// The root of the first document, or nil if there is none. As in etcd, further documents are ignored.
    static func parse(text: String, file: String, limits: YAMLLimits = YAMLLimits()) throws(ConfigurationError) -> Node?
    {
        var text = String(text.trimmingPrefix("\u{FEFF}"))
        var repeatedKeys = 0
        while true {
            try limits.check(text, file: file)
            do {
                return try Parser(yaml: text, resolver: .basic, encoding: .utf8).nextRoot()
            } catch YamlError.duplicatedKeysInMapping(_, let context) where repeatedKeys < maxRepeatedKeys {
                // etcd accepts a repeated key. Yams does too if the two have different tags.
                repeatedKeys += 1
                text = inserting("!repeated\(repeatedKeys) ", into: text, at: context.mark)
            } catch {
                throw failure(error, file: file)
            }
        }
    }

    private static func inserting(_ addition: String, into text: String, at mark: Mark) -> String {
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        guard let line = lines.dropFirst(mark.line - 1).first else { return text }
        var scalars = text.unicodeScalars
        scalars.insert(contentsOf: addition.unicodeScalars, at: line.unicodeScalars.prefix(mark.column - 1).endIndex)
        return String(scalars)
    }

    /// Yams' own descriptions quote the file, which may contain secrets.
    private static func failure(_ error: any Error, file: String) -> ConfigurationError {
        switch error as? YamlError {
        case .scanner(_, let problem, let mark, _), .parser(_, let problem, let mark, _),
            .composer(_, let problem, let mark, _):
            return ConfigurationError(location: TOMLLocation(file: file, mark), message: "invalid YAML: \(problem)")
        case .reader(let problem, let offset, _, let text):
            let lines = text.prefix(offset ?? 0).split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
            let location = TOMLLocation(file: file, line: lines.count, column: (lines.last?.count ?? 0) + 1)
            return ConfigurationError(location: location, message: "invalid YAML: \(problem)")
        case .duplicatedKeysInMapping(_, let context):
            return ConfigurationError(
                location: TOMLLocation(file: file, context.mark),
                message: "more than \(maxRepeatedKeys) keys are repeated")
        default:
            return ConfigurationError(location: TOMLLocation(file: file, nil), message: "invalid YAML")
        }
    }
}

extension TOMLLocation {
    init(file: String, _ mark: Mark?) {
        self.init(file: file, line: mark?.line ?? 1, column: mark?.column ?? 1)
    }
}

extension Node.Mapping {
    /// The pairs, with those of merge keys (`<<: *defaults`). Of several pairs with the same key, the last one counts.
    var mergedPairs: [(key: Node, value: Node)] {
        let sources = filter { $0.key.string == "<<" }.flatMap {
            $0.value.sequence.map { Array($0.reversed()) } ?? [$0.value]
        }
        let pairs = sources.flatMap { $0.mapping?.mergedPairs ?? [] } + filter { $0.key.string != "<<" }
        var seen: Set<String?> = []
        return pairs.reversed().filter { seen.insert($0.key.string).inserted }.reversed()
    }
}
