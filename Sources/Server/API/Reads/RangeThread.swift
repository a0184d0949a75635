// A thread that reads the ranges that are too long for an event loop, one after another.

import MoonraftMVCC
import MoonraftNode
import MoonraftRPC

/// Reads long ranges on its own thread, so that they do not block other clients.
package final class RangeThread: Sendable {
    private enum Job: @unchecked Sendable {
        // Unchecked: a loop hands the values of the closure over, and does not use them until it has the result.
        case read((LMDBRecordReader) -> Void)
        case stop
    }

    private let jobs: Mailbox<Job>
    private let node: Node
    private let fatal: FatalHandler

    package init(node: Node, fatal: @escaping FatalHandler) {
        self.node = node
        self.fatal = fatal
        // The event loops limit the number of jobs. Each has only a few new reads here and queues the others (LongReads,
        // ConcurrencyReads). A response in progress has at most one job.
        jobs = Mailbox(capacity: Int(Int32.max))
    }

    /// Starts the thread; `stop` ends it.
    package func start() -> OwnedThread {
        OwnedThread(name: "range") { [self] in run() }
    }

    package func stop() { jobs.post(.stop) }

    /// Runs `work` on this thread. Must be called on the loop of `context`, which also runs `then`.
    func read<Value>(
        _ context: LoopContext, _ work: @escaping (MVCCStore, LMDBRecordReader) throws -> Value,
        then: @escaping (Result<Value, RPCStatus>) -> Void
    ) {
        let (store, loop, counters) = (node.store, context.loop, context.sharedCounters)
        let job = Job.read { reader in
            counters.longReads.add(1, ordering: .relaxed)
            let outcome = Result { try work(store, reader) }.mapError { RPCStatus($0) }
            counters.longReads.subtract(1, ordering: .relaxed)
            let back = LoopContinuation { (_: Void) in then(outcome) }
            loop.eventLoop.execute { loop.batch { back.body(()) } }
        }
        jobs.post(job)
    }

    private func run() {
        let reader: LMDBRecordReader
        do { reader = try node.makeReader() } catch { fatal("\(error)") }
        var batch: [Job] = []
        while true {
            batch.removeAll(keepingCapacity: true)
            jobs.take(into: &batch, deadline: .max)
            for job in batch {
                guard case .read(let work) = job else { return }
                work(reader)
            }
        }
    }
}
