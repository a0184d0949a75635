import MoonraftCryptography
import MoonraftText

/// How a sink is opened (docs/plugins/other-systems.md, `sink.open`).
package struct SinkOptions: Sendable {
    /// When written lines are synced to disk.
    package enum Sync: String, Sendable { case always, batch, interval, never }

    /// The binding that opens the sink.
    package var owner = ""
    package var target = SinkTarget.file
    /// How the writer formats its lines. A test record gets the same form.
    package var form = SinkFormat.plain
    /// The plugin's own format for the batches that go to another system.
    package var batchFormat: (any BatchFormat)?
    /// Of a file: relative, below the sink directory. Otherwise the sink's name, unique in its binding.
    package var path: String
    package var maxBytes = 64 << 20
    /// Seconds after which a file is rotated; 0: never.
    package var maxAge = 0.0
    /// Old files that are kept; 0: all.
    package var maxFiles = 10
    /// With nil for both, a new file is private, and an existing one stays as it is.
    package var mode: UInt32?
    /// A name or a number.
    package var group: String?
    package var sync = Sync.batch
    package var isChained = false
    package var chainKey: [UInt8]?
    /// PEM. Signs the chain with checkpoints.
    package var signingKey: [UInt8]?
    /// Seconds between checkpoints, if there are new lines.
    package var checkpointInterval = 60.0

    package init(path: String) { self.path = path }
}

/// Where the lines of a sink go.
package enum SinkTarget: Sendable {
    case file
    case standardOutput
    case remote(any RemoteTarget)

    package var isFile: Bool { if case .file = self { true } else { false } }
    package var remote: (any RemoteTarget)? { if case .remote(let target) = self { target } else { nil } }
}

/// Another system that receives lines. Only the module that offers its kind can send to it.
package protocol RemoteTarget: Sendable {
    var form: SinkFormat { get }
    /// Throws if the sink could not be opened. It may read files, but sends nothing.
    func check() throws(SinkError)
}

/// Why a sink could not be opened or written.
package struct SinkError: Error, Equatable, Sendable {
    package let message: String
    package init(_ message: String) { self.message = message }
}

/// Receives the lines that a plugin writes. Confined to the thread of the events VM.
package protocol PluginSink: AnyObject {
    /// Adds one line, without its newline, to the batch.
    func write(_ line: UnsafeRawBufferPointer, now: Double) throws(SinkError)
    /// Writes the batch, and syncs it if the options say so. Throws if a line that `write` has accepted since the last
    /// flush is lost.
    func flush(now: Double) throws(SinkError)
    /// Syncs what was flushed, unless the options say never.
    func makeDurable() throws(SinkError)
    /// Rotates by age, and syncs by interval.
    func tick(now: Double) throws(SinkError)
    func close()
    /// The delivery state, if another system receives the lines.
    var delivery: SinkDelivery? { get }
    /// Whether it must be opened again, because files with lines that wait have disappeared.
    var hasLostFiles: Bool { get }
}

extension PluginSink {
    package var delivery: SinkDelivery? { nil }
    package var hasLostFiles: Bool { false }
}

/// The size limit for sink lines.
package enum LineLimit {
    /// Room for the largest value of a key, written as base64 in JSON.
    package static let bytes = 4 << 20

    /// A JSON object of at most `limit` bytes that replaces a longer line. A truncated line would not be valid JSON.
    package static func substitute(for line: UnsafeRawBufferPointer, within limit: Int) -> [UInt8] {
        let out = TextBuffer()
        out.add("{\"truncated\":true,\"size\":\(line.count),\"hash\":\"")
        HashFunction.sha256.hash(line).withUnsafeBytes { out.add(hex: $0) }
        out.add("\",\"prefix\":")
        let start = String(decoding: line.prefix(limit), as: UTF8.self)
        out.add(json: start.prefix(fittingJSON: limit - out.count - "\"\"}".utf8.count) ?? start)
        out.add("}")
        return out.copy
    }

    /// Whether text takes less room as base64 than as a JSON string, in which a control character has six bytes.
    package static func prefersBase64(_ text: [UInt8]) -> Bool {
        var added = 0
        for byte in text {
            switch byte {
            case 0x09, 0x0A, 0x0D, 0x22, 0x5C: added += 1
            case 0..<0x20, 0x7F: added += 5
            default: break
            }
        }
        // Base64 adds a third, its padding, and `_b64` to the name.
        return added > text.count / 3 + 8
    }
}
