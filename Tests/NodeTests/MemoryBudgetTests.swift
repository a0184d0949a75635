// Where the memory budget comes from.

import Testing

@testable import MoonraftNode

@Suite struct MemoryBudgetTests {
    @Test func theLowestLimitOnTheWayToTheCgroupCounts() {
        let files = [
            "/proc/self/cgroup": "0::/pods/one\n", "/sys/fs/cgroup/pods/one/memory.max": "max\n",
            "/sys/fs/cgroup/pods/memory.max": "268435456\n", "/sys/fs/cgroup/memory.max": "536870912\n",
        ]
        #expect(MemoryBudget.cgroupLimit { files[$0] } == 256 << 20)
    }

    @Test func aContainerWithCgroupVersion1FindsItsLimitAtTheRoot() {
        let files = [
            "/proc/self/cgroup": "5:cpu,cpuacct:/docker/a\n4:memory:/docker/a\n",
            "/sys/fs/cgroup/memory/memory.limit_in_bytes": "134217728\n",
        ]
        #expect(MemoryBudget.cgroupLimit { files[$0] } == 128 << 20)
        #expect(MemoryBudget.cgroupLimit { _ in nil } == nil)
    }

    @Test(arguments: [64, 100, 256, 512, 2048, 65_536]) func thePartsAddUpToTheBudgetAtMost(mebibytes: Int) {
        let budget = MemoryBudget(bytes: mebibytes << 20)
        let queues = [budget.maxBacklog, budget.retainedEntries, budget.proposals, budget.events, budget.recentRecords]
        for index in [0, budget.index / 2, budget.index, budget.index + budget.index / 16] {
            let pool = budget.pool(indexBytesInUse: index)
            #expect(queues.reduce(index + pool, +) <= budget.bytes && budget.builtResponse < pool)
        }
    }

    @Test func aTinyBudgetCountsAsTheSmallestOne() { #expect(MemoryBudget(bytes: 1).bytes == MemoryBudget.minBytes) }
}
