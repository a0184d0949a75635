// A thread that reads the ranges that are too long for an event loop, one after another.

import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC

/// Reads long ranges on its own thread, so that they do not block other clients.
package final class RangeThread: Sendable {
    private enum Job: Sendable {
        case range(Work)
        case stop
    }

    /// One range, and the callback for its result.
    private final class Work: @unchecked Sendable {
        // Unchecked: written by the loop before it is queued, then by the thread, then read by
        // the loop; the queues order these.
        let message: [UInt8]
        let context: LoopContext
        /// Called with the result, on the event loop.
        let done: (Work) -> Void
        var response: [UInt8] = []
        var revision: Int64 = 0
        var keys: Int64 = 0
        var status = RPCStatus.ok

        init(_ message: [UInt8], _ context: LoopContext, _ done: @escaping (Work) -> Void) {
            self.message = message
            self.context = context
            self.done = done
        }
    }

    private let jobs: Mailbox<Job>
    private let node: Node
    private let header: ResponseHeader
    private let fatal: FatalHandler

    package init(node: Node, fatal: @escaping FatalHandler) {
        self.node = node
        self.fatal = fatal
        // The event loops limit the number of jobs. Each has only a few reads here and queues the others (LongReads,
        // ConcurrencyReads).
        jobs = Mailbox(capacity: Int(Int32.max))
        header = ResponseHeader(clusterID: node.clusterID, memberID: node.memberID)
    }

    /// Starts the thread; `stop` ends it.
    package func start() -> OwnedThread {
        OwnedThread(name: "range") { [self] in run() }
    }

    package func stop() { jobs.post(.stop) }

    /// Reads a range. Must be called on the loop of `context`, which also runs `then`.
    func read(
        _ message: [UInt8], _ context: LoopContext,
        _ then: @escaping (Result<(response: [UInt8], revision: Int64, keys: Int64), RPCStatus>) -> Void
    ) {
        let work = Work(message, context) { work in
            then(
                work.status.code == .ok
                    ? .success((work.response, work.revision, work.keys)) : .failure(work.status))
        }
        jobs.post(.range(work))
    }

    private func run() {
        let reader: LMDBRecordReader
        do { reader = try node.makeReader() } catch { fatal("\(error)") }
        var batch: [Job] = []
        while true {
            batch.removeAll(keepingCapacity: true)
            jobs.take(into: &batch, deadline: monotonicNanoseconds() &+ 1_000_000_000)
            for job in batch {
                guard case .range(let work) = job else { return }
                let sharedCounters = work.context.sharedCounters
                sharedCounters.longReads.add(1, ordering: .relaxed)
                read(work, reader)
                sharedCounters.longReads.subtract(1, ordering: .relaxed)
                let loop = work.context.loop
                loop.eventLoop.execute { [work] in
                    loop.batch { work.done(work) }
                }
            }
        }
    }

    private func read(_ work: Work, _ reader: LMDBRecordReader) {
        work.message.withUnsafeBytes { bytes in
            do {
                let request = try RangeRequestView(bytes)
                var body = ByteWriter(capacity: 1 << 20)
                let result = try node.store.range(
                    RangeQuery(request), reader: reader, into: &body)
                body.bool(3, result.more)
                body.int64(4, result.count)
                var response = ByteWriter(capacity: body.count + ResponseHeader.maximumSize)
                header.append(
                    to: &response, revision: result.revision,
                    term: node.status.term.load(ordering: .relaxed))
                response.raw(body.bytes)
                work.revision = result.revision
                work.keys = result.count
                let bound = work.context.options.maxResponseBytes
                if response.count > bound {
                    work.status = .tooLarge(response.count, bound)
                } else {
                    work.response = response.bytes
                }
            } catch let error as MVCCError {
                work.status = RPCStatus(error)
            } catch {
                work.status = RPCStatus(.internal, "\(error)")
            }
        }
    }
}
