import FoundationEssentials

/// The file of lines that their receiver rejected. It is opened with the first one. Confined to one thread.
final class DeadLetters {
    /// Below the sink directory.
    let path: String
    private let directory: String
    private var file: FileSink?

    init(directory: String, path: String) {
        self.directory = directory
        self.path = path
    }

    /// - Parameter reason: the receiver's explanation, which holds for each line of the batch.
    func write(_ batch: ExportBatch, reason: String) throws(SinkError) {
        let now = Date().timeIntervalSince1970
        let file: FileSink
        if let open = self.file {
            file = open
        } else {
            file = try FileSink(directory: directory, options: SinkOptions(path: path))
            self.file = file
        }
        var failure: SinkError?
        batch.forEach { line in
            do throws(SinkError) { try file.write(line, now: now) } catch { failure = error }
        }
        try file.flush(now: now)
        if let failure { throw failure }
    }

    func close() {
        file?.close()
        file = nil
    }
}
