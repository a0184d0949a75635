/// Leases by the time at which they need attention: a binary heap. Ties are ordered by id, so the order is the same
/// in every process. Changing a lease does not remove its old entry. The reader of an entry must therefore check
/// that the lease still has this position.
struct LeaseQueue {
    struct Entry: Comparable {
        var time: LeaseTime
        var id: Int64

        static func < (left: Entry, right: Entry) -> Bool {
            left.time != right.time ? left.time < right.time : left.id < right.id
        }
    }

    private var heap: [Entry] = []

    var first: Entry? { heap.first }
    var count: Int { heap.count }

    mutating func removeAll() { heap.removeAll() }

    /// Removes the entries for which `isGood` is false.
    mutating func keep(where isGood: (Entry) -> Bool) {
        // A sorted array is a heap.
        heap = heap.filter(isGood).sorted()
    }

    /// Passes entries to `body` in their order until it returns false, and at most `limit` of them.
    func forEach(atMost limit: Int, _ body: (Entry) -> Bool) {
        // The children of a visited entry are the only ones that can come next, besides those already waiting here.
        var waiting = heap.isEmpty ? [] : [0]
        for _ in 0..<limit {
            guard let next = waiting.indices.min(by: { heap[waiting[$0]] < heap[waiting[$1]] }) else { return }
            let position = waiting.remove(at: next)
            waiting += [2 * position + 1, 2 * position + 2].filter { $0 < heap.count }
            if !body(heap[position]) { return }
        }
    }

    mutating func insert(_ entry: Entry) {
        heap.append(entry)
        var child = heap.count - 1
        while child > 0 {
            let parent = (child - 1) / 2
            if heap[parent] <= heap[child] { return }
            heap.swapAt(parent, child)
            child = parent
        }
    }

    mutating func removeFirst() {
        guard let last = heap.popLast(), !heap.isEmpty else { return }
        heap[0] = last
        var parent = 0
        while true {
            var smallest = parent
            for child in [2 * parent + 1, 2 * parent + 2]
            where child < heap.count && heap[child] < heap[smallest] {
                smallest = child
            }
            if smallest == parent { return }
            heap.swapAt(parent, smallest)
            parent = smallest
        }
    }
}
