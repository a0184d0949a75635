// Where the memory budget comes from.

import Testing

@testable import MoonraftNode

@Suite struct MemoryBudgetTests {
    @Test func theProcessorLimitIsReadInBothVersions() {
        let statistics = "nr_periods 10\nnr_throttled 9\n"
        let v2 = [
            "/proc/self/cgroup": "0::/pod\n", "/sys/fs/cgroup/cpu.max": "max 100000\n",
            "/sys/fs/cgroup/pod/cpu.max": "50000 100000\n", "/sys/fs/cgroup/pod/cpu.stat": statistics,
        ]
        let v1 = [
            "/proc/self/cgroup": "1:cpu,cpuacct:/\n", "/sys/fs/cgroup/cpu/cpu.cfs_quota_us": "50000\n",
            "/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n", "/sys/fs/cgroup/cpu/cpu.stat": statistics,
        ]
        for files in [v2, v1] {
            #expect(ControlGroup { files[$0] }.processorLimit == .init(cores: 0.5, periods: 10, throttledPeriods: 9))
        }
        #expect(ControlGroup { $0.hasSuffix("quota_us") ? "-1\n" : v1[$0] }.processorLimit == nil)
    }

    @Test func theLowestLimitOnTheWayToTheCgroupCounts() {
        let files = [
            "/proc/self/cgroup": "0::/pods/one\n", "/sys/fs/cgroup/pods/one/memory.max": "max\n",
            "/sys/fs/cgroup/pods/memory.max": "268435456\n", "/sys/fs/cgroup/memory.max": "536870912\n",
        ]
        #expect(ControlGroup { files[$0] }.memoryLimit == 256 << 20)
    }

    @Test func aContainerWithCgroupVersion1FindsItsLimitAtTheRoot() {
        let files = [
            "/proc/self/cgroup": "5:cpu,cpuacct:/docker/a\n4:memory:/docker/a\n",
            "/sys/fs/cgroup/memory/memory.limit_in_bytes": "134217728\n",
        ]
        #expect(ControlGroup { files[$0] }.memoryLimit == 128 << 20)
        #expect(ControlGroup { _ in nil }.memoryLimit == nil)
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
