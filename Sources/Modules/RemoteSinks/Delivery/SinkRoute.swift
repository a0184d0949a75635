import MoonraftBase
import MoonraftPluginSinks
import MoonraftText
import MoonraftThreads
import NIOCore

/// What has become of a test record.
struct SinkTestResult: Sendable, Equatable {
    let isAccepted: Bool
    /// Without the secrets of the sink.
    let response: String
}

/// How the lines of a sink reach their receiver. It has all settings of the sink, so a reload replaces nothing else.
struct SinkRoute: Sendable {
    let options: SinkOptions
    let delivery: DeliveryOptions
    /// The address without its secret parts.
    let receiver: String
    let maxLines: Int
    let loop: any EventLoop
    let makeTransport: TransportFactory

    var id: SinkID { SinkID(plugin: options.owner, name: options.path) }
    var kind: String? { (options.target.remote as? any RemoteSinkKind).map { type(of: $0).name } }

    /// Sends one record with a transport of its own, and waits for the outcome.
    func test(member: String, timeout: Duration) -> SinkTestResult {
        let batch = testRecord(member: member)
        let silence = SinkTestResult(isAccepted: false, response: "no response within \(timeout.inSeconds) s")
        // A promise ignores its second result.
        let promise = loop.makePromise(of: SinkTestResult.self)
        loop.execute {
            let transport = makeTransport()
            transport.limitTimeout(to: TimeAmount(timeout))
            let timer = loop.scheduleTask(in: TimeAmount(timeout)) { promise.succeed(silence) }
            transport.send(batch) { outcome in
                let isAccepted = outcome == .received(1)
                let response =
                    if case .busy = outcome { "the receiver is busy" } else { outcome.problem ?? transport.receipt }
                let result = SinkTestResult(isAccepted: isAccepted, response: response)
                // The transport must not be closed from within its own call.
                loop.execute { promise.succeed(result) }
            }
            promise.futureResult.assumeIsolated().whenSuccess { _ in
                timer.cancel()
                transport.close()
            }
        }
        return (try? promise.futureResult.wait()) ?? silence
    }

    private func testRecord(member: String) -> ExportBatch {
        let now = timeSince1970()
        let id = "\(member)/test-\(now.wholeMilliseconds)"
        var attributes = LineAttributes(time: now.inSeconds)
        attributes.id = id
        attributes.type = "moonraft.test"
        let record = """
            {"type":"test","id":\(id.quotedForJSON),"time":"\(Timestamp.rfc3339(now.inSeconds) ?? "")",\
            "message":"sent by moonctl sink test"}
            """
        let line = TextBuffer()
        _ = Array(record.utf8).withUnsafeBytes { options.form.add($0, attributes, to: line, isJSON: true) }
        var batch = ExportBatch()
        batch.append(line: line.copy)
        return batch
    }
}
