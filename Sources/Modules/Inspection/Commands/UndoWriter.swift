import Moonraft
import MoonraftBase
import MoonraftCommandKit
import MoonraftProgress
import MoonraftWire
import SwiftProtobuf

/// Carries out the steps of an undo in transactions. It writes as any client does, so permissions, plugins and the audit see it.
struct UndoWriter {
    /// Within the default limits of servers, with room for what scripts add.
    private static let maxBatchKeys = 64
    private static let maxBatchBytes = 512 << 10
    /// So many rejections have one cause, and the other keys would meet it too.
    private static let maxRejections = 100

    private let session: Session
    private let keysPerSecond: Int?
    /// The end of the retries. It is set at the first failure after a response.
    private var retryDeadline: ContinuousClock.Instant?
    private var hasReportedRetry = false
    private(set) var doneCount = 0
    /// The steps that are left, in the order of their writes.
    private let remaining = SortedSpool<Mvccpb_Event>()
    /// The steps that this run has written, by key.
    private let written = SortedSpool<Mvccpb_Event>()
    /// The lines of the report. They name the keys that somebody has changed since the preview, those that the cluster has rejected, and
    /// those that differ although their write has succeeded.
    let changed = UndoPlan.Lines()
    let rejected = UndoPlan.Lines()
    let altered = UndoPlan.Lines()

    init(_ session: Session, keysPerSecond: Int?) {
        self.session = session
        self.keysPerSecond = keysPerSecond
    }

    var remainingCount: Int { remaining.count }

    /// Kubernetes expects each object to have a revision of its own.
    func batchKeys(for plan: UndoPlan) -> Int {
        plan.isForKubernetes ? 1 : min(Self.maxBatchKeys, keysPerSecond ?? .max)
    }

    /// Keeps a step for ``run(batchKeys:)``, unless it is done already or its key has changed.
    mutating func add(_ step: UndoPlan.Step, present: Mvccpb_KeyValue?) throws(CommandError) {
        if step.isDone(in: present) {
            doneCount += 1
        } else if present?.modRevision != step.now?.modRevision {
            try noteChange(of: step)
        } else {
            try remaining.append(step.event(), rank: step.rank)
        }
    }

    private func noteChange(of step: UndoPlan.Step) throws(CommandError) {
        try changed.append(.init(UndoPlan.Omission.changedSincePreview.line(for: step)), rank: step.rank)
    }

    /// - Throws: if the cluster fails, as opposed to rejecting one key.
    mutating func run(batchKeys: Int) async throws(CommandError) {
        let total = UInt64(remaining.count)
        let bar = ProgressBar("Undoing", in: .count("keys"), of: total)
        defer { bar.erase() }
        var sentCount: UInt64 = 0
        var next = try remaining.next().map(UndoPlan.Step.init)
        while next != nil {
            var batch: [UndoPlan.Step] = []
            var bytes = 0
            while let step = next, batch.count < batchKeys {
                bytes += 2 * step.key.count + (step.then?.value.count ?? 0)
                if bytes > Self.maxBatchBytes, !batch.isEmpty { break }
                batch.append(step)
                next = try remaining.next().map(UndoPlan.Step.init)
            }
            let start = ContinuousClock.now
            try await write(batch[...])
            sentCount += UInt64(batch.count)
            bar.move(to: sentCount, of: total)
            if let keysPerSecond, next != nil {
                try? await Task.sleep(until: start + .seconds(batch.count) / keysPerSecond)
            }
        }
    }

    /// Finds the keys that their writes have not restored. One that somebody has written or deleted afterwards was restored.
    mutating func verify(in present: SortedSpool<Mvccpb_KeyValue>) async throws(CommandError) {
        while let event = try written.next() {
            let step = UndoPlan.Step(event)
            let now = try present.take(Array(step.key))
            if step.isDone(in: now) { continue }
            if let now {
                if now.modRevision > event.kv.modRevision { continue }
            } else if try await wasDone(step, at: event.kv.modRevision) {
                continue
            }
            let line = "! \(step.name) was written, but is not what it was; a plugin may have changed the write"
            try altered.append(.init(line), rank: Array(step.key))
            doneCount -= 1
        }
    }

    /// A deleted key has no revision, so only the history shows what was written.
    private func wasDone(_ step: UndoPlan.Step, at revision: Int64) async throws(CommandError) -> Bool {
        let request = Etcdserverpb_RangeRequest.with {
            $0.key = step.key
            $0.revision = revision
        }
        do throws(CommandError) {
            let response: Etcdserverpb_RangeResponse = try await session.call(.range, request)
            return step.isDone(in: response.kvs.first)
        } catch {
            // The transaction has succeeded, and nothing is left that contradicts it.
            guard error.cause == .compacted else { throw error }
            return true
        }
    }

    /// Halves a batch that fails, until it has found the keys that are to blame.
    private mutating func write(_ batch: ArraySlice<UndoPlan.Step>) async throws(CommandError) {
        let single = batch.count == 1 ? batch.first : nil
        let request = Etcdserverpb_TxnRequest.with {
            $0.compare = batch.map(\.condition)
            $0.success = batch.map(\.write)
            if let single { $0.failure = [.with { $0.requestRange.key = single.key }] }
        }
        do throws(CommandError) {
            let response = try await send(request)
            // An attempt whose response was lost may have written the key already.
            if response.succeeded || single?.isDone(in: response.responses.first?.responseRange.kvs.first) == true {
                doneCount += batch.count
                for step in batch {
                    try written.append(step.event(at: response.header.revision), rank: Array(step.key))
                }
                return
            }
            if let single { return try noteChange(of: single) }
        } catch {
            guard error.isRejection, rejected.count < Self.maxRejections else { throw error }
            if let single {
                let line = "! \(single.name) was rejected: \(error.message ?? "")"
                return try rejected.append(.init(line), rank: single.rank)
            }
        }
        try await write(batch.prefix(batch.count / 2))
        try await write(batch.dropFirst(batch.count / 2))
    }

    /// Repeats a transaction while the cluster is unavailable or asks for a lower rate. Its conditions make that safe.
    ///
    /// A full quota can have the same status as a limit on the rate. So the retries end when no transaction has passed for
    /// the timeout of a command.
    private mutating func send(_ request: Etcdserverpb_TxnRequest) async throws(CommandError)
        -> Etcdserverpb_TxnResponse
    {
        var backoff = Backoff(first: .milliseconds(50), max: .milliseconds(500))
        while true {
            do throws(CommandError) {
                let response: Etcdserverpb_TxnResponse = try await session.call(.txn, request)
                retryDeadline = nil
                return response
            } catch {
                guard error.mayPassLater else {
                    // The rejection of a key is progress too.
                    retryDeadline = nil
                    throw error
                }
                let deadline = retryDeadline ?? .now + session.options.commandTimeout
                retryDeadline = deadline
                guard .now < deadline else { throw error }
                if !exchange(&hasReportedRetry, with: true) { session.warn("Slowing down: \(error.message ?? "")") }
                try? await Task.sleep(for: backoff.next())
            }
        }
    }
}

extension CommandError {
    fileprivate var mayPassLater: Bool {
        cause == .unavailable || cause == .outcomeUnknown || (cause == .rejected && status == .resourceExhausted)
    }

    /// Whether the cluster has looked at the request and has not applied it.
    fileprivate var isRejection: Bool {
        [.rejected, .permissionDenied, .invalidArgument, .notFound].contains(cause)
    }
}
