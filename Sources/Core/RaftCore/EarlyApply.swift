import MoonraftBase

/// The committed entries that may be applied although they are not durable here.
struct EarlyApply: Sendable {
    /// The stable index from which `bytes` counts.
    private var start: LogIndex = 0
    private(set) var lastIndex: LogIndex = 0
    private var bytes = 0

    /// Adds entries up to `commit`. The one that reaches `maxBytes` is the last, so an entry of any size can pass.
    mutating func extend(
        through commit: LogIndex, of log: borrowing RaftLog, maxBytes: Int, while isAllowed: (Entry) -> Bool
    ) {
        if start != log.stableIndex {
            start = log.stableIndex
            lastIndex = start
            bytes = 0
        }
        while lastIndex < commit, bytes < maxBytes, let entry = log.entry(at: lastIndex + 1) {
            // A restart must find the changes that have decided whose votes count.
            guard entry.kind == .normal, isAllowed(entry) else { return }
            lastIndex += 1
            bytes += entry.data.count + MemoryLayout<Entry>.stride
        }
    }
}
