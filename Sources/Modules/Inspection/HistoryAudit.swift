import MoonraftAdminWire
import MoonraftAuditSearch
import MoonraftBase
import MoonraftMVCC
import MoonraftModuleKit
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftText

/// Fills the gaps of an audit search with the writes that the history still has.
struct HistoryAudit: Sendable {
    /// It then reports what it has found, because other long reads wait for its thread.
    private static let timeout = Duration.seconds(2)
    private static let windowRevisions: Int64 = 1_000
    /// A rebuilt record has the start of its second, and an original one a time after its write.
    private static let toleranceMicroseconds: Int64 = 2_000_000

    struct Found: Sendable {
        /// Newest first.
        var lines: [[UInt8]] = []
        var more = false
        /// It has had no time for the revisions before this time.
        var stoppedAt: String?
    }

    private let query: AuditQuery
    private let limit: Int
    private let gaps: [(idPrefix: String, times: Range<Int64>)]

    /// Nil if no write in the gaps can match.
    ///
    /// - Parameter since: where the result begins.
    init?(_ query: AuditQuery, limit: Int, since: String, gaps: [Moonraftpb_MemberProblem]) {
        func microseconds(_ time: String?, adding margin: Int64 = 0) -> Int64? {
            time.flatMap(Timestamp.parse).map { Int64(($0 * 1e6).rounded()) + margin }
        }
        self.query = query
        self.limit = limit
        self.gaps = gaps.compactMap { gap in
            let first = max(microseconds(gap.since, adding: -Self.toleranceMicroseconds) ?? 0, microseconds(since) ?? 0)
            let end = min(microseconds(gap.until) ?? .max, microseconds(query.until, adding: 1) ?? .max)
            return first < end ? (PluginEnvironment.idPrefix(ofMember: gap.member), first..<end) : nil
        }
        // The history has neither addresses nor rejections.
        if self.gaps.isEmpty || query.address != nil || query.isRejected || query.plugin != nil { return nil }
    }

    func search(_ store: MemberStore, _ set: PluginSet, reader: LMDBRecordReader) -> Found {
        var found = Found()
        guard let lines = RecordLines(set) else { return found }
        let deadline = Instant.now + Self.timeout
        let source = store.rebuiltRecords(for: set, reader: reader)
        let search = AuditSearch(query)
        let revisions = source.times.revisions(
            since: (gaps.map(\.times.lowerBound).min() ?? 0) / 1_000_000,
            until: (gaps.map(\.times.upperBound).max() ?? 0) / 1_000_000 + 1)
        var last = min(revisions.upperBound - 1, store.keys.currentRevision)
        // A compaction or a damaged record ends the search. The gap is reported in any case.
        while case let first = max(revisions.lowerBound, store.keys.compactRevision, last - Self.windowRevisions, 1),
            first <= last, let window = try? matches(in: first...last, source, lines, search)
        {
            found.lines += window.reversed()
            found.more = found.lines.count > limit
            if found.more || (query.id != nil && !window.isEmpty) { break }
            if Instant.now > deadline {
                found.stoppedAt = source.times.microseconds(of: first).flatMap { Timestamp.rfc3339(Double($0) / 1e6) }
                break
            }
            last = first - 1
        }
        found.lines = Array(found.lines.prefix(limit))
        return found
    }

    private func matches(
        in revisions: ClosedRange<Int64>, _ source: RebuiltRecords, _ lines: RecordLines, _ search: AuditSearch
    ) throws(MVCCError) -> [[UInt8]] {
        func isInGap(_ id: String, _ revision: Int64) -> Bool {
            guard query.id.map(id.hasSuffix) != false, let time = source.times.microseconds(of: revision) else {
                return false
            }
            return gaps.contains { $0.times.contains(time) && RebuiltRecords.isID(id, of: $0.idPrefix) }
        }
        var found: [[UInt8]] = []
        var next = revisions.lowerBound
        while next <= revisions.upperBound {
            next = try source.read(next...revisions.upperBound, where: isInGap) { record in
                guard query.user.map([record.identity.user, record.identity.authorName].contains) != false else {
                    return
                }
                if let line = lines.line(of: record), search.matches(line) { found.append(line) }
            }
        }
        return found
    }
}
