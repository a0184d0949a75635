import FoundationEssentials

/// Sizes the queues and buffers of a member from one number (`limits.memory`; docs/operating/memory.md).
///
/// The parts leave room for the copies of a request, the buffers of sockets and the key index. Each has a ceiling, beyond
/// which a longer queue would only add latency.
package struct MemoryBudget: Equatable, Sendable {
    /// A member cannot work with smaller queues than this budget gives.
    package static let minBytes = 64 << 20

    package let bytes: Int

    /// - Parameter bytes: 0 for the limit of the process's cgroup, or else the memory of the machine.
    package init(bytes: Int) {
        let machine = Int(clamping: ProcessInfo.processInfo.physicalMemory)
        self.bytes = max(Self.minBytes, bytes > 0 ? bytes : min(machine, Self.cgroupLimit() ?? .max))
    }

    private func part(_ divisor: Int, atMostMiB ceiling: Int) -> Int { min(bytes / divisor, ceiling << 20) }

    // MARK: All event loops together

    /// Requests up to 64 KiB, and the first window of larger ones.
    package var calls: Int { part(8, atMostMiB: 128) }
    /// Larger requests.
    package var bodies: Int { part(16, atMostMiB: 64) }
    package var incompleteMessages: Int { part(6, atMostMiB: 256) }
    package var metadata: Int { part(32, atMostMiB: 256) }
    package var unreadResponses: Int { part(8, atMostMiB: 512) }
    /// Calls that wait for a lock or an election.
    package var lockWaiters: Int { part(16, atMostMiB: 256) }
    package var watchers: Int { bytes / 8 }
    /// The number of open calls.
    package var streams: Int { bytes / 16 / 1024 }

    // MARK: The member

    /// The key index. Beyond this, clients cannot create keys.
    package var index: Int { bytes / 2 }
    /// Entries on their way through the log.
    package var proposals: Int { part(32, atMostMiB: 32) }
    /// One response that must be built as a whole, and the keys that one range sorts.
    package var builtResponse: Int { part(16, atMostMiB: 256) }
    /// The events in the queue of one subscriber. The queues share their events.
    package var events: Int { part(32, atMostMiB: 64) }
    /// The entries that the log keeps in memory for followers.
    package var retainedEntries: Int { part(8, atMostMiB: 64) }
    /// Records that wait for the database: above the first number large writes wait, above the second all are rejected.
    package var backlog: Int { part(16, atMostMiB: 32) }
    package var maxBacklog: Int { part(4, atMostMiB: 512) }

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
