import Glibc
import Synchronization

/// Sinks that write nothing. They only check whether the sinks of a set could be opened together, while another set may
/// still write to them.
package final class ProbeSinks: Sendable {
    private let directory: String?
    private let paths = Mutex([String]())

    /// - Parameter directory: nil if it is on another machine.
    package init(directory: String?) { self.directory = directory }

    package func open(_ options: SinkOptions) throws(SinkError) -> any PluginSink {
        // The name of a sink to another system belongs to its binding, so it cannot clash with that of another binding.
        if options.target == .file {
            try claim(options.path)
            if let directory { try Self.probe(options, in: directory) }
        }
        return try MemorySink(options: options, target: MemorySink.Lines())
    }

    private func claim(_ path: String) throws(SinkError) {
        let clash = paths.withLock { paths in
            defer { paths.append(path) }
            return paths.first { $0 == path || $0.hasPrefix(path + "/") || path.hasPrefix($0 + "/") }
        }
        guard let clash else { return }
        throw SinkError(clash == path ? "another plugin has it open" : "it clashes with the sink \(clash)")
    }

    private static func probe(_ options: SinkOptions, in directory: String) throws(SinkError) {
        try FileSink.makeDirectories(directory, below: options.path)
        let path = "\(directory)/\(options.path)"
        let isNew = access(path, F_OK) != 0
        close(try FileSink.openRegularFile(path, for: options))
        if isNew { unlink(path) }
        if options.isChained { _ = try FileSink.endOfChain(at: path) }
    }
}
