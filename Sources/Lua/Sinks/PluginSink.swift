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
