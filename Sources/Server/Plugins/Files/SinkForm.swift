import Cryptography
import Text

#if canImport(Glibc)
    import Glibc
#endif

/// What a plugin, or the hook that runs, says about a line.
struct LineAttributes {
    var id: String?
    var type: String?
    var source: String?
    var subject: String?
    /// Seconds since 1970.
    var time: Double
    /// From 0, emergency, to 7, debug.
    var severity: Int64?
}

/// Turns lines into what their receiver expects. The result has no newline inside.
enum SinkForm {
    case plain
    case json
    /// CloudEvents 1.0 in JSON.
    case cloudEvent(source: String)
    case syslog(SyslogForm)

    var isPlain: Bool {
        if case .plain = self { return true }
        return false
    }

    /// Adds a line to `out`, or returns what is wrong with it.
    ///
    /// - Parameter isJSON: whether the line certainly is.
    func add(
        _ line: UnsafeRawBufferPointer, _ attributes: LineAttributes, to out: TextBuffer, isJSON: Bool = false
    ) -> String? {
        switch self {
        case .plain: out.add(line)
        case .json:
            guard isJSON || JSONText.isValue(line) else { return "the line is not JSON" }
            out.add(line)
        case .cloudEvent(let source): Self.addEvent(line, attributes, source, to: out, isJSON)
        case .syslog(let form): form.add(line, attributes, to: out)
        }
        return nil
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
        if let subject = attributes.subject, !subject.isEmpty {
            out.add(",\"subject\":")
            out.add(json: subject)
        }
        out.add(",\"time\":\"")
        Timestamp.append(microseconds: Int64(attributes.time * 1e6), to: out)
        if isJSON || JSONText.isValue(line) {
            out.add("\",\"datacontenttype\":\"application/json\",\"data\":")
            out.add(line)
        } else {
            out.add("\",\"datacontenttype\":\"text/plain\",\"data\":")
            out.add(json: String(decoding: line, as: UTF8.self))
        }
        out.add(byte: UInt8(ascii: "}"))
    }
}

/// Writes messages as RFC 5424 wants them.
struct SyslogForm {
    static let facilities = [
        "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp", "ntp",
        "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
    ]
    static let severities = ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"]

    let facility: Int64
    let severity: Int64
    /// Host, program, process and message id, as they stand in the header.
    private let origin: String

    init(facility: Int64, severity: Int64, program: String, messageID: String) {
        self.facility = facility
        self.severity = severity
        var name = [CChar](repeating: 0, count: 256)
        let host = gethostname(&name, name.count - 1) == 0 ? String(nullTerminated: name) : ""
        origin = " \(Self.word(host, 255)) \(Self.word(program, 48)) \(getpid()) \(Self.word(messageID, 32)) - "
    }

    func add(_ line: UnsafeRawBufferPointer, _ attributes: LineAttributes, to out: TextBuffer) {
        out.add(byte: UInt8(ascii: "<"))
        out.add(decimal: facility * 8 + (attributes.severity ?? severity))
        out.add(">1 ")
        Timestamp.append(microseconds: Int64(attributes.time * 1e6), to: out)
        out.add(origin)
        out.add(line)
    }

    /// A part of the header: visible ASCII, `-` for none.
    private static func word(_ text: String, _ maximum: Int) -> String {
        let bytes = text.utf8.map { $0 > 0x20 && $0 < 0x7F ? $0 : UInt8(ascii: "_") }
        return bytes.isEmpty ? "-" : String(decoding: bytes.prefix(maximum), as: UTF8.self)
    }
}

extension String {
    fileprivate init(nullTerminated bytes: [CChar]) {
        self.init(decoding: bytes.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}
