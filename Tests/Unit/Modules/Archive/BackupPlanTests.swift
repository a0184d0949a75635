import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftArchive
@testable import MoonraftReplica

/// When a base backup is due, and what is deleted.
struct BackupPlanTests {
    private let hour: Int64 = 3600
    private let now: Int64 = 1_800_000_000
    /// The data directory of member 1, which also began the timeline.
    private let own: UInt32 = 0xA1

    /// A backup of this age. Its revision fits: one is written each second.
    private func name(
        _ age: Int64, revision: Int64? = nil, cluster: UInt64 = 7, timelineID: UInt32 = 0xA1, writer: UInt32 = 0xA1
    ) -> BackupName {
        var name = BackupName(
            cluster: cluster, time: now - age, revision: revision ?? 1_000_000 - age, timelineID: timelineID,
            writer: writer)
        name.steadyTime = 1_000 * (1_000_000 - age)
        return name
    }

    private func plan(
        _ names: [BackupName], keep: Int = 3, everyMember: Bool = false, known: Set<UInt32> = [],
        reported: UInt32? = nil, extra: [String] = []
    ) -> BackupPlan {
        var peerInfo = PeerInfo()
        peerInfo.incarnation = 0xA1
        for other in 2...3 as ClosedRange<MemberID> { peerInfo.incarnations.add(other, 0xA0 + other.rawValue) }
        var options = BackupOptions()
        options.keep = keep
        options.everyMember = everyMember
        let view = BackupView(member: 1, leader: 3, voters: [1, 2, 3], reachable: [2, 3], peerInfo: peerInfo)
        return BackupPlan(
            names.map(\.text) + extra, cluster: 7, view: view, known: known, reported: reported, options: options)
    }

    private func secondsLeft(_ ages: [Int64]) -> Int64 { plan(ages.map { name($0) }).secondsLeft(at: now) }

    // MARK: When

    @Test func theFirstBackupIsDueAtOnce() { #expect(secondsLeft([]) == 0) }

    @Test func theNextOneIsDueAfterTheInterval() {
        #expect(secondsLeft([600, 9000]) == hour - 600)
        #expect(secondsLeft([hour]) == 0)
    }

    @Test func aFileFromTheFutureDoesNotStopTheBackups() {
        #expect(secondsLeft([-100 * hour, 2 * hour]) == 0)
        // The clocks of two members may differ a little.
        #expect(secondsLeft([-5]) == hour)
    }

    // MARK: What goes

    @Test func theOldestGo() {
        let five = (0...4).map { name($0) }
        #expect(plan(five).surplus(after: name(0)) == [name(4), name(3)])
        #expect(plan([name(0), name(1)]).surplus(after: name(0)).isEmpty)
    }

    @Test(arguments: [false, true]) func aJumpOfTheSteadyTimeExpiresNoBackup(hasTimePassed: Bool) {
        var names = [name(3 * hour), name(2 * hour), name(1), name(0)]
        if !hasTimePassed { for index in 0...1 { names[index].time = now - 60 } }
        var plan = self.plan(names, keep: 2)
        plan.steadyTime = names[3].steadyTime
        #expect(plan.expired(before: names[3]) == (hasTimePassed ? [names[0]] : []))
    }

    @Test func backupsOfAClusterThatLostItsDataStay() {
        // All data directories are new, so none of these files was written from one of them.
        let old = (1...5).map { name($0 * hour, timelineID: 0xEE, writer: 0xEE) }
        let made = (0...4).map { name($0, revision: 2_000_000 - $0) }
        let plan = plan(old + made)
        #expect(plan.surplus(after: made[0]) == [made[4], made[3]])
        #expect(Set(plan.foreignBackups) == Set(old))
        // They also do not count as the newest backup of the new data.
        #expect(self.plan([name(60, timelineID: 0xEE, writer: 0xEE)]).secondsLeft(at: now) == 0)
    }

    @Test func aLowerRevisionNeverPushesOutAHigherOne() {
        let higher = (1...3).map { name($0 * hour, revision: 500 + $0) }
        let made = (0...3).map { name($0, revision: 100 - $0) }
        #expect(plan(higher + made).surplus(after: made[0]) == [made[3]])
    }

    @Test func theBackupsOfATimelineThatHasEndedStay() {
        // All members run on older copies of their disks, so their data directories are known.
        let old = (1...5).map { name($0 * hour, revision: 500 - $0, timelineID: 0x70) }
        #expect(plan(old).name(cluster: 7, at: now).timelineID == 0x70)
        let ended = plan(old, known: [0x70, 0x71])
        #expect(ended.name(cluster: 7, at: now).timelineID == 0x71)
        #expect(Set(ended.foreignBackups) == Set(old) && ended.dispensable(at: now).isEmpty)

        // The old files also stay when the new data has passed their revisions, and after a restart.
        let made = (0...3).map { name($0, revision: 900 - $0, timelineID: 0x71) }
        let after = plan(old + made, reported: 0x70)
        #expect(after.surplus(after: made[0]) == [made[3]])
        #expect(after.name(cluster: 7, at: now).timelineID == 0x71)
        #expect(Set(after.foreignBackups) == Set(old))
    }

    @Test func theWallClockDoesNotOrderTheBackupsOfAnIdleCluster() {
        var names = (0...3).map { name($0, revision: 5) }
        names[3].time += 1_000 * hour
        names[1].time -= 1_000 * hour
        #expect(plan(names).surplus(after: names[0]) == [names[3]])
    }

    @Test func backupsOfARemovedMemberAreStillRotated() {
        // Member 9 has left. Member 1 went on with its timeline, which proves that the data is the same.
        let left = (2...4).map { name($0, timelineID: 0xB9, writer: 0xB9) }
        let made = name(0, timelineID: 0xB9)
        #expect(plan(left + [made]).surplus(after: made) == [left[2]])
        // Before that, this member remembers the timeline, or hears of it.
        for plan in [plan(left, known: [0xB9]), plan(left, reported: 0xB9)] {
            #expect(plan.foreignBackups.isEmpty)
            #expect(plan.name(cluster: 7, at: now).timelineID == 0xB9)
        }
    }

    @Test func eachMemberRotatesItsOwnIfAllMakeBackups() {
        let others = (1...5).map { name($0, writer: 0xA2) }
        #expect(plan(others + [name(0), name(9)], keep: 1, everyMember: true).surplus(after: name(0)) == [name(9)])
    }

    @Test func otherFilesAreNeitherCountedNorDeleted() {
        let others = [
            name(9, cluster: 8).text, name(9).text + ".part", "saved-20270115T080000Z.db", "notes.txt",
            "moonraft-7-20271315T080000Z-r5-a1-a1-i7-s9.db", "moonraft-7-20270115T080000Z-r+5-a1-a1-i7-s9.db",
        ]
        #expect(plan([name(0), name(5)], keep: 1, extra: others).surplus(after: name(0)) == [name(5)])
    }

    @Test func aNameCanBeReadBack() {
        let text = "moonraft-cdf818194e3a8c32-20270115T080000Z-r1234-8e9e05c5-2164694d-i7-s9.db"
        #expect(BackupName(text)?.time == now)
        #expect(BackupName(text)?.text == text)
    }
}
