import ArgumentParser
import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftSettings
import MoonraftThreads
import Synchronization

/// Writes the archive of backups, and offers the commands that read it.
package final class ArchiveModule: Module {
    private struct Running {
        let settings: SectionValues<BackupSection>
        /// Nil without `backup.folder`, or if the settings cannot be used.
        var archiver: Archiver?
    }

    /// The newest restorable point may be this much older than two intervals before it counts as late.
    private static let graceSeconds: Int64 = 60

    package static var settings: [any SettingsSection] { [BackupSection()] }
    package static var commands: [any ParsableCommand.Type] { [BackupCommand.self] }
    package static var initPart: (any InitPart.Type)? { BackupInit.self }
    package static var checks: [Topic] { [.backups] }

    private let member: MemberHandle
    private let running = Mutex<Running?>(nil)
    /// Held while the archiver starts or stops, which can take seconds.
    private let isStopped = Mutex(false)

    private var archiver: Archiver? { running.withLock { $0?.archiver } }

    package static func check(_ settings: LoadedConfiguration, warn: (String) -> Void) throws {
        try settings.configuration.openArchive()
    }

    /// `check` has accepted the member's own settings. Those of the cluster must not keep it from starting.
    package init(_ member: MemberHandle) {
        for warning in BackupSection().warnings(member.settings.current.own) { member.logger.warning("\(warning)") }
        self.member = member
    }

    package func startServing() {
        member.subscribe(as: "archive-events") { [weak self] _ in
            self?.followSettings()
            self?.abstainWithoutArchive()
        }
        followSettings()
        abstainWithoutArchive()
    }

    package func stop() {
        isStopped.withLock { isStopped in
            isStopped = true
            archiver?.stop()
        }
    }

    /// Starts the backups, and starts them again if their settings have changed.
    private func followSettings() {
        isStopped.withLock { isStopped in
            if isStopped || running.withLock({ $0?.settings }) == member.settings.configuration.backup { return }
            archiver?.stop()
            start(with: member.settings.configuration)
        }
    }

    /// An event follows if another change of the record or of the leader gets in the way.
    private func abstainWithoutArchive() {
        guard archiver == nil, member.status.hasLeader,
            let change = ArchiveVotes(member.records[ArchiveVotes.name])
                .change(for: .init(abstaining: member.status.id), members: member.peers.members.map(\.id))
        else { return }
        member.records.compareAndSwap(change.current, to: change.value)
    }

    private func start(with configuration: NodeConfiguration) {
        let backup = configuration.backup
        var next = Running(settings: backup)
        var problem: String?
        do {
            next.archiver = try configuration.openArchive().map { [member] options, store in
                // The event comes later. A member that has caught up must neither delete nor write by older settings.
                Archiver(
                    options, store: store, member: ArchivedMember(member), view: { BackupView(member) },
                    isOutdated: { member.settings.configuration.backup != backup })
            }
        } catch {
            problem = "This member makes no backups: \(error)."
        }
        member.settings.update { $0.moduleProblems["backup"] = problem }
        running.withLock { [next] in $0 = next }
        next.archiver?.start()
    }

    /// The age of the newest restorable point beyond which something is wrong, in seconds.
    private func maxAge(_ options: BackupOptions) -> Int64 {
        let interval = options.changeInterval == .zero ? options.intervalSeconds : options.changeInterval.wholeSeconds
        return 2 * interval + Self.graceSeconds
    }

    package func addStatistics(to member: inout Moonraftpb_MemberStatistics) {
        guard let archiver else { return }
        let statistics = archiver.statistics
        // Whether this member's last attempt has failed.
        member.figures["backup_failing"] = statistics.isFailing ? 1 : 0
        guard statistics.restorableTime > 0 else { return }
        // The age of the newest point that can be restored.
        let age = max(0, secondsSince1970() - statistics.restorableTime)
        member.figures["backup_age_seconds"] = age
        // Whether that point is older than the settings let one expect.
        member.figures["backup_late"] = age > maxAge(archiver.options) ? 1 : 0
        // The age of the oldest point from which every later one can be restored.
        member.figures["backup_window_start_age_seconds"] = max(0, secondsSince1970() - statistics.windowStartTime)
        guard statistics.provenTime > 0 else { return }
        // The time since a base backup was last read back.
        member.figures["backup_proof_age_seconds"] = max(0, secondsSince1970() - statistics.provenTime)
    }

    package func writeMetrics(to out: inout Exposition) {
        guard let archiver else { return }
        let now = archiver.statistics
        out.write(.backupInterval, archiver.options.intervalSeconds)
        out.write(.lastBackupTime, now.lastTime)
        out.write(.restorableTime, now.restorableTime)
        out.write(
            .gauge(
                "moonraft_backup_window_start_timestamp_seconds",
                "The archive has no gap from this time to its newest restorable point; 0 if there is none."),
            now.windowStartTime)
        out.write(
            .gauge(
                "moonraft_backup_proven_timestamp_seconds",
                "When a member last read a base backup back and found it intact; 0 if none has."), now.provenTime)
        out.write(.backupReadDenied, now.isReadDenied)
        out.write(.maxBackupAge, maxAge(archiver.options))
        out.write(.backupFailing, now.isFailing)
        out.write(
            .counter(
                "moonraft_backup_change_bytes_total", "Compressed bytes of changes that this member has archived."),
            now.changeBytes)
        out.write(
            .gauge("moonraft_backup_last_size_bytes", "Size of the last backup that this member made."), now.lastBytes)
        out.write(
            .gauge(
                "moonraft_backup_last_duration_seconds",
                "Time that this member needed to write and check its last backup."), now.lastDuration.inSeconds)
        out.write(.counter("moonraft_backup_successes_total", "Base backups that this member has made."), now.successes)
        out.write(
            .counter(
                "moonraft_backup_failures_total",
                "Uploads, checks and deletions in the archive that failed on this member."), now.failures)
    }
}

extension Metric {
    static let backupInterval = gauge(
        "moonraft_backup_interval_seconds", "Time between two base backups (backup.interval).")
    static let lastBackupTime = gauge(
        "moonraft_backup_last_success_timestamp_seconds",
        "When the newest base backup in this member's archive was made; 0 if there is none.")
    static let restorableTime = gauge(
        "moonraft_backup_restorable_timestamp_seconds",
        "Every write before this time can be restored from the archive; 0 if none can.")
    static let backupReadDenied = gauge(
        "moonraft_backup_read_denied", "1 if the archive does not let this member read its backups back.")
    static let maxBackupAge = gauge(
        "moonraft_backup_max_age_seconds", "The age of the newest restorable point beyond which the archive is late.")
    static let backupFailing = gauge(
        "moonraft_backup_failing", "1 if this member's last attempt to write the archive has failed.")
}

/// The abilities that the archive needs.
struct ArchivedMember: Sendable {
    let status: MemberStatus
    let records: MemberRecords
    let events: MemberEvents
    let log: MemberLog
    let snapshots: MemberSnapshots
}

extension ArchivedMember {
    init(_ member: MemberHandle) {
        self.init(
            status: member.status, records: member.records, events: member.events, log: member.log,
            snapshots: member.snapshots)
    }
}
