import DequeModule
import MoonraftBase

/// Changes that wait until the leader can propose them.
struct ChangeQueue {
    struct Queued {
        var list: ChangeList
        var requester: RequestOrigin
        var since: Instant
    }

    private(set) var queued: Deque<Queued> = []
    /// Whether something has happened since the first change was last tried, so that another attempt may succeed.
    var isDue = false
    var isEmpty: Bool { queued.isEmpty }
    var count: Int { queued.count }
    var first: Queued? { queued.first }

    mutating func append(_ change: Queued) {
        queued.append(change)
        isDue = true
    }

    mutating func removeFirst() { queued.removeFirst() }

    mutating func removeAll() -> Deque<Queued> {
        defer { queued = [] }
        return queued
    }
}
