import MoonraftAdminWire
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress

extension Topic {
    // Runbook: The line `backup failed` in the logs of the members has the `reason`, which is usually a directory that
    // is missing, full or not writable, or a bucket that rejects the credentials. After a restore, the archive may
    // [belong to the old cluster](../operating/backups.md#one-archive-for-each-cluster). If the store does not list an
    // object, or one differs from what was written, the store loses data, so use another one.
    //
    // No backup is made while there is no leader, or during a CORRUPT alarm. `moonraft backup list` shows what can be
    // restored.
    static let backups = Topic(
        .storage,
        title: "Backups are missing",
        checks: [
            Check(
                name: "backups-fail", severity: .critical,
                advice:
                    """
                    Fix the folder or the bucket; the member tries again by itself. Make a backup by hand \
                    meanwhile.
                    """,
                command: "moonctl snapshot save now.db",
                leadsTo: [.backupFails], followsFrom: [.noLeader, .diskFails], logLines: ["backup failed"],
                detector: .member { member in
                    guard member[.backupFailing] == 1 else { return [] }
                    let reason = member.marks.last { $0.text.hasPrefix(ArchiveContext.failurePrefix) }?
                        .text.dropFirst(
                            ArchiveContext.failurePrefix.count)
                    return ["The backups fail\(reason.map { ": \($0)" } ?? "")."]
                },
                alerts: [
                    Alert(
                        "MoonraftBackupsFail", .warning, for: "10m", "\(Metric.backupFailing) == 1",
                        summary: "{{ $labels.instance }} cannot make backups.")
                ]),
            Check(
                name: "backups-unproven", severity: .warning,
                advice: "Give the members permission to read the archive. Until then, verify it yourself.",
                detector: .member { member in
                    guard member[.backupReadDenied] == 1 else { return [] }
                    return ["The backups cannot be read back, so they are not proven, and none is deleted."]
                },
                alerts: [
                    Alert(
                        "MoonraftBackupsUnproven", .warning, "\(Metric.backupReadDenied) == 1",
                        summary: "{{ $labels.instance }} cannot read its backups back.")
                ]),
            // One member makes the backups of a cluster, so the newest one counts.
            Check(
                name: "backups-old", severity: .critical,
                advice: "Check that a member with a backup.folder runs. Make a backup by hand meanwhile.",
                command: "moonctl snapshot save now.db",
                followsFrom: [.backupFails, .noLeader],
                detector: .cluster(gauges: [.restorableTime, .maxBackupAge, .lastBackupTime, .backupInterval]) {
                    members in
                    let point = members.lateBackup(
                        "The newest restorable point", .restorableTime, limit: members.maximum(.maxBackupAge))
                    let base = members.lateBackup(
                        "The newest base backup", .lastBackupTime,
                        limit: members.maximum(.backupInterval).map { maxIntervals * $0 + 600 })
                    return point.isEmpty ? base : point
                },
                alerts: [
                    Alert(
                        "MoonraftBackupsMissing", .critical, for: "10m",
                        """
                        time() - max by (job) (\(Metric.lastBackupTime)) > \(Int(maxIntervals)) * max
                        by (job) (\(Metric.backupInterval))
                        """,
                        summary: "The newest backup was made {{ $value | humanizeDuration }} ago."),
                    Alert(
                        "MoonraftArchiveLate", .critical, for: "5m",
                        """
                        time() - max by (job) (\(Metric.restorableTime)) > max by
                        (job) (\(Metric.maxBackupAge))
                        """,
                        summary: "The newest restorable point is {{ $value | humanizeDuration }} old."),
                ]),
        ],
        notes: { members in
            let hasNone = members.allSatisfy { $0.problem.isEmpty && $0.gauges[Metric.backupInterval.name] == nil }
            return hasNone ? ["No member makes backups. Set backup.folder."] : []
        })
}

/// The highest age of the newest base backup, in intervals.
private let maxIntervals = 2.0

extension [Moonraftpb_MemberDiagnosis] {
    fileprivate func maximum(_ gauge: Metric) -> Double? { compactMap { $0.gauges[gauge.name] }.max() }

    /// - Parameter limit: the highest age in seconds; nil if no member makes backups.
    fileprivate func lateBackup(_ subject: String, _ time: Metric, limit: Double?) -> [Symptom] {
        guard let limit, let newest = maximum(time) else { return [] }
        guard newest > 0 else {
            return when(contains { $0.uptimeSeconds > limit }, Symptom("The archive has no backup.", members: []))
        }
        // The median, because one clock may be wrong.
        let times = filter(\.hasFigures).map(\.figures.time).sorted()
        let age = Double(times.isEmpty ? 0 : times[(times.count - 1) / 2]) - newest
        return when(age > limit, Symptom("\(subject) is \(Quantity.period(age)) old.", members: []))
    }
}

extension Condition { fileprivate static var backupFails: Self { Self(.cluster) } }
