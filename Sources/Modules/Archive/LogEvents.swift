// The log lines of the archive. `make docs` copies their meanings into docs/generated/log-messages.md.

import MoonraftModuleKit

extension NodeLogEvent {
    /// - Parameter removed: how many old backups were deleted.
    static func backupSaved(file: String, revision: Int64, bytes: UInt64, took: Duration, removed: Int) -> Self {
        // Meaning: This member has written a [backup](../operating/backups.md).
        var event = CustomLogEvent(.info, "backup saved", topic: "backup")
        event.add("file", .text(file))
        event.add("revision", .count(revision))
        event.add("size", .size(Int64(clamping: bytes)))
        event.add("took", .time(took))
        if removed > 0 { event.add("removed-backups", .count(Int64(removed))) }
        return .custom(event)
    }

    static func backupFailed(directory: String, reason: String) -> Self {
        // Meaning: This member could not write a backup. See the [runbook](runbook.md#backups-are-missing).
        var event = CustomLogEvent(.error, "backup failed", topic: "backup")
        event.add("folder", .text(directory))
        event.add("reason", .text(reason))
        return .custom(event)
    }

    /// - Parameter newest: the file with the highest revision.
    static func backupsOfOtherData(directory: String, count: Int, newest: String) -> Self {
        // Meaning: The archive also holds backups from before this cluster was bootstrapped again, restored, or started
        // from older disks. If data is missing, restore the `newest`. Otherwise delete them when nobody needs them.
        var event = CustomLogEvent(.warning, "backups of other data")
        event.add("folder", .text(directory))
        event.add("count", .count(Int64(count)))
        event.add("newest", .text(newest))
        event.add(
            "reason", .text("this cluster began anew or went back; these files may be all that is left of earlier data")
        )
        event.add("advice", .text("restore the newest one if data is missing; delete them when nobody needs them"))
        return .custom(event)
    }
}
