// Hashes the store after each compaction. Nothing else should wait for these long reads.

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
    private let thread = Mutex<OwnedThread?>(nil)

    private enum Job: Sendable {
        case hash(Int64)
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

    private func run() {
        var batch: [Job] = []
        while true {
            batch.removeAll(keepingCapacity: true)
            jobs.take(into: &batch, deadline: monotonicNanoseconds() &+ 1_000_000_000)
            for job in batch {
                switch job {
                case .hash(let revision): hashNow(revision)
                case .stop: return
                }
            }
        }
    }

    private func hashNow(_ compactRevision: Int64) {
        // A later compaction may have overtaken this one; its own hash follows.
        guard let reader = try? LMDBRecordReader(backend, fatal: fatal),
            let found = try? store.hash(revision: compactRevision, reader: reader)
        else { return }
        mailbox.post(.compactionHashed(compactRevision: compactRevision, hash: found.hash))
    }
}
