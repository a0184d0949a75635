import Glibc
import Logging
import MoonraftMetrics
import MoonraftText
import Synchronization

/// The destination of log records: one or more file descriptors. Each record is written with one system call.
///
/// A record longer than ``maxRecordBytes`` is truncated and marked. Nothing is queued: a record that cannot be
/// written (a full disk, a pipe that is closed or stays full) is dropped and counted, so logging never grows memory.
/// Thread-safe; lines never interleave.
package final class LogOutput: Sendable {
    package struct OpenError: Error, Equatable, CustomStringConvertible {
        package let description: String
    }

    /// The longest line that is written, in bytes, including its newline.
    package static let maxRecordBytes = 16 << 10
    /// How long a record waits for room in a pipe. Audit records on standard output can fill the pipe of the log.
    private static let maxWaitMilliseconds: Int32 = 250

    /// Set once. Invariant: never empty.
    private let descriptors: [Int32]
    private let terminals: [Int32]
    /// Descriptors that this object opened and must close.
    private let owned: [Int32]
    /// The outputs that have dropped their last record. No record waits for them. The lock also orders the writes.
    private let failing = Mutex(Set<Int32>())
    private let dropped = Atomic<Int>(0)

    /// Opens the outputs named in the configuration: "default" and "stderr", "stdout", or paths to append to.
    ///
    /// - Throws: an error that names the file and the system error.
    package init(outputs: [String]) throws(OpenError) {
        var descriptors: [Int32] = []
        var owned: [Int32] = []
        for output in outputs {
            switch output {
            // systemd forwards standard error to the journal.
            case "default", "stderr", "systemd/journal": descriptors.append(STDERR_FILENO)
            case "stdout": descriptors.append(STDOUT_FILENO)
            default:
                let file = open(output, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
                guard file >= 0 else {
                    let reason = String(cString: strerror(errno))
                    for descriptor in owned { close(descriptor) }
                    throw OpenError(description: "log.outputs: cannot open \(output): \(reason)")
                }
                descriptors.append(file)
                owned.append(file)
            }
        }
        self.descriptors = descriptors
        self.owned = owned
        terminals = descriptors.filter { isatty($0) == 1 }
    }

    deinit {
        for descriptor in owned { close(descriptor) }
    }

    /// Records that could not be written since the start, counted once for each output.
    package var droppedRecords: Int { dropped.load(ordering: .relaxed) }

    func write(_ line: [UInt8]) {
        failing.withLock { failing in
            for descriptor in descriptors {
                let wait = failing.remove(descriptor) == nil ? Self.maxWaitMilliseconds : 0
                var request = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                let line = terminals.contains(descriptor) ? escapedForTerminal(line) : line
                if poll(&request, 1, wait) != 0, Self.write(line, to: descriptor) { continue }
                failing.insert(descriptor)
                dropped.wrappingAdd(1, ordering: .relaxed)
            }
        }
    }

    private static func write(_ line: [UInt8], to descriptor: Int32) -> Bool {
        var offset = 0
        while offset < line.count {
            let written = line.withUnsafeBytes { bytes in
                Glibc.write(descriptor, bytes.baseAddress?.advanced(by: offset), bytes.count - offset)
            }
            if written < 0 && errno == EINTR { continue }
            guard written > 0 else { return false }
            offset += written
        }
        return true
    }
}

/// Turns the records of swift-log into lines of JSON or of `key=value` pairs on a ``LogOutput``.
///
/// Every line has `level`, `ts` (UTC, microseconds) and `msg`, then the fields in byte order of their names.
package struct StructuredLogHandler: LogHandler {
    package var logLevel: Logger.Level
    package var metadata: Logger.Metadata = [:]
    package var metadataProvider: Logger.MetadataProvider?

    private let label: String
    private let format: LogFormat
    private let output: LogOutput
    private let now: @Sendable () -> timespec

    /// - Parameter now: the wall clock; replaced by tests.
    package init(
        label: String, level: LogLevel, format: LogFormat, output: LogOutput,
        now: @escaping @Sendable () -> timespec = StructuredLogHandler.wallClock
    ) {
        self.label = label
        self.logLevel = level.loggerLevel
        self.format = format
        self.output = output
        self.now = now
    }

    package subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    package func log(event: LogEvent) {
        var fields = metadata
        if let provided = metadataProvider?.get() { fields.merge(provided) { $1 } }
        if let given = event.metadata { fields.merge(given) { $1 } }
        if let error = event.error { fields["error"] = .string("\(error)") }
        var line = LogLine(isJSON: format == .json)
        line.field("level", event.level.etcdName)
        line.field("ts", Self.text(now()))
        line.field("logger", label)
        line.field("msg", event.message.description)
        for (name, value) in fields.sorted(by: { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }) {
            line.field(name, value)
        }
        output.write(line.finish(limit: LogOutput.maxRecordBytes))
    }

    /// The system's wall clock.
    @Sendable package static func wallClock() -> timespec {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return time
    }

    private static func text(_ time: timespec) -> String {
        Timestamp.rfc3339(microseconds: Int64(time.tv_sec * 1_000_000 + time.tv_nsec / 1000)) ?? ""
    }
}

extension Logger.Level {
    /// The name that etcd's logs give the level.
    fileprivate var etcdName: String {
        switch self {
        case .trace, .debug: "debug"
        case .info, .notice: "info"
        case .warning: "warn"
        case .error: "error"
        case .critical: "fatal"
        }
    }
}

extension LogOutput {
    package func writeMetrics(to out: inout Exposition) {
        out.write(.logLinesDropped, droppedRecords)
    }
}

extension Metric {
    package static let logLinesDropped = counter(
        "moonraft_log_lines_dropped_total",
        "Log lines dropped because an output failed, such as a full disk or a closed pipe.")
}
