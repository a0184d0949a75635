import MoonraftCryptography
import MoonraftText

/// Attributes of a line, set by the plugin or derived from the running hook.
package struct LineAttributes {
    package static let severities = ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"]

    package var id: String?
    package var type: String?
    package var source: String?
    package var subject: String?
    /// Seconds since 1970.
    package var time: Double
    /// From 0, emergency, to 7, debug.
    package var severity: Int64?

    package init(time: Double) {
        self.time = time
    }
}

/// Formats lines for their receiver. The result has no newline inside.
package enum SinkFormat: Sendable {
    case plain
    case json
    /// CloudEvents 1.0 in JSON.
    case cloudEvent(source: String)
    case custom(any LineFormat)

    package var isPlain: Bool {
        if case .plain = self { return true }
        return false
    }

    /// Adds a line to `out`, or returns an error message.
    ///
    /// - Parameter isJSON: whether the line is known to be JSON.
    package func add(
        _ line: UnsafeRawBufferPointer, _ attributes: LineAttributes, to out: TextBuffer, isJSON: Bool = false
    ) -> String? {
        switch self {
        case .plain: out.add(line)
        case .json:
            guard isJSON || JSONValue.isValid(line) else { return "the line is not JSON" }
            out.add(line)
        case .cloudEvent(let source): Self.addEvent(line, attributes, source, to: out, isJSON)
        case .custom(let form): form.add(line, attributes, to: out)
        }
        return nil
    }

    /// A string of CloudEvents has neither control characters nor Unicode's noncharacters.
    private static func isAllowedInAttribute(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.value {
        case 0..<0x20, 0x7F...0x9F, 0xFDD0...0xFDEF: false
        default: scalar.value & 0xFFFE != 0xFFFE
        }
    }

    private static func addEvent(
        _ line: UnsafeRawBufferPointer, _ attributes: LineAttributes, _ source: String, to out: TextBuffer,
        _ isJSON: Bool
    ) {
        out.add("{\"specversion\":\"1.0\",\"id\":")
        if let id = attributes.id {
            out.add(json: id)
        } else {
            // A line that is sent again has the same id, so its receiver can drop it.
            out.add(byte: UInt8(ascii: "\""))
            HashFunction.sha256.hash(line).withUnsafeBytes { out.add(hex: UnsafeRawBufferPointer(rebasing: $0[..<16])) }
            out.add(byte: UInt8(ascii: "\""))
        }
        out.add(",\"source\":")
        out.add(json: attributes.source ?? source)
        out.add(",\"type\":")
        out.add(json: attributes.type ?? "moonraft.line")
        if let subject = attributes.subject, !subject.isEmpty, subject.unicodeScalars.allSatisfy(isAllowedInAttribute) {
            out.add(",\"subject\":")
            out.add(json: subject)
        }
        out.add(",\"time\":\"")
        Timestamp.append(microseconds: Int64(attributes.time * 1e6), to: out)
        if isJSON || JSONValue.isValid(line) {
            out.add("\",\"datacontenttype\":\"application/json\",\"data\":")
            out.add(line)
        } else {
            out.add("\",\"datacontenttype\":\"text/plain\",\"data\":")
            out.add(json: String(decoding: line, as: UTF8.self))
        }
        out.add(byte: UInt8(ascii: "}"))
    }
}

/// The form of lines that a kind of sink brings with it.
package protocol LineFormat: AnyObject, Sendable {
    /// The longest line that fits into a message.
    var room: Int { get }
    func add(_ line: UnsafeRawBufferPointer, _ attributes: LineAttributes, to out: TextBuffer)
}

/// Turns records into a request, and reads the response. Retries, TLS, gzip and signatures are not its concern.
///
/// It is called on the thread that sends for its sink, never on an event loop or the plugin thread, so it may block
/// within its budget. That thread can change, and calls can overlap when a request was abandoned: a format with state
/// needs a lock. If it throws, the records wait and are tried again.
package protocol BatchFormat: AnyObject, Sendable {
    /// After an error the batch is divided, as if the receiver had rejected it. That isolates a record which the format
    /// cannot encode, and finds a size that fits its budget.
    func encode(_ batch: ExportBatch) throws(SinkError) -> EncodedBatch

    /// Without a judge the status decides, so the body of a response may be late, incomplete or too long. Valid after
    /// ``encode(_:)``.
    var hasJudge: Bool { get }

    /// Called for each complete response that is not a redirect.
    ///
    /// - Returns: one verdict for each record, or nil to let the status decide.
    func judge(_ response: ReceiverResponse, to batch: ExportBatch) throws(SinkError) -> [RecordVerdict]?
}

/// What a format makes of a batch.
package struct EncodedBatch: Sendable, Equatable {
    package var body: [UInt8]
    /// The sink's own headers replace those of the same name. The default content type is `application/json`.
    package var headers: [HTTPHeader]

    package init(body: [UInt8], headers: [HTTPHeader] = []) {
        self.body = body
        self.headers = headers
    }
}

package struct ReceiverResponse: Sendable, Equatable {
    package var status: Int
    package var body: [UInt8]

    package init(status: Int, body: [UInt8] = []) {
        self.status = status
        self.body = body
    }
}

package struct HTTPHeader: Sendable, Hashable {
    package let name: String
    package let value: String

    package init(name: String, value: String) {
        self.name = name
        self.value = value
    }
}

/// A batch of lines for a receiver. Each ends with a newline.
package struct ExportBatch: Sendable, Equatable {
    package var bytes: [UInt8]
    package var count: Int
    /// Identifies batches from before the backlog was last cleared.
    package var epoch: Int

    package init(bytes: [UInt8] = [], count: Int = 0, epoch: Int = 0) {
        self.bytes = bytes
        self.count = count
        self.epoch = epoch
    }

    /// Adds a line that has no newline yet.
    package mutating func append(line: [UInt8]) {
        bytes += line
        bytes.append(0x0A)
        count += 1
    }

    /// Calls `body` with each line, without its newline.
    package func forEach(_ body: (UnsafeRawBufferPointer) -> Void) {
        bytes.withUnsafeBytes { bytes in
            var start = 0
            while let line = bytes.line(from: start) {
                body(line)
                start += line.count + 1
            }
        }
    }
}

/// What a receiver did with one record. The text is its explanation.
package enum RecordVerdict: Sendable, Equatable {
    case accepted
    case retry(String)
    /// The record becomes a dead letter, provided that the receiver accepts others.
    case rejected(String)
    /// The record becomes a dead letter at once. The receiver is up, and another attempt would be useless or a duplicate.
    case abandoned(String)
}
