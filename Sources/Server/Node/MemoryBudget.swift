import FoundationEssentials

/// Sizes the queues and buffers of a member from one number (`limits.memory`; docs/operating/memory.md).
///
/// The parts add up to the budget at most. Each queue of the member has a ceiling, beyond which it would only add latency.
package struct MemoryBudget: Equatable, Sendable {
    /// A member cannot work with smaller queues than this budget gives.
    package static let minBytes = 64 << 20

    package let bytes: Int

    /// - Parameter bytes: 0 for the limit of the process's cgroup, or else the memory of the machine.
    package init(bytes: Int) {
        let machine = Int(clamping: ProcessInfo.processInfo.physicalMemory)
        self.bytes = max(Self.minBytes, bytes > 0 ? bytes : min(machine, Self.cgroupLimit() ?? .max))
    }

    private func part(_ thirtySeconds: Int, atMostMiB ceiling: Int) -> Int {
        min(bytes / 32 * thirtySeconds, ceiling << 20)
    }

    // MARK: The parts

    /// The key index.
    package var index: Int { bytes / 2 }
    /// Records that wait for the database. Beyond this, all writes wait.
    package var maxBacklog: Int { part(5, atMostMiB: 512) }
    /// The entries that the log keeps in memory for followers.
    package var retainedEntries: Int { part(4, atMostMiB: 64) }
    /// Entries on their way through the log.
    package var proposals: Int { part(1, atMostMiB: 32) }
    /// The events in the queues of subscribers, which share them.
    package var events: Int { part(1, atMostMiB: 64) }
    /// The latest records, which the store keeps for watchers and previous values.
    package var recentRecords: Int { part(1, atMostMiB: 64) }

    /// The pool of the clients: their calls, requests, responses and watchers.
    ///
    /// It borrows half of what the index does not use. The other half is for the program, the sockets and the page cache.
    package func pool(indexBytesInUse: Int) -> Int {
        let unused = index - indexBytesInUse
        // Deleted keys may exceed the index's part until they are compacted.
        return bytes / 8 + (unused > 0 ? unused / 2 : max(unused, -bytes / 32))
    }

    // MARK: Limits within the parts

    /// Beyond this much of ``maxBacklog``, large writes wait.
    package var backlog: Int { part(2, atMostMiB: 32) }
    /// One response in the pool that must be built as a whole, and the keys that one range sorts.
    package var builtResponse: Int { part(2, atMostMiB: 256) }

    /// The lowest memory limit of the process's cgroup and its ancestors, in cgroup v2 or v1; nil without one.
    static func cgroupLimit(read: (String) -> String? = { try? String(contentsOfFile: $0, encoding: .utf8) }) -> Int? {
        var limits: [Int] = []
        for line in read("/proc/self/cgroup")?.split(separator: "\n") ?? [] {
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3, fields[1].isEmpty || fields[1].split(separator: ",").contains("memory") else {
                continue
            }
            let (root, file) =
                fields[1].isEmpty
                ? ("/sys/fs/cgroup", "memory.max") : ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            // A container sees its own cgroup at the root, so the longer paths may not exist.
            let path = fields[2].split(separator: "/")
            for depth in 0...path.count {
                let text = read(([root] + path.prefix(depth).map(String.init) + [file]).joined(separator: "/"))
                if let limit = text.flatMap({ Int($0.prefix { !$0.isWhitespace }) }) { limits.append(limit) }
            }
        }
        return limits.min()
    }
}
