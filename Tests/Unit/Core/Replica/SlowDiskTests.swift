import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica

/// Disks that are slower than the election timeout of 10 ticks, or that hang.
@Suite struct SlowDiskTests {
    @Test(arguments: [[2, 3], [3]] as [[MemberID]], [true, false])
    func slowDisksElectAnotherLeader(slow: [MemberID], preVote: Bool) throws {
        let cluster = try Cluster.led { $0.raft.preVote = preVote }
        cluster.crash(1)
        var disks = SlowDisks(of: slow, in: cluster, syncTicks: 25)
        // Without pre-vote, most elections are split, because a candidate stays unknown until its sync has ended.
        let ticks = try cluster.ticks(atMost: preVote ? 400 : 2_000) {
            try disks.tick()
            return try cluster.replica(2).hasAppliedInTerm || cluster.replica(3).hasAppliedInTerm
        }
        #expect(ticks != nil)
    }

    @Test func aMemberServesWhileItsSlowDiskStillCompletesSyncs() throws {
        let cluster = try Cluster.led()
        var disks = SlowDisks(of: [2], in: cluster, syncTicks: 60)
        try cluster.put("a", by: 1)
        try disks.tick()
        try cluster.put("b", by: 1)
        let ticks = try cluster.ticks(atMost: 125) {
            try disks.tick()
            return try cluster.replica(2).serving != .yes
        }
        #expect(try ticks == nil && cluster.version(of: "b", at: 2) == 1)
    }

    @Test(arguments: [true, false]) func aHungLeaderResignsIfAFollowerLagsButNotIfItIsDown(isUp: Bool) throws {
        let cluster = try Cluster.led()
        cluster.passes = { message in
            guard message.to == 3, case .raft(let raft) = message else { return true }
            if case .append = raft.body { return false }
            return isUp
        }
        try cluster.put("a", by: 1)
        try cluster.give(.unreachable(3), to: 1)
        if isUp { try cluster.give(.reachable(3), to: 1) }
        try cluster.pass(ticks: 10)
        cluster.stallDisks(of: [1])
        try cluster.put("b", by: 1)
        #expect(try cluster.ticks(atMost: 30) { try cluster.replica(1).role != .leader } == (isUp ? 11 : nil))
    }

    @Test func aSlowLeaderStaysIfEveryQuorumNeedsASlowDisk() throws {
        let cluster = try Cluster.led()
        cluster.stallDisks(of: [3])
        try cluster.put("a", by: 1)
        cluster.stallDisks(of: [1])
        try cluster.put("b", by: 1)
        #expect(try cluster.ticks(atMost: 30) { try cluster.replica(1).role != .leader } == nil)
    }

    @Test func aHungFollowerDoesNotKeepALeaderThatCannotCommit() throws {
        let cluster = try Cluster.led(5)
        cluster.passes = { min($0.from, $0.to) != 1 || max($0.from, $0.to) <= 3 }
        cluster.stallDisks(of: [2])
        try cluster.put("a", by: 1)
        #expect(try cluster.ticks { try cluster.version(of: "a", at: 5) == 1 } != nil)
    }
}

/// Disks on which each sync takes the same time, and covers the batches that were waiting when it began.
private struct SlowDisks {
    private let ids: [MemberID]
    private let cluster: Cluster
    private let syncTicks: Int
    private var ticks = 0
    private var syncs: [MemberID: (sequence: UInt64, end: Int)] = [:]

    init(of ids: [MemberID], in cluster: Cluster, syncTicks: Int) {
        self.ids = ids
        self.cluster = cluster
        self.syncTicks = syncTicks
        cluster.stallDisks(of: ids)
    }

    mutating func tick() throws {
        ticks += 1
        for id in ids {
            if let sync = syncs[id], sync.end == ticks {
                syncs[id] = nil
                try cluster.give(.persisted(sequence: sync.sequence), to: id)
            }
            if syncs[id] == nil, let last = cluster.members[id]?.stalledBatches?.last {
                syncs[id] = (last, ticks + syncTicks)
                cluster.members[id]?.stalledBatches = []
            }
        }
    }
}
