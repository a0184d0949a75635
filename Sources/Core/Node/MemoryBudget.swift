import FoundationEssentials

/// Sizes the queues and buffers of a member from one number (`limits.memory`; docs/operating/sizing.md).
///
/// The parts add up to the budget at most. Each queue of the member has a ceiling, beyond which it would only add latency.
package struct MemoryBudget: Equatable, Sendable {
    /// A member cannot work with smaller queues than this budget gives.
    package static let minBytes = 64 << 20

    package let bytes: Int

    /// - Parameter bytes: 0 for the limit of the process's cgroup, or else the memory of the machine.
    package init(bytes: Int) {
        let machine = Int(clamping: ProcessInfo.processInfo.physicalMemory)
        self.bytes = max(Self.minBytes, bytes > 0 ? bytes : min(machine, ControlGroup().memoryLimit ?? .max))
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

    /// What one delete may need while it is applied. That is brief and large writes wait meanwhile, so it borrows all that the
    /// program and the index leave. Some is always granted, because only deletes can shrink the index.
    package func delete(indexBytesInUse: Int) -> Int {
        // No member runs in less, whatever its budget says.
        let total = max(bytes, 128 << 20)
        return max(total - total / 16 - (32 << 20) - indexBytesInUse, total / 16)
    }

    /// What earlier deletes may still hold when the next entry is applied. It fits into what ``delete(indexBytesInUse:)`` leaves.
    package var pendingDeletes: Int { max(bytes, 128 << 20) / 32 }

    /// What the end of one lease may need. Nothing can reject that later, so it must also fit beside a large index.
    package var leaseEnd: Int { max(bytes, 128 << 20) / 8 * 3 }

    /// The client connections whose sockets and TLS sessions fit beside the pool, even if all of them are busy.
    package var connections: Int { max(bytes, 128 << 20) / (256 << 10) }

    // MARK: Limits within the parts

    /// Beyond this much of ``maxBacklog``, large writes wait.
    package var backlog: Int { part(2, atMostMiB: 32) }
    /// One response in the pool that must be built as a whole, and the keys that one range sorts.
    package var builtResponse: Int { part(2, atMostMiB: 256) }
}

/// The limits that the process's cgroup and its ancestors set, in cgroup v2 or v1.
package struct ControlGroup {
    package struct ProcessorLimit: Equatable, Sendable {
        package let cores: Double
        /// The scheduling periods in which the group has run, and those in which it has used up its quota.
        package let periods: Double
        package let throttledPeriods: Double
    }

    private let read: (String) -> String?

    package init(read: @escaping (String) -> String? = { try? String(contentsOfFile: $0, encoding: .utf8) }) {
        self.read = read
    }

    /// The lowest one, in bytes.
    var memoryLimit: Int? {
        directories(of: "memory").compactMap { path, isV2 in
            words(path + (isV2 ? "/memory.max" : "/memory.limit_in_bytes")).first.flatMap { Int($0) }
        }.min()
    }

    /// The lowest one.
    package var processorLimit: ProcessorLimit? {
        directories(of: "cpu").compactMap { path, isV2 -> ProcessorLimit? in
            let files = isV2 ? ["/cpu.max"] : ["/cpu.cfs_quota_us", "/cpu.cfs_period_us"]
            // Without a limit, the quota is "max" or -1.
            let times = files.flatMap { words(path + $0) }.compactMap { Double($0) }.filter { $0 > 0 }
            guard times.count == 2 else { return nil }
            let statistics = words(path + "/cpu.stat")
            func value(_ name: String) -> Double {
                statistics.drop { $0 != name }.dropFirst().first.flatMap { Double($0) } ?? 0
            }
            return ProcessorLimit(
                cores: times[0] / times[1], periods: value("nr_periods"), throttledPeriods: value("nr_throttled"))
        }.min { $0.cores < $1.cores }
    }

    /// The resident bytes of the process without mapped files, whose pages the kernel can reclaim at the limit.
    package var anonymousBytes: Double? {
        words("/proc/self/status").drop { $0 != "RssAnon:" }.dropFirst().first.flatMap { Double($0) }.map { $0 * 1024 }
    }

    private func words(_ path: String) -> [Substring] { read(path)?.split(whereSeparator: \.isWhitespace) ?? [] }

    /// A container sees its own cgroup at the root, so the longer paths may not exist.
    private func directories(of controller: Substring) -> [(path: String, isV2: Bool)] {
        var directories: [(String, Bool)] = []
        for line in read("/proc/self/cgroup")?.split(separator: "\n") ?? [] {
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3 else { continue }
            let isV2 = fields[1].isEmpty
            guard isV2 || fields[1].split(separator: ",").contains(controller) else { continue }
            var path = isV2 ? "/sys/fs/cgroup" : "/sys/fs/cgroup/\(controller)"
            directories.append((path, isV2))
            for name in fields[2].split(separator: "/") {
                path += "/\(name)"
                directories.append((path, isV2))
            }
        }
        return directories
    }
}
