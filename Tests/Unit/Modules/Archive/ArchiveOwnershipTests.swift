import MoonraftBase
import MoonraftThreads
import Synchronization
import Testing

@testable import MoonraftArchive

/// Two clusters with the same `backup.folder`.
struct ArchiveOwnershipTests {
    private let member: ArchivingMember
    private let production: BackupName

    private var store: MemoryStore { member.store }

    init() throws {
        member = try ArchivingMember.withBase()
        try member.archive("database", "production")
        production = try #require(member.store.bases.first)
        try becomeCluster("second")
    }

    private func becomeCluster(_ token: String) throws {
        member.nodeOptions.clusterToken = token
        try member.restartOnEmptyDisk()
    }

    private func allow(_ cluster: UInt64?) throws {
        member.options.allowedCluster = cluster
        try member.restart()
    }

    /// Returns whether a write of a client has changed the archive.
    private func writes() throws -> Bool {
        let before = store.objects
        try member.archive("database", "other")
        try member.backUp()
        return store.objects != before
    }

    @Test func anotherClusterServesButWritesNothingAndReportsThat() throws {
        #expect(try !writes())
        #expect(try member.statistics.isFailing && member.statistics.restorableTime == 0)
        let advice = try "backup.allow-cluster to \(member.node.clusterID.hexadecimal)"
        #expect(member.failures.last?.contains(advice) == true)
    }

    @Test func aPermissionIsNeededOnceAndACopyDoesNotInheritIt() throws {
        let recovered = try member.node.clusterID
        try allow(recovered)
        #expect(try writes())
        try allow(nil)
        #expect(try writes())
        member.options.allowedCluster = recovered
        try becomeCluster("third")
        #expect(try !writes())
    }

    @Test func anEmptyArchiveBelongsToTheClusterThatHasClaimedIt() throws {
        store.objects = [:]
        try ArchiveOwnership.claim(store, cluster: 7, writer: 1)
        #expect(try !writes() && member.failures.last?.contains("belongs to cluster 7") == true)
        store.objects = [:]
        #expect(try writes() && !store.objects.keys.contains { $0.contains("claim") })
    }

    /// The second cluster makes its claim before one of the first one's three calls.
    @Test(arguments: 0..<3) func ofTwoClustersThatBeginAtOnceOnlyOneGoesOn(moment: Int) throws {
        let shared = FaultyStore(seed: 1)
        let calls = Atomic(0)
        let winners = Mutex<[UInt64]>([])
        let begin: @Sendable (UInt64) -> Void = { cluster in
            guard (try? ArchiveOwnership.claim(shared, cluster: cluster, writer: 1)) != nil else { return }
            winners.withLock { $0.append(cluster) }
        }
        shared.beforeCall.set { _ in if calls.add(1, ordering: .relaxed).oldValue == moment { begin(2) } }
        defer { shared.beforeCall.set { _ in } }
        begin(1)
        let winner: UInt64 = moment < 2 ? 2 : 1
        #expect(winners.withLock { $0 } == [winner])
        #expect(Array(shared.snapshot().objects.keys) == [ArchiveOwnership.claimName(cluster: winner, writer: 1)])
    }

    /// Only the copy had written after that second, so the restore once took its data without a word.
    @Test func aRestoreDoesNotPickTheDrill() throws {
        try allow(member.node.clusterID)
        try #require(try writes())
        try member.archive("tick")
        let failure = store.failure(at: .time(member.second - 10))
        #expect(failure.hasSuffix("choose one with --history"))
        #expect(store.bases.allSatisfy { failure.contains("of cluster \($0.cluster.hexadecimal)") })

        let state = try store.reader(timelineID: production.timelineID).restore(to: .newest) { _ in }
        #expect(state.origin.hasPrefix("cluster \(production.cluster.hexadecimal)"))
    }
}
