import MoonraftBase
import MoonraftRaftCore
import MoonraftThreads
import Synchronization

/// The reports that members exchange about their newest backups.
///
/// With these reports, a member with a backup directory of its own knows that another member has made the backup, and
/// takes over when none does. A lost or late report is harmless: it causes one extra backup.
package final class SharedBackups: Sendable {
    private struct Report {
        var line: String
        var news: BackupAnnouncement
    }

    /// What this member tells the others.
    private struct Announcements: Equatable {
        var news: BackupAnnouncement?
        var window: WindowAnnouncement?
        var changes: ChangesAnnouncement?

        /// Release 0.6 reads only the first line and the last one.
        var lines: [String] { [news?.line, window?.line, changes?.line].compactMap(\.self) }
    }

    private let reports = Mutex([MemberID: Report]())
    private let sender = Callback<[String]>()
    private let changes = Mutex([MemberID: ChangesAnnouncement]())
    private let listed = Mutex([MemberID: WindowAnnouncement]())
    private let reported = Mutex(Announcements())

    package init() {}

    /// Sets how lines reach the other members.
    package func send(with send: @escaping @Sendable ([String]) -> Void) { sender.set(send) }

    /// Records the lines of another member. Its clock may be ahead, so nothing counts as newer than its arrival.
    package func received(_ lines: [String], from member: MemberID, at now: Int64) {
        listed.withLock { $0[member] = lines.compactMap { WindowAnnouncement($0) }.first }
        changes.withLock { $0[member] = lines.last.flatMap(ChangesAnnouncement.init) }
        reports.withLock { reports in
            guard let line = lines.first, var news = BackupAnnouncement(line) else { return reports[member] = nil }
            if reports[member]?.line == line { return }
            news.time = min(news.time, now)
            reports[member] = Report(line: line, news: news)
        }
    }

    /// Forgets the members that are not in the list.
    package func keep(_ members: [MemberID]) {
        reports.withLock { reports in reports = reports.filter { members.contains($0.key) } }
        listed.withLock { listed in listed = listed.filter { members.contains($0.key) } }
        changes.withLock { changes in changes = changes.filter { members.contains($0.key) } }
    }

    /// The reports of the other members.
    package var news: [BackupAnnouncement] { reports.withLock { $0.values.map(\.news) } }

    /// The last entries that the other members have archived.
    package var archived: [MemberID: ChangesAnnouncement] { changes.withLock { $0 } }

    /// What the other members that write the archive have found restorable.
    var windows: [MemberID: WindowAnnouncement] { listed.withLock { $0 } }

    /// Reports the newest base backup to the other members, if it has changed.
    func report(_ news: BackupAnnouncement?) { update { $0.news = news } }

    /// The same for what this member has archived.
    func report(archived report: WriterReport) {
        update {
            $0.window = report.window
            $0.changes = report.changes
        }
    }

    /// Takes back all reports, because this member no longer writes that archive.
    package func withdraw() { update { $0 = Announcements() } }

    private func update(_ change: (inout Announcements) -> Void) {
        // Sending under the lock keeps the reports of two threads in order.
        reported.withLock { reported in
            let before = reported
            change(&reported)
            if reported == before { return }
            sender(reported.lines)
        }
    }
}
