import FoundationEssentials
import MoonraftAdminWire
import MoonraftMVCC
import MoonraftPluginRuntime
import MoonraftStateMachine

/// Answers a history request from a store: that of a running member, or one that is rebuilt from backups.
package struct HistorySearch: Sendable {
    private static let minExamined = 20_000
    /// Reading a record takes about as long as walking past this many keys of the index.
    private static let keysPerExamined = 16
    private static let maxVersions = 1_000

    package var wanted: Moonraftpb_HistoryRequest
    package var showsAuthors = true

    package init(_ wanted: Moonraftpb_HistoryRequest) { self.wanted = wanted }

    package var limit: Int { wanted.limit == 0 ? 20 : min(Int(wanted.limit), Self.maxVersions) }

    /// The newest versions from a revision on. The response has no header.
    package func page(from oldest: Int64 = 0, of store: MVCCStore, _ times: RevisionTimes, reader: any RecordReader)
        throws(MVCCError) -> Moonraftpb_HistoryResponse
    {
        var response = Moonraftpb_HistoryResponse()
        response.hasAuthors_p = showsAuthors
        response.compactRevision = max(0, store.compactRevision)
        let revisions = revisions(from: oldest, times)
        let count = wanted.hasUser ? maxExamined(in: store) : limit + 1
        let changes = try store.changes(
            key: Array(wanted.key), rangeEnd: Array(wanted.rangeEnd), in: revisions, limit: count, reader: reader)
        let found = changes.lazy.filter(isByWantedUser).map { version($0, times) }.filter(isInTime).prefix(limit + 1)
        response.versions = Array(found)
        if response.versions.count > limit {
            response.keepNewest(limit)
        } else if changes.count == count, let last = changes.last?.version.revision {
            response.continues(before: last.main, sub: last.sub)
        }
        response.isCompacted = !response.more && !revisions.isEmpty && revisions.lowerBound.main < store.compactRevision
        return response
    }

    /// One call reads this many records at most, however few of them its filters select. Each call walks all keys of the
    /// range, so with pages of a fixed size a long search would take the square of the keys. The first page often suffices.
    private func maxExamined(in store: MVCCStore) -> Int {
        guard wanted.before > 0 else { return Self.minExamined }
        let index = store.statistics
        return max(Self.minExamined, (index.keys + index.tombstones) / Self.keysPerExamined)
    }

    private func revisions(from oldest: Int64, _ times: RevisionTimes) -> Range<Revision> {
        let inTime = times.revisions(since: wanted.since, until: wanted.until > 0 ? wanted.until : .max)
        let first = Revision(main: max(oldest, inTime.lowerBound), sub: 0)
        var end = Revision(main: inTime.upperBound, sub: 0)
        if wanted.before > 0 { end = min(end, Revision(main: wanted.before, sub: wanted.beforeSub)) }
        return first..<max(first, end)
    }

    private func isByWantedUser(_ change: PastChange) -> Bool {
        guard wanted.hasUser else { return true }
        // As bytes, because Swift's strings compare by Unicode canonical equivalence.
        return Array(wanted.user.utf8).withUnsafeBytes {
            change.author.user?.utf8.elementsEqual(Author.cut($0)) == true
        }
    }

    private func isInTime(_ version: Moonraftpb_KeyVersion) -> Bool {
        (version.latest == 0 || version.latest / 1000 >= wanted.since)
            && (wanted.until <= 0 || version.earliest / 1000 < wanted.until)
    }

    private func version(_ change: PastChange, _ times: RevisionTimes) -> Moonraftpb_KeyVersion {
        .with {
            $0.key = Data(change.key)
            $0.revision = change.version.revision.main
            $0.sub = change.version.revision.sub
            $0.created = change.isCreation
            $0.deleted = change.version.isTombstone
            $0.valueSize = Int64(change.version.valueLength)
            if let seconds = times.seconds(of: $0.revision) {
                $0.earliest = seconds.lowerBound * 1000
                $0.latest = seconds.upperBound * 1000 + 999
            } else if let oldest = times.oldestSecond {
                // It was imported, or is older than the table.
                $0.latest = oldest * 1000 + 999
            }
            guard showsAuthors else { return }
            $0.cause = change.author.reason.cause.rawValue
            $0.user = change.author.user ?? ""
            $0.requestID = change.author.requestID ?? ""
            $0.plugin = change.author.plugin ?? ""
        }
    }
}
