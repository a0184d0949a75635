import MoonraftWire
import SwiftProtobuf

/// How a response is printed.
package enum OutputFormat: String, Sendable {
    /// The values of `--write-out`: etcdctl's formats.
    case simple, fields, json, protobuf, table
    /// The values of `--output`, which every response has.
    case readableJSON, yaml, columns

    package static let writeOut = ["simple", "fields", "json", "protobuf", "table"]
    package static let output: [String: OutputFormat] = ["json": .readableJSON, "yaml": .yaml, "table": .columns]

    package var isReadable: Bool { Self.output.values.contains(self) }
}

/// Settings for the output.
package struct OutputStyle: Sendable {
    package var isHex = false
    /// Omits the keys in the simple format.
    package var valuesOnly = false
    /// Names a binary Kubernetes object in the simple format, instead of printing its bytes.
    package var namesObjects = false

    package init(isHex: Bool = false, valuesOnly: Bool = false, namesObjects: Bool = false) {
        self.isHex = isHex
        self.valuesOnly = valuesOnly
        self.namesObjects = namesObjects
    }
}

/// A response that can be printed. The output matches etcdctl's byte for byte.
package protocol Report {
    static var formats: Set<OutputFormat> { get }

    func simple(_ output: inout Output, _ style: OutputStyle)
    func fields(_ output: inout Output)
    func json(_ style: OutputStyle) -> JSONOutput
    func table() -> Table
    func protobuf() throws -> [UInt8]
}

extension Report {
    package static var formats: Set<OutputFormat> { [.simple, .fields, .json, .protobuf] }

    /// The rows of the table, with commas between their cells.
    package func simple(_ output: inout Output, _ style: OutputStyle) {
        for row in table().rows { output.line(row.joined(separator: ", ")) }
    }

    package func fields(_ output: inout Output) { Self.unreachable(.fields) }
    package func table() -> Table { Self.unreachable(.table) }
    package func protobuf() throws -> [UInt8] { Self.unreachable(.protobuf) }

    private static func unreachable(_ format: OutputFormat) -> Never {
        preconditionFailure("\(Self.self) was asked for \(format), which it does not have")
    }

    package static func require(_ format: OutputFormat) throws(CommandError) {
        if !formats.contains(format), !format.isReadable {
            throw CommandError(.badFeature, "\(format.rawValue) not supported as output format")
        }
    }

    package func write(
        _ format: OutputFormat, _ style: OutputStyle, _ output: inout Output
    ) throws(CommandError) {
        try Self.require(format)
        switch format {
        case .simple: simple(&output, style)
        case .fields: fields(&output)
        case .json:
            json(style).write(to: &output)
            output.line("")
        case .table: output.text(table().text)
        case .readableJSON:
            // A program that reads several responses wants each on a line of its own.
            ReadableValue(json(style)).writeJSON(to: &output, isIndented: Palette.output.isTerminal, .output)
            output.line("")
        case .yaml: output.text("---\n" + ReadableValue(json(style)).yaml(.output))
        case .columns:
            let columns = Self.formats.contains(.table) ? Columns(table()) : Columns(ReadableValue(json(style)))
            output.text(columns.text(.output))
        case .protobuf:
            do {
                output.raw(try protobuf())
            } catch {
                throw CommandError(.error, "\(error)")
            }
        }
    }
}

extension Report where Self: SwiftProtobuf.Message {
    package func protobuf() throws -> [UInt8] { try serializedBytes() }
}

extension Output {
    package mutating func fields(_ header: Etcdserverpb_ResponseHeader) {
        line("\"ClusterID\" : \(header.clusterID)")
        line("\"MemberID\" : \(header.memberID)")
        line("\"Revision\" : \(header.revision)")
        line("\"RaftTerm\" : \(header.raftTerm)")
    }
}

extension Etcdserverpb_ResponseHeader {
    /// The members of the header. Responses of the lease service contain them without a `header` key.
    package var members: JSONObject {
        var object = JSONObject()
        object.unlessZero("cluster_id", id: clusterID)
        object.unlessZero("member_id", id: memberID)
        object.unlessZero("revision", revision)
        object.unlessZero("raft_term", raftTerm)
        return object
    }

    package var json: JSONOutput { .object(members) }
}

extension JSONObject {
    /// Begins the object of a response with its header, if it has one.
    package init(header: Etcdserverpb_ResponseHeader?) {
        self.init()
        if let header { set("header", header.json) }
    }
}
