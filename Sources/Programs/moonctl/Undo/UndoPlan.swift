import FoundationEssentials
import MoonraftWire

/// The writes that make some keys what they were. Pure.
struct UndoPlan {
    /// One key that differs. At least one side exists.
    struct Step: Equatable {
        let key: Data
        /// The key as the preview has seen it.
        let now: Mvccpb_KeyValue?
        /// The key as it shall be.
        var then: Mvccpb_KeyValue?

        /// The write happens only while this holds. A key that does not exist has revision 0.
        var condition: Etcdserverpb_Compare {
            .with {
                $0.key = key
                $0.target = .mod
                $0.modRevision = now?.modRevision ?? 0
            }
        }

        var write: Etcdserverpb_RequestOp {
            guard let then else { return .with { $0.requestDeleteRange.key = key } }
            return .with {
                $0.requestPut.key = key
                $0.requestPut.value = then.value
                $0.requestPut.lease = then.lease
            }
        }

        func isDone(in present: Mvccpb_KeyValue?) -> Bool {
            (present?.value, present?.lease) == (then?.value, then?.lease)
        }
    }

    /// Deletes come first, the youngest key first. Then come the puts, the oldest key first. So an object of Kubernetes returns after
    /// its namespace and its owner, without which the controllers would delete it again.
    private(set) var steps: [Step]
    /// Keys that stay as they are, because the lease that they had is gone.
    private(set) var withoutLease: [Step] = []

    init(now: [Mvccpb_KeyValue], then: [Mvccpb_KeyValue]) {
        var present = Dictionary(now.map { ($0.key, $0) }) { first, _ in first }
        let puts = then.compactMap { old in
            let step = Step(key: old.key, now: present.removeValue(forKey: old.key), then: old)
            return step.isDone(in: step.now) ? nil : step
        }
        let deletes = now.filter { present[$0.key] != nil }.map { Step(key: $0.key, now: $0, then: nil) }
        steps =
            deletes.sorted { $0.now?.createRevision ?? 0 > $1.now?.createRevision ?? 0 }
            + puts.sorted { $0.then?.createRevision ?? 0 < $1.then?.createRevision ?? 0 }
    }

    /// The leases that the puts need.
    var leases: Set<Int64> { Set(steps.compactMap { $0.then?.lease }).subtracting([0]) }

    /// - Parameter makesPermanent: whether such keys return without a lease, instead of staying as they are.
    mutating func lose(_ leases: Set<Int64>, makesPermanent: Bool) {
        steps = steps.compactMap { step in
            guard let old = step.then, leases.contains(old.lease) else { return step }
            // Its owner has written the same value again under a new lease.
            if step.now?.value == old.value { return nil }
            guard makesPermanent else {
                withoutLease.append(step)
                return nil
            }
            var permanent = step
            permanent.then?.lease = 0
            return permanent
        }
    }
}
