// Hashes the store's history when the leader asks. Nothing else should wait for these long reads.

import MoonraftBase
import MoonraftMVCC
import MoonraftReplica
import MoonraftStorage
import MoonraftThreads
import Synchronization

/// One thread that computes one hash after the other.
final class HashThread: Sendable {
    private let jobs: Mailbox<Job>
    private let backend: Backend
    private let store: MVCCStore
    private let fatal: FatalHandler
    private let mailbox: Mailbox<ReplicaInput>
    private let scrubber: Scrubber
    private let pacer: BackgroundPacer
    private let isHashingHistory = Atomic(false)
    private let thread = Mutex<OwnedThread?>(nil)

    private enum Job: Sendable {
        case hash(HistoryHashJob)
        case stop
    }

    init(
        backend: Backend, store: MVCCStore, fatal: @escaping FatalHandler,
        mailbox: Mailbox<ReplicaInput>, scrubber: Scrubber, pacer: BackgroundPacer
    ) {
        self.backend = backend
        self.store = store
        self.fatal = fatal
        self.mailbox = mailbox
        self.scrubber = scrubber
        self.pacer = pacer
        jobs = Mailbox(capacity: 2)
    }

    func start() {
        thread.withLock {
            // Normal priority: it holds the store's read lock, and writers wait for that lock.
            $0 = OwnedThread(name: "hash") { [self] in run() }
        }
    }

    func stop() {
        jobs.post(.stop)
        thread.withLock { $0 }?.join()
    }

    /// At most one job waits or runs. The leader repeats its request for one that is skipped.
    func hash(_ job: HistoryHashJob) {
        if isHashingHistory.exchange(true, ordering: .relaxed) { return }
        jobs.post(.hash(job))
    }

    private func run() {
        var batch: [Job] = []
        while true {
            batch.removeAll(keepingCapacity: true)
            jobs.take(into: &batch, deadline: Instant.now + .seconds(1))
            for job in batch {
                switch job {
                case .hash(let job): hashNow(job)
                case .stop: return
                }
            }
        }
    }

    private func hashNow(_ job: HistoryHashJob) {
        defer { isHashingHistory.store(false, ordering: .relaxed) }
        // After another compaction the hash would cover other records than on the other members.
        guard let reader = try? LMDBRecordReader(backend, fatal: fatal),
            let found = try? store.hash(revision: job.revision, reader: reader, pause: pacer.steps().giveWay),
            found.compactRevision == job.compactRevision, store.compactRevision == job.compactRevision
        else { return }
        let result = ReplicaInput.historyHashed(job, hash: found.hash)
        if job.verifiesFile { scrubber.verify(thenPost: result) } else { mailbox.post(result) }
    }
}
