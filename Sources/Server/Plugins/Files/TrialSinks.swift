import CSupport
import Synchronization

#if canImport(Glibc)
    import Glibc
#endif

/// Sinks that write nothing. They only find out whether the files of a set could be opened together, while another set
/// may still write to them.
final class TrialSinks: Sendable {
    private let directory: String
    private let paths = Mutex(Set<String>())

    init(directory: String) { self.directory = directory }

    func open(_ options: SinkOptions) throws(SinkError) -> any PluginSink {
        let isFirst = paths.withLock { $0.insert(options.path).inserted }
        guard isFirst else { throw SinkError("another plugin has it open") }
        try FileSink.makeDirectories(directory, below: options.path)
        let path = "\(directory)/\(options.path)"
        let isNew = access(path, F_OK) != 0
        let descriptor = moonraft_open(path, O_RDWR | O_CREAT | O_APPEND | O_NOFOLLOW, options.mode)
        guard descriptor >= 0 else { throw SinkError("\(path): \(FileReading.reason(errno))") }
        close(descriptor)
        if isNew { unlink(path) }
        return try MemorySink(options: options, target: MemorySink.Lines())
    }
}
