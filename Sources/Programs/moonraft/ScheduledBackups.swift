// Backups on a schedule, with their metrics.

import MoonraftBackup
import MoonraftBase
import MoonraftMetrics
import MoonraftNode
import MoonraftSettings

/// The backups of this member. Nil without `backup.folder`.
struct ScheduledBackups: Sendable {
    private let thread: BackupThread

    init?(_ settings: NodeConfiguration, _ node: Node, _ peers: PeerWiring) {
        let options = BackupOptions(settings)
        if options.directory.isEmpty { return nil }
        thread = BackupThread(options, node: node, shared: peers.backups) { peers.backupView }
    }

    func start() { thread.start() }

    func stop() { thread.stop() }

    func writeMetrics(to out: inout Exposition) {
        let now = thread.statistics
        out.single(
            "moonraft_backup_interval_seconds", .gauge, "Time between two scheduled backups (backup.interval).",
            Double(thread.options.intervalSeconds))
        out.single(
            "moonraft_backup_last_success_timestamp_seconds", .gauge,
            "When the newest backup in this member's directory was made; 0 if there is none.", Double(now.lastTime))
        out.single(
            "moonraft_backup_last_size_bytes", .gauge, "Size of the last backup that this member made.",
            Double(now.lastBytes))
        out.single(
            "moonraft_backup_last_duration_seconds", .gauge,
            "Time that this member needed to write and check its last backup.", now.lastDuration.inSeconds)
        out.single(
            "moonraft_backup_successes_total", .counter, "Backups that this member has made.", Double(now.successes))
        out.single(
            "moonraft_backup_failures_total", .counter, "Backups that failed on this member.", Double(now.failures))
    }
}
