// The settings for stored data: files, history, leases and watches.

import MoonraftAPIOptions
import MoonraftNode
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage

package struct StorageSection: SettingsSection {
    package let summary = "The write-ahead log and the backend."

    package let walSegmentBytes = Setting.size(
        "storage.wal-segment-size", sets: \NodeOptions.wal.segmentBytes, in: (1 << 20)...(1 << 30),
        """
        Size of a write-ahead log segment. It is preallocated, so a write does not change metadata. Must hold the \
        largest request.
        """)
    package let backendBatchInterval = Setting.duration(
        "storage.backend-batch-interval", sets: \NodeOptions.replica.backendInterval,
        in: .milliseconds(1)...(.seconds(60)),
        flag: Setting.Flag("backend-batch-interval", zeroIsDefault: true),
        """
        Longest time before applied writes are committed to the database. They are durable in the log before that. \
        A longer interval saves disk writes and lengthens the replay after a crash.
        """)
    package let backendBatchLimit = Setting.integer(
        "storage.backend-batch-limit", sets: \NodeOptions.replica.backendBatchRecords, in: 1...10_000_000,
        unit: "records",
        flag: Setting.Flag("backend-batch-limit", zeroIsDefault: true),
        """
        Applied records after which the database commits without waiting for the interval. Bounds the memory for \
        uncommitted records.
        """)
    package let compression = Setting.boolean(
        "storage.compression", sets: \NodeOptions.backend.compression,
        """
        Whether values are compressed in the database where that saves space. A change affects new records, and \
        the next defragmentation converts the others.
        """)
    package let corruptCheckTime = Setting.duration(
        "storage.corrupt-check-time", default: .zero, in: .zero...(.seconds(365 * 86_400)),
        flag: "corrupt-check-time",
        """
        Time in which the member verifies every record of its database once, and after which a leader compares the \
        members' histories again. 0 means a continuous verification at 4MiB per second. Members compare their current \
        data every second in any case.
        """)
    package let mapBytes = Setting.size(
        "storage.map-size", default: Int(BackendConfiguration().mapBytes), in: (16 << 20)...(16 << 40),
        """
        Address space reserved for the database file, which can never grow beyond it. Costs no memory or disk by \
        itself. At least the quota. If it is not set, it grows to twice the quota.
        """)
    package let readerTimeout = Setting.duration(
        "storage.reader-timeout", sets: \NodeOptions.backend.readerTimeout, in: .seconds(1)...(.seconds(3600)),
        """
        Time without progress after which a long read of the database is ended: a backup into a directory that \
        hangs, or a snapshot that a client or member does not take. The database cannot reuse pages during \
        such a read. It is also the longest time that a compaction waits for a client to read a large range.
        """)
    package let quotaBytes = Setting.quota(
        "storage.quota", default: Int(StateMachineConfiguration.defaultQuotaBytes), in: (1 << 20)...(16 << 40),
        flag: "quota-backend-bytes",
        """
        Size of the database at which writes are rejected and the NOSPACE alarm is raised. 0 means 2GiB; "off" or \
        a negative number disables the quota. Keep it well below the free disk space.
        """
    ).belonging(to: .cluster, .live)
}

package struct CompactionSection: SettingsSection {
    package enum Mode: String, CaseIterable, Sendable { case periodic, revision }

    /// The combination of `mode` and `retention`.
    package enum Automatic: Equatable, Sendable {
        case off
        /// Keep the revisions of this period.
        case periodic(Duration)
        /// Keep this many revisions.
        case revision(Int)
    }

    package let summary = "Compaction of old revisions."

    package let mode = Setting.choice(
        "compaction.auto-mode", default: Mode.periodic, flag: "auto-compaction-mode",
        """
        How compaction.auto-retention is read: as time, or as a number of revisions.
        """
    ).belonging(to: .cluster, .live)
    package let retention = Setting.string(
        "compaction.auto-retention", default: "0", kind: .retention, flag: "auto-compaction-retention",
        """
        History to keep. Periodic: a duration, or a plain number of hours. Revision: a number of revisions. 0 \
        switches automatic compaction off.
        """
    ).belonging(to: .cluster, .live)
    package let batchLimit = Setting.integer(
        "compaction.batch-limit", sets: \NodeOptions.replica.compactionBatch, in: 1...1_000_000, unit: "revisions",
        flag: "compaction-batch-limit",
        """
        Revisions processed in one step of a compaction. Requests wait for at most one step. Up to 16 neighbours \
        in the database count as one, because they share their pages.
        """)
    package let sleepInterval = Setting.duration(
        "compaction.sleep-interval", sets: \NodeOptions.replica.compactionPause, in: .zero...(.seconds(10)),
        flag: "compaction-sleep-interval",
        """
        Pause between two steps of a compaction that delete, which leaves the disk to requests.
        """)
    package let quotaPercent = Setting.integer(
        "compaction.quota-percent", default: QuotaCompaction().percent, in: 0...99, unit: "percent",
        """
        Percentage of storage.quota at which history is compacted, so it never fills the database. 0 disables \
        this: if a program accidentally overwrites keys, the history holds the only good values.
        """
    ).belonging(to: .cluster, .live)
    package let quotaRetention = Setting.integer(
        "compaction.quota-retention", default: Int(QuotaCompaction().retention), in: 0...1_000_000_000,
        unit: "revisions",
        """
        Newest revisions that such a compaction keeps, for watchers that have to catch up.
        """
    ).belonging(to: .cluster, .live)
}

package struct LeaseSection: SettingsSection {
    package let summary = "Leases."

    package let checkpointInterval = Setting.duration(
        "lease.checkpoint-interval",
        default: .milliseconds(StateMachineConfiguration().leaseCheckpointIntervalMilliseconds),
        in: .seconds(1)...(.seconds(86_400)),
        """
        Longest time between two checkpoints of the leases' remaining TTLs. Leases that expire soon are \
        checkpointed more often. A restart extends a lease by at most this time.
        """)
}

package struct WatchSection: SettingsSection {
    package let summary = "Watches."

    package let progressNotifyInterval = Setting.duration(
        "watch.progress-notify-interval", sets: \APIOptions.progressNotifyInterval,
        in: .milliseconds(100)...(.seconds(86_400)),
        flag: "watch-progress-notify-interval",
        """
        Time without events after which a watcher that asked for progress notifications gets the current revision.
        """)
}
