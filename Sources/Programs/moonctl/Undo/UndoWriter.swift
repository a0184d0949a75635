import Moonraft
import MoonraftProgress
import MoonraftWire

/// Carries out the steps of an undo in transactions. It writes as any client does, so permissions, plugins and the audit see it.
struct UndoWriter {
    /// Within the default limits of servers, with room for what scripts add.
    static let usualBatchKeys = 64
    private static let maxBatchBytes = 512 << 10
    /// So many rejections have one cause, and the other keys would meet it too.
    private static let maxRejections = 100

    let session: Session
    let batchKeys: Int
    private(set) var doneCount = 0
    /// Keys that somebody has changed since the preview.
    private(set) var changed: [UndoPlan.Step] = []
    private(set) var rejected: [(step: UndoPlan.Step, reason: String)] = []

    init(_ session: Session, batchKeys: Int) {
        self.session = session
        self.batchKeys = batchKeys
    }

    /// - Throws: if the cluster fails, as opposed to rejecting one key.
    mutating func run(_ steps: [UndoPlan.Step]) async throws(CommandError) {
        let bar = ProgressBar("Undoing", in: .count("keys"), of: UInt64(steps.count))
        defer { bar.erase() }
        var rest = steps[...]
        while !rest.isEmpty {
            var bytes = 0
            let fitting = rest.prefix(batchKeys).prefix {
                bytes += 2 * $0.key.count + ($0.then?.value.count ?? 0)
                return bytes <= Self.maxBatchBytes
            }
            let count = max(1, fitting.count)
            try await write(rest.prefix(count))
            rest.removeFirst(count)
            bar.move(to: UInt64(steps.count - rest.count), of: UInt64(steps.count))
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
            let response: Etcdserverpb_TxnResponse = try await session.call(.txn, request)
            // An interrupted run may have written the key already.
            if response.succeeded || single?.isDone(in: response.responses.first?.responseRange.kvs.first) == true {
                return doneCount += batch.count
            }
            if let single { return changed.append(single) }
        } catch {
            guard error.isRejection, rejected.count < Self.maxRejections else { throw error }
            if let single { return rejected.append((single, error.message ?? "")) }
        }
        try await write(batch.prefix(batch.count / 2))
        try await write(batch.dropFirst(batch.count / 2))
    }
}

extension CommandError {
    /// Whether the cluster has looked at the request and has not applied it.
    fileprivate var isRejection: Bool {
        [.rejected, .permissionDenied, .invalidArgument, .notFound].contains(cause)
    }
}
