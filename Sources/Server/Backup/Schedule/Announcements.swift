// What members tell each other about the archive, as lines of their Hello messages.

import MoonraftBase
import MoonraftRaftCore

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

/// The newest window in a member's list of the archive. Times are in seconds since 1970, and 0 stands for none.
package struct WindowAnnouncement: Hashable, Sendable {
    var start: Int64 = 0
    var end: Int64 = 0
    var lastIndex: LogIndex = 0
    /// When any member last read a base backup back.
    var provenTime: Int64 = 0

    var line: String { "window \(start) \(end) \(lastIndex) \(provenTime)" }
}

extension WindowAnnouncement {
    init?(_ line: String) {
        let numbers = line.split(separator: " ").compactMap { Int64($0) }.filter { $0 >= 0 }
        guard numbers.count == 4 else { return nil }
        self.init(start: numbers[0], end: numbers[1], lastIndex: LogIndex(numbers[2]), provenTime: numbers[3])
        if self.line != line { return nil }
    }
}

/// What a member that writes the archive says about it.
struct WriterReport {
    /// Nil from a member of release 0.6.
    var window: WindowAnnouncement?
    var changes: ChangesAnnouncement?

    /// The last entry that the member has both uploaded and found restorable.
    var restorableIndex: LogIndex? {
        guard let changes, changes.isRestorable else { return nil }
        return min(changes.index, window?.lastIndex ?? .max)
    }
}
