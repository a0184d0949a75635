import MoonraftBase
import MoonraftRaftCore
import MoonraftThreads
import Synchronization

/// The newest backup that a member knows.
package struct BackupAnnouncement: Hashable, Sendable {
    /// Seconds since 1970.
    package var time: Int64
    package var timelineID: UInt32

    package init(time: Int64, timelineID: UInt32) {
        self.time = time
        self.timelineID = timelineID
    }

    /// Nil unless the line is `TIME HISTORY`, with the timeline in hexadecimal.
    init?(_ line: String) {
        let parts = line.split(separator: " ")
        guard parts.count == 2, let time = Int64(parts[0]), time > 0, let timelineID = UInt32(parts[1], radix: 16)
        else { return nil }
        self.init(time: time, timelineID: timelineID)
    }

    var line: String { "\(time) \(timelineID.hexadecimal)" }
}

/// How far a member has archived the changes.
package struct ChangesAnnouncement: Hashable, Sendable {
    var index: LogIndex
    /// Whether a base backup leads to these changes.
    var isRestorable: Bool

    var line: String { "\(isRestorable ? "restorable" : "archived") \(index)" }
}

extension ChangesAnnouncement {
    init?(_ line: String) {
        guard let index = line.split(separator: " ").last.flatMap({ LogIndex($0) }) else { return nil }
        self.init(index: index, isRestorable: line.hasPrefix("restorable"))
        if self.line != line { return nil }
    }
}

/// The reports that members exchange about their newest backups.
///
/// With these reports, a member with a backup directory of its own knows that another member has made the backup, and
/// takes over when none does. A lost or late report is harmless: it causes one extra backup.
package final class SharedBackups: Sendable {
    private struct Report {
        var line: String
        var news: BackupAnnouncement
    }

    private let reports = Mutex([MemberID: Report]())
    private let sender = Callback<[String]>()
    private let changes = Mutex([MemberID: ChangesAnnouncement]())
    private let reported = Mutex<(news: BackupAnnouncement?, changes: ChangesAnnouncement?)>((nil, nil))

    package init() {}

    /// Sets how lines reach the other members.
    package func send(with send: @escaping @Sendable ([String]) -> Void) { sender.set(send) }

    /// Records the lines of another member. Its clock may be ahead, so nothing counts as newer than its arrival.
    package func received(_ lines: [String], from member: MemberID, at now: Int64) {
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
        changes.withLock { changes in changes = changes.filter { members.contains($0.key) } }
    }

    /// The reports of the other members.
    package var news: [BackupAnnouncement] { reports.withLock { $0.values.map(\.news) } }

    /// The last entries that the other members have archived.
    package var archived: [MemberID: ChangesAnnouncement] { changes.withLock { $0 } }

    /// Reports the newest base backup to the other members, if it has changed.
    func report(_ news: BackupAnnouncement?) { update { $0.news = news } }

    /// The same for the last entry that this member has archived.
    func report(archived changes: ChangesAnnouncement?) { update { $0.changes = changes } }

    private func update(_ change: (inout (news: BackupAnnouncement?, changes: ChangesAnnouncement?)) -> Void) {
        // Sending under the lock keeps the reports of two threads in order.
        reported.withLock { reported in
            let before = reported
            change(&reported)
            if reported == before { return }
            let lines = [reported.news?.line, reported.changes?.line]
            sender(lines.compactMap(\.self))
        }
    }
}
