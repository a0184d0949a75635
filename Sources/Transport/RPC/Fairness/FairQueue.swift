import DequeModule

/// A queue that serves its senders round-robin, so one sender's flood does not starve the others.
package struct FairQueue<Sender: Hashable, Job> {
    package enum Outcome {
        case added
        /// The queue was full. This job of the sender with the most jobs was dropped for the new one.
        case replaced(Job)
        case rejected
    }

    private var jobs: [Sender: Deque<Job>] = [:]
    /// The senders with jobs, in the order in which they are served.
    private var senders: Deque<Sender> = []
    package private(set) var count = 0
    private let limit: Int
    private let limitForEach: Int

    /// - Parameters:
    ///   - limit: the maximum number of queued jobs.
    ///   - limitForEach: the maximum number of queued jobs of one sender.
    package init(limit: Int, limitForEach: Int) {
        self.limit = limit
        self.limitForEach = limitForEach
    }

    package mutating func add(_ job: Job, from sender: Sender) -> Outcome {
        let waiting = jobs[sender]?.count ?? 0
        if waiting >= limitForEach { return .rejected }
        var dropped: Job?
        if count >= limit {
            guard let most = jobs.max(by: { $0.value.count < $1.value.count }), most.value.count > waiting + 1 else {
                return .rejected
            }
            dropped = jobs[most.key]?.removeLast()
            count -= 1
        }
        if waiting == 0 { senders.append(sender) }
        jobs[sender, default: []].append(job)
        count += 1
        return dropped.map { .replaced($0) } ?? .added
    }

    package mutating func next() -> Job? {
        guard let sender = senders.popFirst(), let job = jobs[sender]?.popFirst() else { return nil }
        count -= 1
        if jobs[sender]?.isEmpty == true { jobs[sender] = nil } else { senders.append(sender) }
        return job
    }
}
