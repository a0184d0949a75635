/// What clients have done and learned in a run with a mistake.
struct Ledger {
    /// The writes that were sent, by operation.
    var sent: [UInt64] = []
    /// While this is set, clients change nothing.
    var isReadOnly = false
    /// When each acknowledged write was sent. Only looked up, never iterated.
    private(set) var acknowledged: [UInt64: Nanoseconds] = [:]
    private(set) var highestRevision: Int64 = 0
    /// When the latest of the acknowledged writes was sent.
    private(set) var lastSuccess: Nanoseconds = 0

    mutating func acknowledge(_ operation: Operation, revision: Int64) {
        acknowledged[operation.number] = operation.invoked
        highestRevision = max(highestRevision, revision)
        lastSuccess = max(lastSuccess, operation.invoked)
    }

    /// An acknowledged write that `copy` holds and `other` lacks.
    func write(in copy: Past, missingFrom other: Past) -> Past.Write? {
        copy.writes(beyond: other).first { acknowledged[$0.operation] != nil }
    }
}
