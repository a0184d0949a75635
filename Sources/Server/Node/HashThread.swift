// Hashes the store after each compaction, and when the leader asks. Nothing else should wait for these long reads.

import MoonraftMVCC
import MoonraftReplica
import MoonraftStorage
import Synchronization

/// One thread that computes one hash after the other.
final class HashThread: Sendable {
    private let jobs: Mailbox<Job>
    private let backend: Backend
    private let store: MVCCStore
    private let fatal: FatalHandler
    private let mailbox: Mailbox<ReplicaInput>
    private let isHashingHistory = Atomic(false)
    private let thread = Mutex<OwnedThread?>(nil)

    private enum Job: Sendable {
        case hash(Int64)
        case history(HistoryHashRequest)
        case stop
    }

    init(
        backend: Backend, store: MVCCStore, fatal: @escaping FatalHandler,
        mailbox: Mailbox<ReplicaInput>
    ) {
        self.backend = backend
        self.store = store
        self.fatal = fatal
        self.mailbox = mailbox
        // When the queue is full a hash is skipped; the hash of the next compaction covers it.
        jobs = Mailbox(capacity: 64)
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

    func hash(_ compactRevision: Int64) { _ = jobs.offer(.hash(compactRevision)) }

    /// At most one of these waits or runs, because a short `corrupt-check-time` could otherwise keep the queue full.
    func hash(_ request: HistoryHashRequest) {
        if isHashingHistory.exchange(true, ordering: .relaxed) { return }
        jobs.post(.history(request))
    }

    private func run() {
        var batch: [Job] = []
        while true {
            batch.removeAll(keepingCapacity: true)
            jobs.take(into: &batch, deadline: monotonicNanoseconds() &+ 1_000_000_000)
            for job in batch {
                switch job {
                case .hash(let revision): hashNow(revision)
                case .history(let request): hashNow(request)
                case .stop: return
                }
            }
        }
    }

    private func hashNow(_ request: HistoryHashRequest) {
        defer { isHashingHistory.store(false, ordering: .relaxed) }
        // After another compaction the hash would cover other records than on the other members.
        guard let reader = try? LMDBRecordReader(backend, fatal: fatal),
            let found = try? store.hash(revision: request.revision, reader: reader),
            found.compactRevision == request.compactRevision, store.compactRevision == request.compactRevision
        else { return }
        mailbox.post(.historyHashed(round: request.round, hash: found.hash))
    }

    private func hashNow(_ compactRevision: Int64) {
        // A later compaction may have overtaken this one; its own hash follows.
        guard let reader = try? LMDBRecordReader(backend, fatal: fatal),
            let found = try? store.hash(revision: compactRevision, reader: reader)
        else { return }
        mailbox.post(.compactionHashed(compactRevision: compactRevision, hash: found.hash))
    }
}
