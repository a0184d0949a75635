import MoonraftAdminWire
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftProgress

// The checks of the disk and the database.

extension Topic {
    static let storage: [Topic] = [
        Topic(
            .storage,
            title: "The data directory is missing",
            checks: [
                Check(
                    name: "data-directory-missing", severity: .critical,
                    advice:
                        """
                        Move it back, or mount its volume again. If it was deleted, save a snapshot now, while the \
                        member still has its files open.
                        """,
                    leadsTo: [.diskFails], logLines: ["the data directory is missing"],
                    detector: .member(
                        onRecord { member in
                            member.facts.missingData.map { ["\($0) has gone, so a restart would find no data."] } ?? []
                        }),
                    alerts: [
                        Alert(
                            "MoonraftDataDirectoryMissing", .critical, Alert.failing("data-directory-missing"),
                            summary: "The data directory of {{ $labels.instance }} has gone.")
                    ])
            ]),
        // Runbook: Every write waits for the disks of a majority. Usually another program uses the same disk, or a
        // cloud volume has used up its credits. On a healthy disk, 99 % of `etcd_disk_wal_fsync_duration_seconds` are
        // below 10 ms.
        Topic(
            .storage,
            title: "The disk is slow",
            signs: ["etcdHighFsyncDurations", "etcdHighCommitDurations"],
            checks: [
                Check(
                    name: "disk-slow", severity: .warning,
                    advice:
                        """
                        Find the program that shares the disk, or give the volume more IOPS. If this member \
                        leads, move the leadership meanwhile; \
                        it must be among the endpoints of that command.
                        """,
                    command: Check.moveLeader,
                    leadsTo: [.slowDisk, .delay], followsFrom: [.slowDisk, .starved],
                    detector: .member { member in
                        // A few slow syncs happen on any disk.
                        let syncs = member.recentWindows.compactMap {
                            $0.histogram(.logSyncDuration)
                        }
                        return syncs.filter { $0.count >= 3 && $0.sum >= 1 && $0.mean > 0.025 }.prefix(1).map {
                            Symptom(
                                "The disk is slow: a sync of the log takes \(Quantity.latency($0.mean)) on average. A healthy disk needs less than 10 ms.",
                                overFor: member.timeSinceEnd(of: .logSyncDuration, above: 0.016))
                        }
                    },
                    alerts: [
                        Alert(
                            "MoonraftLogDiskSlow", .warning, for: "10m", Alert.failing("disk-slow"),
                            summary: "{{ $labels.instance }} syncs its log slowly.")
                    ]),
                Check(
                    name: "commits-slow", severity: .warning,
                    advice: "Find the program that shares the disk, or give the volume more throughput.",
                    leadsTo: [.delay], followsFrom: [.slowDisk, .starved],
                    detector: .member { member in
                        let commits = member.minute.histogram(.commitDuration)
                        let count = commits?.count(above: 1) ?? 0
                        return when(
                            count >= 3,
                            Symptom(
                                "The disk is slow: \(count) commits of the database took more than a second in the last minute.",
                                overFor: member.timeSinceEnd(of: .commitDuration, above: 1))
                        )
                    },
                    alerts: [
                        Alert(
                            "MoonraftDatabaseDiskSlow", .warning, for: "10m", Alert.failing("commits-slow"),
                            summary: "{{ $labels.instance }} commits its database slowly.")
                    ]),
            ]),
        // Runbook: See [A full disk](../operating/sizing.md#a-full-disk).
        // [The volume](../operating/sizing.md#the-volume) lists what takes the space.
        Topic(
            .storage,
            title: "The disk is filling up",
            checks: [
                Check(
                    name: "disk-full", severity: .critical,
                    advice: "Remove other files from the volume, or enlarge it. Writes then resume by themselves.",
                    leadsTo: [.diskFails, .noSpace], logLines: ["the disk is full"],
                    detector: .member { when($0.latest.value(.diskRoomBytes) == 0, $0.fullDisk) },
                    alerts: [
                        Alert(
                            "MoonraftDiskFull", .critical, for: "1m", "\(Metric.diskRoomBytes) == 0",
                            summary: "The disk of {{ $labels.instance }} has no room for writes that add data.")
                    ])
            ]),
        // Runbook: The content has reached `--quota-backend-bytes` (2 GiB by default). All members reject puts and new
        // leases. Reads, deletes and compactions still work, and nothing is lost. Usually old revisions fill the
        // database, because nobody compacts it.
        //
        // If doctor says that the database has room again, only step 4 is left. If the disk has room,
        // [apply](../operating/configuration.md#change-the-settings) a larger `storage.quota` instead of steps 1 to 3,
        // because that loses nothing.
        //
        // 1. See what fills it:
        //
        //        moonctl usage
        //
        //    If most bytes are *history*, the keys that change most often show which program writes them. If most are *live*,
        //    delete what you do not need; `moonctl del --prefix PREFIX --dry-run` counts the keys first.
        //
        // 2. Remove the history. Watchers that are far behind must list their keys again, as after every compaction:
        //
        //        revision=$(moonctl endpoint status -w json | grep -o '"revision":[0-9]*' | head -1 | cut -d: -f2)
        //        moonctl compaction --physical "$revision"
        //
        // 3. Check the first line of `moonctl usage`. The file keeps its size, because it keeps its free pages. If too little is
        //    free, delete more keys, and repeat both commands of step 2.
        //
        // 4. Allow writes again. This alarm never clears automatically:
        //
        //        moonctl alarm disarm
        //
        // To prevent this, [apply](../operating/configuration.md#change-the-settings) a `compaction.auto-retention`
        // such as `1h`, or a larger `storage.quota`.
        //
        // The [key index](../operating/sizing.md#the-quota-of-the-key-index) has a quota too, with the same error,
        // alarm and remedy. It can also reject a write without an alarm. Look for many or long keys, or raise
        // `limits.memory`.
        Topic(
            .storage,
            title: "The database is full",
            signs: [
                "`alarm:NOSPACE`", "`etcdserver: mvcc: database space exceeded`", "etcdDatabaseQuotaLowSpace",
                "etcdExcessiveDatabaseGrowth",
            ],
            checks: [
                Check(
                    name: "database-full", severity: .critical, advice: "", leadsTo: [.noSpace, .fullDatabase],
                    logLines: ["alarm raised"],
                    detector: .member(
                        onRecord { member in when(member.isSet(.alarms, "type", "NOSPACE"), member.fullDatabase) }),
                    alerts: [
                        Alert(
                            "MoonraftNoSpace", .critical,
                            #"\#(Metric.alarms){type="NOSPACE"} == 1"#,
                            summary: "The alarm NOSPACE stands: nothing can be written but deletes.")
                    ])
            ]),
        Topic(
            .storage,
            title: "The history is never compacted",
            checks: [
                Check(
                    name: "never-compacted", severity: .warning,
                    advice: "Apply a compaction.auto-retention such as 1h with `moonctl config apply`, or compact now.",
                    followsFrom: [.fullDatabase],
                    detector: .anyMember(
                        onRecord { member in
                            let compacted = member[.compactRevision]
                            let keys = member[.keys]
                            let kept = member[.currentRevision] - max(0, compacted)
                            // Kubernetes compacts by itself, every five minutes.
                            let isCompacted =
                                compacted > 0
                                && (member.uptime < 3600
                                    || member.hour.increase(.compactRevision) > 0)
                            let text =
                                "Nobody compacts the history. It has \(Quantity.whole(kept)) revisions of \(Quantity.whole(keys)) keys, and grows until the database is full."
                            return when(
                                kept - keys >= 20_000 && !isCompacted && !member.facts.compactsAutomatically,
                                Symptom(
                                    text,
                                    command:
                                        "moonctl compaction --physical \(Quantity.whole(member[.currentRevision] - 10_000))"
                                ))
                        }),
                    alerts: [
                        Alert(
                            "MoonraftNeverCompacted", .warning, for: "2h",
                            Alert.failing("never-compacted"),
                            summary: "Nobody compacts the history of {{ $labels.instance }}.")
                    ])
            ]),
        // Runbook: Compact first, and then defragment one member at a time:
        //
        //     moonctl defrag --cluster --command-timeout=30m
        //
        // Reads and writes continue meanwhile. The disk must have room for the content a second time. If the command
        // times out, the member still finishes the work.
        Topic(
            .storage,
            title: "The file is larger than its content",
            signs: ["etcdDatabaseHighFragmentationRatio", "a large `data.mdb`"],
            checks: [
                Check(
                    name: "file-fragmented", severity: .info,
                    advice: "The database reuses this space. Defragment only if you need it for something else.",
                    command: "moonctl defrag --cluster --command-timeout=30m",
                    detector: .member { member in
                        let (file, used) = (
                            member[.databaseFileBytes],
                            member[.databaseBytesInUse]
                        )
                        return when(
                            file > 2 * used && file > 512e6,
                            "The database file has \(Quantity.size(file)), of which only \(Quantity.size(used)) are in use."
                        )
                    },
                    alerts: [
                        Alert(
                            "MoonraftFileLargerThanContent", .info, for: "1h",
                            Alert.failing("file-fragmented"),
                            summary: "More than half of {{ $labels.instance }}'s database file is free space.")
                    ])
            ]),
        // Runbook: The CORRUPT alarm has two causes. `moonctl alarm list` names the members.
        //
        // - **Writes fail.** The members' data differ, and too few independent copies agree, so none can be repaired
        //   automatically. Follow [The members differ](../operating/recovery.md#the-members-differ).
        // - **Writes work.** The named member has writes that the cluster lacks, and may have their only copy. Follow
        //   [Two lineages](../operating/recovery.md#two-lineages).
        Topic(
            .storage,
            title: "A member differs",
            signs: ["`alarm:CORRUPT`"],
            checks: [
                Check(
                    name: "members-differ", severity: .critical,
                    advice: "Do not delete any data directory. The runbook says how to choose the good copy.",
                    command: "moonctl alarm list",
                    leadsTo: [.notServing],
                    detector: .anyMember { member in
                        when(
                            member.isSet(.alarms, "type", "CORRUPT"),
                            "The alarm CORRUPT is active: members hold different data.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftCorrupt", .critical,
                            #"\#(Metric.alarms){type="CORRUPT"} == 1"#,
                            summary: "The alarm CORRUPT stands: members hold different data.")
                    ])
            ]),
        // Runbook: See [A damaged database](../operating/recovery.md#a-damaged-database). If the repair does not
        // finish, look for `snapshot` in the logs of the member and of the leader.
        Topic(
            .storage,
            title: "A database is damaged",
            signs: ["`DATA_LOSS`", "`this member is repairing its database`"],
            checks: [
                Check(
                    name: "database-damaged", severity: .critical,
                    advice:
                        """
                        A member of a cluster repairs itself if it has room for a second database. A single \
                        member needs you.
                        """,
                    leadsTo: [.outOfTouch, .notServing], logLines: ["the database is damaged", "a record is damaged"],
                    detector: .member { member in
                        when(
                            member[.databaseDamaged] == 1,
                            "The database is damaged and has not been repaired yet.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftDatabaseDamaged", .critical, for: "5m",
                            "\(Metric.databaseDamaged) == 1",
                            summary: "The database of {{ $labels.instance }} is damaged and has not been repaired.")
                    ]),
                Check(
                    name: "database-repaired", severity: .info,
                    advice: "Check the disk, and replace it if this happens again.",
                    logLines: ["the database is damaged", "a record is damaged"],
                    detector: .member { member in
                        when(
                            member.hour.increase(.databaseRepairs) > 0,
                            "A damaged database was replaced in the last hour.")
                    },
                    alerts: [
                        Alert(
                            "MoonraftDatabaseRepaired", .info,
                            "increase(\(Metric.databaseRepairs)[1h]) > 0",
                            summary: "{{ $labels.instance }} has replaced a damaged database; check its disk.")
                    ]),
            ]),
    ]
}

extension MemberRecord {
    /// With less room than this, the next writes would raise the alarm again.
    private static let minRoom = (share: 0.05, bytes: 2e6)

    /// The state behind the alarm NOSPACE, and the mildest remedy for it. A full member speaks for all.
    fileprivate var fullDatabase: Symptom {
        let used = self[.databaseBytesInUse]
        let quota = self[.quotaBytes]
        let indexShare = self[.indexSizeInUseBytes] / max(1, self[.indexQuotaBytes])
        let use = "\(Quantity.size(used)) of \(Quantity.size(quota))"
        let alarm = "The alarm NOSPACE rejects all writes that add data."
        let isIndexFull = indexShare > 1 - Self.minRoom.share
        var symptom: Symptom
        if !isIndexFull, quota - used >= max(Self.minRoom.share * quota, Self.minRoom.bytes) {
            symptom = Symptom(
                "\(alarm) The database has room again: it uses \(use).", command: "moonctl alarm disarm",
                advice: "Disarm the alarm. Nothing needs to be deleted or compacted.")
        } else {
            let keys = self[.keys]
            let kept = self[.currentRevision] - max(0, self[.compactRevision])
            let state = isIndexFull ? "its key index is at its quota" : "it uses \(use)"
            let writer = Resource.all.first { $0.used.name == Metric.databaseBytesInUse.name }.flatMap(uses.largestUser)
            let blame = writer.map { " Recently, \(describe(client: $0.key)) has written the most." } ?? ""
            let room =
                kept > 2 * keys
                ? "compact the history, which undo and old watches then lack" : "delete keys and compact"
            symptom = Symptom(
                """
                The database is full: \(state), with \(Quantity.whole(keys)) keys and \(Quantity.whole(kept)) revisions of \
                history. \(alarm)\(blame)
                """, command: "moonctl usage",
                advice: """
                    Raise \(isIndexFull ? "limits.memory" : "storage.quota"), which loses nothing, or \(room). Then run \
                    `moonctl alarm disarm`.
                    """)
            symptom.weight = 1 + (writer?.value ?? 0)
        }
        symptom.subject = "NOSPACE"
        symptom.party = "NOSPACE"
        return symptom
    }
}

extension RecentPast {
    /// Deleting keys is advised only if the database takes so much of the volume that it would help.
    fileprivate var fullDisk: Symptom {
        let database = self[.databaseFileBytes]
        let volume = self[.diskSizeBytes]
        let effect = "Writes that add data are rejected unless a majority has room."
        let share = "\(Quantity.size(database)) of its \(Quantity.size(volume))"
        guard database >= volume / 4 else {
            return "The disk is full, mostly with other files: the database takes only \(share). \(effect)"
        }
        return Symptom(
            "The disk is full, and the database takes \(share). \(effect)", command: "moonctl usage",
            advice: "Free space or enlarge the volume; or delete keys and compact. Writes then resume by themselves.")
    }
}
