import MoonraftBase
import MoonraftCryptography
import MoonraftText
import Synchronization

@testable import MoonraftArchive
@testable import MoonraftRaftCore

/// Compares an archive, and what members report about it, with what the clients have written.
struct ArchiveChecker {
    struct Version {
        let revision: Int64
        /// The true time of the write.
        let second: Int64
        let keys: [String: String]
    }

    struct Violation: Error, CustomStringConvertible {
        let description: String
    }

    private let identities: [AgeIdentity]
    private let usesBucket: Bool
    private var random: SeededGenerator
    /// One for each revision.
    private var versions = [Version(revision: 1, second: 0, keys: [:])]
    private var archive = MemoryStore()
    private var windows: [Timeline.Window] = []
    private var everListed: Set<Int64> = []

    init(identities: [AgeIdentity], usesBucket: Bool, seed: UInt64) {
        self.identities = identities
        self.usesBucket = usesBucket
        random = SeededGenerator(seed: seed)
    }

    var newest: Version { versions[versions.count - 1] }

    mutating func record(_ version: Version) { versions.append(version) }

    /// Lists the archive to which the next checks apply.
    mutating func look(at archive: MemoryStore) throws {
        self.archive = archive
        let timelines = try Timeline.all(in: archive)
        try require(timelines.count <= 1, "a second timeline has begun, although no write was rolled back")
        windows = timelines.flatMap(\.windows)
        let encryptions = archive.bases.map { $0.recipients != nil } + archive.changes.map(\.isEncrypted)
        try require(!encryptions.contains(identities.isEmpty), "a stray file has decided about the encryption")
    }

    /// The revisions of each window restore to exactly their states.
    mutating func checkRevisions() throws {
        for window in windows {
            let first = try firstVersion(of: window).revision
            for revision in sample(of: first...max(first, window.end.revision)) {
                try check(.revision(revision), is: versions[Int(revision) - 1])
            }
        }
    }

    /// The same for its seconds. After a wrong clock, an error may ask for a revision instead.
    mutating func checkTimes(mayBeAmbiguous: Bool) throws {
        for window in windows {
            let first = max(try firstVersion(of: window).second + 1, versions[1].second + 1, window.start.time)
            let last = versions[Int(window.end.revision) - 1].second
            guard first <= last else { continue }
            for second in sample(of: first...last) {
                do {
                    try check(.time(second), is: version(before: second))
                } catch let error as ArchiveError where mayBeAmbiguous && error.description.contains("clock") {}
            }
        }
    }

    /// A revision that was restorable stays so during the retention.
    mutating func checkRetention(since second: Int64) throws {
        let listed = Set(windows.flatMap { $0.start.revision...$0.end.revision })
        everListed.formUnion(listed)
        let gone = everListed.subtracting(listed).filter { versions[Int($0) - 1].second > second }
        try require(gone.isEmpty, "the revisions \(gone.sorted()) were deleted within the retention")
    }

    /// The archive has every write before the time that a member reports.
    func checkStatus(_ statistics: BackupStatistics, of member: MemberID) throws {
        guard statistics.restorableTime > 0 else { return }
        let promised = version(before: statistics.restorableTime).revision
        let found = windows.last?.end.revision ?? 0
        try require(
            promised <= found, "m\(member) reports r\(promised) as restorable, but the archive ends at r\(found)")
    }

    func checkRecovery(_ statistics: BackupStatistics, of member: MemberID) throws {
        try checkStatus(statistics, of: member)
        try require(
            !statistics.isFailing && statistics.restorableTime > newest.second,
            "m\(member) has not recovered: \(statistics)")
    }

    /// The name of a base backup states exactly what it holds.
    private func firstVersion(of window: Timeline.Window) throws -> Version {
        let base = window.bases[0]
        let revision = try ReplayedState(base.text, in: archive, archive.reader(identities: identities).options)
            .revision
        try require(revision == base.revision, "\(base.text) ends at r\(revision)")
        return versions[Int(revision) - 1]
    }

    /// Restores through a line that breaks several times in a row.
    private func check(_ point: RestorePoint, is expected: Version) throws {
        let calls = Atomic(0)
        let line = InterruptedStore(base: archive, pieceBytes: usesBucket ? 1 << 20 : 16 << 10) { _ in
            if calls.add(1, ordering: .relaxed).oldValue % 8 >= 5 { throw ArchiveError("timeout", kind: .unavailable) }
        }
        let store: any ObjectStore = usesBucket ? try SimulatedBucket.store(for: line) : line
        let keys = try store.keys(at: point, identities: identities)
        let found = versions.last { $0.keys == keys }.map { "r\($0.revision)" } ?? "\(keys)"
        try require(keys == expected.keys, "\(point) restores to \(found) instead of r\(expected.revision)")
    }

    private func version(before second: Int64) -> Version { versions.last { $0.second < second } ?? versions[0] }

    /// Both ends, and one value between them.
    private mutating func sample(of range: ClosedRange<Int64>) -> [Int64] {
        Set([range.lowerBound, .random(in: range, using: &random), range.upperBound]).sorted()
    }

    private func require(_ condition: Bool, _ violation: @autoclosure () -> String) throws {
        if !condition { throw Violation(description: violation()) }
    }
}
