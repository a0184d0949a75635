// The revisions that running reads still need. A long read releases the lock between chunks; its pin stops
// compaction from removing the records that it has not read yet.

import Synchronization

/// A fixed number of slots for pinned revisions. Reads take pins under the read lock, and compaction checks them under
/// the write lock. It therefore sees every pin that was taken before.
final class ReaderPins: @unchecked Sendable {
    private static let free = Int64.min
    private let places: UnsafeMutablePointer<Atomic<Int64>>
    private let count: Int

    init(count: Int) {
        self.count = max(0, count)
        places = .allocate(capacity: max(1, self.count))
        for place in 0..<self.count {
            (places + place).initialize(to: Atomic<Int64>(Self.free))
        }
    }

    deinit {
        places.deinitialize(count: count)
        places.deallocate()
    }

    /// Takes a free slot; nil when there is none.
    func pin(_ revision: Int64) -> Int? {
        for place in 0..<count {
            let (taken, _) = places[place].compareExchange(
                expected: Self.free, desired: revision, ordering: .acquiringAndReleasing)
            if taken { return place }
        }
        return nil
    }

    func unpin(_ place: Int) {
        precondition(place >= 0 && place < count, "pin \(place) of \(count)")
        places[place].store(Self.free, ordering: .releasing)
    }

    /// Whether a read is running that began before `revision` became the compaction revision.
    func holdsBelow(_ revision: Int64) -> Bool {
        for place in 0..<count {
            let pinned = places[place].load(ordering: .acquiring)
            if pinned != Self.free && pinned < revision { return true }
        }
        return false
    }
}
