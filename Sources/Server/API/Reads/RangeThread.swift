// A thread that reads the ranges that are too long for an event loop, one after another.

import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftThreads
import NIOConcurrencyHelpers
import NIOCore

/// Reads long ranges on its own thread, so that they do not block other clients. The flows of all event loops share its time by
/// fair queueing.
///
/// Unchecked: guarded by `lock`, which only `jobs` needs.
package final class RangeThread: @unchecked Sendable {
    private enum Signal { case jobAdded, stop }

    /// While writes are late, the thread pauses for at most twice as long as it works.
    private static let shareOfPauses = 0.5

    private let lock = NIOLock()
    /// The event loops limit their number. They pass on only a few reads of each flow (LongReads, ConcurrencyReads).
    private let jobs = WeightedQueue<@Sendable (LMDBRecordReader) -> Void>()
    private let signals = Mailbox<Signal>(capacity: Int(Int32.max))
    private let node: Node
    private let fatal: FatalHandler

    package init(node: Node, fatal: @escaping FatalHandler) {
        self.node = node
        self.fatal = fatal
    }

    /// Starts the thread; `stop` ends it.
    package func start() -> OwnedThread {
        OwnedThread(name: "range") { [self] in run() }
    }

    package func stop() { signals.post(.stop) }

    /// Runs `work` on this thread when the flow has its turn. Must be called on the loop of `context`, which also runs `then`.
    func read<Value>(
        _ context: LoopContext, for flow: Flow, _ work: @escaping (MVCCStore, LMDBRecordReader) throws -> Value,
        then: @escaping (Result<Value, RPCStatus>) -> Void
    ) {
        // The loop does not use the values of `work` until it has the result.
        let work = Handover(work)
        let back = LoopContinuation(on: context.loop, then)
        let job: @Sendable (LMDBRecordReader) -> Void = {
            [store = node.store, loop = context.loop, counters = context.sharedCounters] reader in
            counters.longReads.add(1, ordering: .relaxed)
            let outcome = Handover(Result { try work.value(store, reader) }.mapError { RPCStatus($0) })
            counters.longReads.subtract(1, ordering: .relaxed)
            loop.eventLoop.execute { loop.batch { back.body(outcome.value) } }
        }
        lock.withLock { jobs.add(job, to: flow) }
        signals.post(.jobAdded)
    }

    private func run() {
        let reader: LMDBRecordReader
        do { reader = try node.makeReader() } catch { fatal("\(error)") }
        var batch: [Signal] = []
        while true {
            batch.removeAll(keepingCapacity: true)
            signals.take(into: &batch, deadline: .distantFuture)
            for signal in batch {
                guard signal == .jobAdded, let (flow, job) = lock.withLock({ jobs.next() }) else { return }
                let start = NIODeadline.now()
                job(reader)
                let took = NIODeadline.now() - start
                lock.withLock { jobs.charge(flow, Int(took.nanoseconds)) }
                node.status.background.giveWay(after: Instant(start), share: Self.shareOfPauses)
            }
        }
    }
}
