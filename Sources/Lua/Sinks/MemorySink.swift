import Glibc
import MoonraftDisk
import MoonraftText
import Synchronization

/// A sink in memory, for tests of plugins.
package final class MemorySink: PluginSink {
    /// The written lines. A test can read them while the sink is in use.
    package final class Lines: Sendable {
        private let state = Mutex((lines: [String](), failure: String?.none))

        package init() {}
        package var lines: [String] { state.withLock { $0.lines } }
        /// Makes writes fail with this message.
        package var failure: String? {
            get { state.withLock { $0.failure } }
            set { state.withLock { $0.failure = newValue } }
        }
        package func append(_ lines: [String]) { state.withLock { $0.lines.append(contentsOf: lines) } }
    }

    private let options: SinkOptions
    private let target: Lines
    private var chain: HashChain
    private var written: HashChain
    private var batch: [String] = []

    package init(options: SinkOptions, target: Lines) throws(SinkError) {
        if let failure = target.failure { throw SinkError(failure) }
        self.options = options
        self.target = target
        chain = HashChain(key: options.chainKey)
        if let last = target.lines.last, let link = HashChain.link(Array(last.utf8)[...]) {
            chain.resume(after: link.head)
        }
        written = chain
    }

    package func write(_ line: UnsafeRawBufferPointer, now: Double) throws(SinkError) {
        if let failure = target.failure { throw SinkError(failure) }
        // The records of other sinks come with their chain (``SinkSequence``).
        if options.isChained && options.target.isFile {
            let linked = TextBuffer()
            guard chain.append(line, to: linked) else { throw SinkError("a chained sink takes JSON objects") }
            batch.append(String(decoding: linked.bytes(), as: UTF8.self))
        } else {
            batch.append(String(decoding: line, as: UTF8.self))
        }
    }

    package func flush(now: Double) throws(SinkError) {
        defer { batch.removeAll() }
        if let failure = target.failure {
            chain = written
            throw SinkError(failure)
        }
        target.append(batch)
        written = chain
    }

    package func makeDurable() throws(SinkError) {}
    package func tick(now: Double) throws(SinkError) {}
    package func close() {}
}

/// Sinks that write nothing. They only check whether the sinks of a set could be opened together, while another set may
/// still write to them.
package final class ProbeSinks: Sendable {
    private let directory: String?
    private let paths = Mutex([String]())

    /// - Parameter directory: nil if it is on another machine.
    package init(directory: String?) { self.directory = directory }

    package func open(_ options: SinkOptions) throws(SinkError) -> any PluginSink {
        // The files of a receiver, such as its CA, are on the members too.
        if directory != nil { try options.target.remote?.check() }
        // The name of a sink to another system belongs to its binding, so it cannot clash with that of another binding.
        if options.target.isFile {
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
        if let key = options.signingKey, CheckpointSigner(pem: key) == nil {
            throw SinkError("the key for checkpoints is not usable")
        }
        // The set may never run, so nobody gets access yet.
        try FileAccess(SinkOptions(path: options.path)).makeDirectories(directory, below: options.path)
        let path = "\(directory)/\(options.path)"
        var info = stat()
        let exists = lstat(path, &info) == 0
        if exists { close(try FileAccess.openRegularFile(path)) }
        if !exists || options.group != nil {
            // Not under the sink's own name: after a rotation, the running sink may create that file at any moment.
            let trial = parentDirectory(of: path) + "/.probe"
            let descriptor = try FileAccess.openRegularFile(trial)
            defer { close(descriptor) }
            unlink(trial)
            try FileAccess(options).apply(to: descriptor, at: path)
        }
        if options.isChained { _ = try FileSink.endOfChain(at: path) }
    }
}
