// A thread that reads the ranges that are too long for an event loop, one after another.

import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC

/// Reads long ranges on its own thread, so that they do not block other clients.
package final class RangeThread: Sendable {
    private enum Job: Sendable {
        case read(@Sendable (LMDBRecordReader) -> Void)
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
        // The loop does not use the values of `work` until it has the result.
        let work = Handover(work)
        let back = LoopContinuation(on: context.loop, then)
        let job = Job.read { [store = node.store, loop = context.loop, counters = context.sharedCounters] reader in
            counters.longReads.add(1, ordering: .relaxed)
            let outcome = Handover(Result { try work.value(store, reader) }.mapError { RPCStatus($0) })
            counters.longReads.subtract(1, ordering: .relaxed)
            loop.eventLoop.execute { loop.batch { back.body(outcome.value) } }
        }
        jobs.post(job)
    }

    private func run() {
        let reader: LMDBRecordReader
        do { reader = try node.makeReader() } catch { fatal("\(error)") }
        var batch: [Job] = []
        while true {
            batch.removeAll(keepingCapacity: true)
            jobs.take(into: &batch, deadline: .distantFuture)
            for job in batch {
                guard case .read(let work) = job else { return }
                work(reader)
            }
        }
    }
}
