// The schema must say the same as the files of proto/, from which the messages of gRPC are generated.

import Foundation
import Testing

@testable import ProtoJSON

@Suite struct SchemaTests {
    /// The lines that `MessageSchema.text` should have, from the files.
    private static func expected() throws -> Set<String> {
        let folder = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../proto")
        var lines: Set<String> = []
        for file in ["kv", "auth", "rpc", "v3lock", "v3election", "console"] {
            let text = try String(contentsOf: folder.appending(path: "\(file).proto"), encoding: .utf8)
            /// The messages around the present line, and whether it stands in a oneof.
            var open: [(name: String, fields: [String])] = []
            for raw in text.split(separator: "\n") {
                let line = raw.prefix(while: { $0 != "/" }).trimmingCharacters(in: .whitespaces)
                let words = line.split { " =;{".contains($0) }.map(String.init)
                guard let first = words.first, !["service", "rpc"].contains(first) else {
                    if line == "}", let done = open.popLast(), !done.name.isEmpty {
                        lines.insert(([done.name] + done.fields).joined(separator: " "))
                    }
                    continue
                }
                switch first {
                case "}":
                    guard let done = open.popLast() else { continue }
                    if done.name == "oneof" {
                        open[open.count - 1].fields += done.fields.map { $0.replacing("=", with: "?=") }
                    } else {
                        lines.insert(([done.name] + done.fields).joined(separator: " "))
                    }
                case "message": open.append((words[1], []))
                case "enum": open.append(("enum " + words[1], []))
                case "oneof": open.append(("oneof", []))
                case "syntax", "package", "import", "option": continue
                default:
                    guard !open.isEmpty else { continue }
                    if open[open.count - 1].name.hasPrefix("enum") {
                        open[open.count - 1].fields.append(first)
                    } else {
                        let isRepeated = first == "repeated"
                        let field = isRepeated ? Array(words.dropFirst()) : words
                        let type = field[0].split(separator: ".").last.map(String.init) ?? ""
                        open[open.count - 1].fields.append("\(field[1]):\(type)\(isRepeated ? "*" : "")=\(field[2])")
                    }
                }
                if line.hasSuffix("{}"), let done = open.popLast() { lines.insert(done.name) }
            }
        }
        return lines
    }

    @Test func theSchemaHasTheMessagesOfTheProtoFiles() throws {
        let written = MessageSchema.text.replacing(/\n +/, with: " ").split(separator: "\n").map(String.init)
        let expected = try Self.expected()
        #expect(expected.count > 100)
        #expect(Set(written).subtracting(expected) == [])
        #expect(expected.subtracting(written) == [])
    }

    @Test func namesInCamelCase() {
        #expect(MessageSchema.camelCase("range_end") == "rangeEnd")
        #expect(MessageSchema.camelCase("remaining_TTL") == "remainingTTL")
        #expect(MessageSchema.camelCase("peerURLs") == "peerURLs")
    }
}
