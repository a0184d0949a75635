/// A batch of lines for a receiver. Each ends with a newline.
package struct ExportBatch: Sendable, Equatable {
    package var bytes: [UInt8]
    package var count: Int
    /// Identifies batches from before the backlog was last cleared.
    var epoch: Int

    package init(bytes: [UInt8] = [], count: Int = 0, epoch: Int = 0) {
        self.bytes = bytes
        self.count = count
        self.epoch = epoch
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

/// The outcome of sending a batch.
enum ExportOutcome: Sendable, Equatable {
    /// The receiver has the first lines.
    case received(Int)
    /// The receiver is reachable, but rejects these lines.
    case rejected(String)
    /// The batch was probably not received. The receiver may say how many seconds to wait.
    case failed(String, after: Double?)
    /// The receiver cannot keep up. Retry after this many seconds.
    case busy(Double)
}

/// Sends batches to a receiver. Confined to the event loop of its exporter.
protocol ExportTransport: AnyObject {
    /// Sends one batch and calls `done` once, at the latest after the timeout. Only one batch is in flight at a time.
    func send(_ batch: ExportBatch, _ done: @escaping (ExportOutcome) -> Void)
    /// Closes the connection until the next batch. A batch in flight gets no outcome.
    func close()
}
