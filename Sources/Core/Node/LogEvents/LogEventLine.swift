// Log lines for log events. All messages of the core are in this file. `make docs` copies the comments that begin with
// "Meaning" into docs/generated/log-messages.md.
//
// Field names follow etcd where etcd has the field. The message says what happened, `reason` says why, and `advice`
// says what to do about it.

import MoonraftBase
import MoonraftReplica
import MoonraftStateMachine
import MoonraftText

/// One line: level, message and fields.
package struct LogEventLine: Sendable {
    package enum Value: Sendable, Equatable {
        case text(String)
        case number(Int64)
    }

    package let level: NoteLevel
    package let message: String
    /// Whether it is written only under the name `etcd`.
    package private(set) var isInEtcdsWords = false
    package private(set) var fields: [(name: String, value: Value)] = []

    private init(_ level: NoteLevel, _ message: String) {
        self.level = level
        self.message = message
    }

    package init(_ event: NodeLogEvent) {
        switch event {
        // Leadership.
        case .leaderElected(let leader, let term, let previous, let withoutLeader):
            // Meaning: The cluster has a new leader. `without-leader` is how long writes had to wait.
            self.init(.info, "leader elected")
            add("leader", leader)
            add("term", count: term)
            if let previous { add("previous-leader", previous) }
            if withoutLeader > .zero { add("without-leader", time: withoutLeader) }
        case .leaderLost(let leader, let term, let loss):
            let (level, reason) = Self.text(loss)
            // Meaning (info, warn, error): This member knows no leader, has stopped leading, or has
            // [handed over](../operating/cluster.md#which-member-leads). If no `leader elected` follows, check that a majority is
            // running.
            self.init(level, "leader lost")
            add("leader", leader)
            add("term", count: term)
            add("reason", reason)
        case .stoodStill(let time):
            // Meaning: The process did not run for `took`, so the others may have elected a new leader. Look for steal
            // time, swapping, a stalled disk or a suspended virtual machine.
            self.init(.warning, "the node was paused")
            add("took", time: time)
            add("reason", "the process was stopped, or waited for its disk or a processor")

        // Changes of the replicated state.
        case .alarmRaised(let type, let member, let by, let use):
            // Meaning: [The database is full](runbook.md#the-database-is-full) (NOSPACE), or
            // [a member has different data](runbook.md#a-member-differs) (CORRUPT). Follow `advice`.
            self.init(.error, "alarm raised")
            add("alarm", type.wireName)
            add("member", member)
            if let use {
                add(use.isIndex ? "index-size-in-use" : "db-size-in-use", size: use.bytes)
                add("quota", size: use.quota)
            }
            add("by", by)
            add("advice", Self.advice(type))
        case .alarmCleared(let type, let member, let by):
            // Meaning: The alarm has been disarmed.
            self.init(.info, "alarm cleared")
            add("alarm", type.wireName)
            add("member", member)
            add("by", by)
        case .memberAdded(let member, let by):
            // Meaning: The cluster has a new member. `by` says who requested the change.
            self.init(.info, "member added")
            add("member", MemberName(member))
            add("peer-urls", member.peerURLs.joined(separator: ","))
            add("role", member.isLearner ? "learner" : "voter")
            add("by", by)
        case .memberPromoted(let member, let by):
            // Meaning: A learner has become a voter.
            self.init(.info, "member promoted")
            add("member", MemberName(member))
            add("by", by)
        case .memberRemoved(let member, let by):
            // Meaning: A member has been removed from the cluster permanently.
            self.init(.warning, "member removed")
            add("member", MemberName(member))
            add("by", by)
        case .memberUpdated(let member, let was, let by):
            // Meaning: The name or the URLs of a member have changed.
            self.init(.info, "member updated")
            add("member", MemberName(member))
            addChange("name", [was.name], [member.name])
            addChange("peer-urls", was.peerURLs, member.peerURLs)
            addChange("client-urls", was.clientURLs, member.clientURLs)
            add("by", by)
        case .usersChanged(let change, let by):
            self.init(.info, Self.text(change.kind))
            switch change.kind {
            case .authEnable: break
            case .authDisable: add("reason", "all clients may read and write everything now")
            case .roleAdd, .roleDelete, .roleGrantPermission, .roleRevokePermission: add("role", change.name.text)
            default: add("user", change.name.text)
            }
            if !change.role.isEmpty { add("role", change.role.text) }
            add("by", by)
        case .pluginsProposed(let set, let by):
            // Meaning: The members are checking a new [set of shared plugins](../operating/plugins.md#one-set-for-all-members).
            self.init(.info, "checking a plugin set")
            add("set", count: set)
            add("by", by)
        case .pluginsDecided(let activation, let member):
            // Meaning: The new set of plugins is in effect, or a member has rejected it and nothing has changed.
            self.init(
                activation.reason.isEmpty ? .info : .warning,
                activation.reason.isEmpty ? "plugin set active" : "plugin set rejected")
            add("set", count: activation.set)
            if activation.reason.isEmpty {
                add("after-revision", count: activation.revision)
            } else {
                add("member", member)
                add("reason", activation.reason)
            }
        case .compacted(let revision, let records, let requests, let took, let by):
            // Meaning: The history before `compact-revision` has been deleted.
            self.init(.info, "compacted")
            add("compact-revision", count: revision)
            add("removed-records", count: records)
            if requests > 1 { add("requests", count: requests) }
            add("took", time: took)
            add("by", by)
        case .defragmented(let before, let after, let took):
            // Meaning: The database file has been rebuilt without its free pages.
            self.init(.info, "defragmented")
            add("size-before", size: Int64(clamping: before))
            add("size", size: Int64(clamping: after))
            add("took", time: took)
        case .longReadEnded(let overrun):
            // Meaning: A backup, snapshot or check was aborted at a [limit](../internals/storage-format.md#long-reads).
            // Backups and snapshots for other members are retried automatically.
            self.init(.warning, "long read ended")
            add("reader", overrun.purpose)
            add("took", time: overrun.duration)
            add("growth", size: Int64(clamping: overrun.grownBytes))
            switch overrun.limit {
            case .growth: add("reason", "the database cannot reuse pages during the read, and has grown too much")
            case .progress: add("reason", "it made no progress for storage.reader-timeout")
            case .duration: add("reason", "it took too long for the size of the database")
            }
            add("advice", "check the directory, disk or network that the reader writes to")

        // Snapshots.
        case .snapshotSent(let member, let index, let bytes, let behind, let took):
            // Meaning: A member was too far behind for the log, so it got the whole database. If this often happens to
            // the same member, it is too slow, or `raft.snapshot-catchup-entries` is too low.
            self.init(.info, "snapshot sent")
            add("remote-peer", member)
            add("snapshot-index", count: index)
            add("size", size: Int64(clamping: bytes))
            add("took", time: took)
            add("entries-behind", count: behind)
            if behind > 0 { add("reason", "the log no longer has the entries that this member needs") }
        case .snapshotReceived(let member, let index, let bytes, let took):
            // Meaning: This member has received the whole database from another member.
            self.init(.info, "snapshot received")
            add("remote-peer", member)
            add("snapshot-index", count: index)
            add("size", size: Int64(clamping: bytes))
            add("took", time: took)
            add("reason", "this member is new, was too far behind, or is being repaired")

        // Damaged data.
        case .recordDamaged(let revision, let key, let isRepairable):
            // Meaning: A stored value fails its checks. See
            // [A damaged database](../operating/recovery.md#a-damaged-database).
            self.init(.error, "a record is damaged")
            if let key { add("key", Self.escaped(key)) }
            add("revision", count: revision)
            if !isRepairable {
                let remedy = key == nil ? "compact" : "put the key again and compact"
                add("advice", "check the disk. Restore a backup, or \(remedy), which deletes the history")
            }
        case .databaseDamaged(let reason, let isRepairable):
            // Meaning: The file fails its checks, or its data differs from the majority's. See
            // [A damaged database](../operating/recovery.md#a-damaged-database).
            self.init(.error, "the database is damaged")
            add("reason", reason)
            if !isRepairable { add("advice", "check the disk, and restore a backup. This member may not start again") }
        // Meaning: A compaction has deleted the damaged records of a single member.
        case .damageGone: self.init(.info, "the database is intact again")
        case .repairStarted:
            // Meaning: This member serves no clients until a snapshot has replaced its damaged database.
            self.init(.warning, "repair started")
            add("reason", "this member serves no clients until it has a good copy of the database; it still votes")
        case .repairWaits(let since, let leader, let isLeader):
            // Meaning: This member is still waiting for a snapshot. A large one can take a long time.
            self.init(.warning, "the repair has not finished")
            add("took", time: since)
            if let leader { add("leader", leader) }
            add("reason", isLeader ? "no member has an intact and current copy" : "no snapshot has arrived yet")
            add("advice", "see \"A damaged database\" in docs/operating/recovery.md")
        case .repairRequested(let member):
            // Meaning: This leader is repairing the database of another member.
            self.init(.warning, "sending a snapshot to a damaged member")
            add("member", member)
        case .repairFinished(let revision, let took):
            // Meaning: A snapshot has replaced the damaged database. Check the disk.
            self.init(.info, "repair finished")
            add("revision", count: revision)
            add("took", time: took)
            add("advice", "check the disk. A damaged file is kept as member/damaged.mdb in the data directory")
        case .keysEndedUnseen(let end, let plugins):
            // Meaning: [A plugin has missed](runbook.md#a-plugin-has-missed-keys) the end of some keys.
            self.init(.warning, "keys have ended without the writes of a plugin")
            add("plugins", plugins.joined(separator: ","))
            add("revision", "\(end.revision)")
            if end.lease != 0 { add("lease", end.lease.hexadecimal) }
            add("keys", "\(end.keys)")
        case .featureLevelRaised(let level):
            // Meaning: The [upgrade](../operating/cluster.md#upgrade) is final, and members of earlier releases are now rejected.
            self.init(.info, "raised the feature level")
            add("feature_level", level.description)

        // Slow operations.
        case .slowSync(let took, let limit):
            // Meaning: With `wal_sync`, a sync of the log took longer than `log.slow-disk`. Writes wait for it unless a
            // majority is faster. Look for a failing disk, or other programs that use it.
            self.init(.warning, "slow disk")
            add("operation", "wal_sync")
            add("took", time: took)
            add("expected-duration", time: limit)
            add("advice", "writes wait for this disk: look for other programs that use it")
        case .diskFull:
            // Meaning: This member has [no room for writes that add data](../operating/sizing.md#a-full-disk). Follow `advice`.
            self.init(.error, "the disk is full")
            add("reason", "writes that add data are rejected unless a majority of the members has room")
            add("advice", "free space or enlarge the volume; or delete keys and compact")
        // Meaning: This member accepts all writes again.
        case .diskHasRoom: self.init(.info, "the disk has room again")
        case .slowCommit(let took, let limit):
            // Meaning: With `backend_commit`, a commit of the database took longer than `log.slow-disk`. Writes wait
            // only if this continues.
            self.init(.warning, "slow disk")
            add("operation", "backend_commit")
            add("took", time: took)
            add("expected-duration", time: limit)
            add("advice", "if this continues, writes will have to wait: look for other programs that use the disk")
        case .slowApply(let entries, let index, let took, let limit):
            // Meaning: Applying a batch of entries took longer than `log.slow-apply`. Look for large transactions or a
            // busy processor.
            self.init(.warning, "slow apply")
            add("entries", count: entries)
            add("applied-index", count: index)
            add("took", time: took)
            add("expected-duration", time: limit)
        case .slowRequest(let request):
            // Meaning: A request took longer than `log.slow-request`. Its fields show
            // [where the time went](../operating/monitoring.md#slow-requests).
            self.init(.warning, "slow request")
            add(request)
        case .requestRejected(let request):
            // The message of the lines about rejections by plugins.
            // Meaning: The client is not authenticated, or `user` lacks a permission. `rule` names the requirement that
            // failed. Grant the permission, or find out what the client is doing.
            self.init(.info, "request rejected")
            if !request.user.isEmpty { add("user", request.user) }
            add("method", request.method)
            if !request.key.isEmpty { add("key", Self.escaped(request.key)) }
            if !request.rangeEnd.isEmpty { add("range-end", Self.escaped(request.rangeEnd)) }
            add("rule", request.rule)
            add("remote", request.client)

        case .watchCompacted(let watch):
            // Meaning: The client at `remote` was told to list its keys again. This happens once for every watch after
            // a restore. If it repeats with the same revision, restart the client, because it misses all changes.
            self.init(.info, "a watch asked for a compacted revision")
            if !watch.user.isEmpty { add("user", watch.user) }
            add("key", Self.escaped(watch.key))
            add("revision", count: watch.revision)
            add("compact-revision", count: watch.compactRevision)
            add("remote", watch.client)
            add("advice", "if this repeats with the same revision, the client misses all changes: restart it")

        // Other members.
        case .peerConnected(let peer):
            // etcd's words, for which start scripts wait.
            // Meaning: This member has reached another member for the first time since it started.
            self.init(.info, "established TCP streaming connection with remote peer")
            add("remote-peer", peer)
        case .peerLost(let peer, let reason):
            // Meaning: The connection to another member broke. Check that member's log, and then the network.
            self.init(.warning, "peer lost")
            add("remote-peer", peer)
            add("reason", reason)
        case .peerMissing(let peer, let reason, let time):
            // Meaning: This member has never reached the other one. Start that member, or correct its peer URL.
            self.init(.warning, "peer not reached yet")
            add("remote-peer", peer)
            add("tried-for", time: time)
            add("reason", reason)
        case .peerBack(let peer, let time):
            // Meaning: The connection to another member works again.
            self.init(.info, "peer back")
            add("remote-peer", peer)
            add("away-for", time: time)

        // Startup.
        case .unfinishedWriteCut(let place):
            // Meaning: The last write was incomplete, so it was never acknowledged. This is normal after a power
            // failure; otherwise check the disk.
            self.init(.warning, "cut an unfinished write from the end of the log")
            add("at", place)
            add("reason", "a sector of this write is missing, as after a power failure before its acknowledgement")
        case .damagedLogDiscarded(let reason, let isSoleVoter):
            // Meaning: A part of the log was unreadable, and may have held acknowledged writes. See
            // [A damaged log](../operating/recovery.md#a-damaged-log).
            self.init(.error, "discarded a damaged part of the log")
            add("reason", reason)
            add(
                "advice",
                isSoleVoter
                    ? "unless the machine lost power, the last acknowledged writes may be lost; check the disk"
                    : "check the disk; this member gets the entries back from the others")
        case .logRepairWaits(let members):
            // Meaning: This member needs entries that only the members in `waiting-for` may have. Start them.
            self.init(.error, "cannot vote until the log is repaired")
            add("waiting-for", members.map(\.text).joined(separator: ","))
            add("reason", "these members may have the only copy of an acknowledged write")
            add("advice", "start them, or see \"A damaged log\" in docs/operating/recovery.md")
        case .logRepaired(let took):
            // Meaning: This member has received the entries that were lost from its damaged log.
            self.init(.info, "log repaired")
            add("took", time: took)
        case .slowRecovery(let took, let entries, let revision):
            // Meaning: Opening the data took more than 5 s. If `replayed-entries` is high, lower `raft.snapshot-count`.
            // Otherwise the database is large or the disk is slow.
            self.init(.warning, "slow recovery")
            add("took", time: took)
            add("replayed-entries", count: entries)
            add("revision", count: revision)

        case .custom(let event):
            self.init(event.level, event.message)
            for field in event.fields {
                switch field.value {
                case .text(let text): add(field.name, text)
                case .count(let count): add(field.name, count: count)
                case .size(let size): add(field.name, size: size)
                case .time(let time): add(field.name, time: time)
                }
            }
        case .note(let level, let text): self.init(level, text)
        case .etcdLine(let line): self.init(line)
        }
    }

    /// The summary line for `count` omitted events. `age` is how long ago this one happened.
    func speaking(forOthers count: Int, age: Duration) -> LogEventLine {
        var line = self
        line.add("left-out", count: count)
        line.add("age", time: age)
        return line
    }

    // MARK: Fields

    private mutating func add(_ name: String, _ text: String) { fields.append((name, .text(text))) }

    private mutating func add(_ name: String, count: some BinaryInteger) {
        fields.append((name, .number(Int64(clamping: count))))
    }

    private mutating func add(_ name: String, time: Duration) { add(name, Self.time(time)) }

    private mutating func add(_ name: String, size: Int64) { add(name, Self.size(size)) }

    private mutating func add(_ role: String, _ member: MemberName) {
        add("\(role)-id", member.id.description)
        if !member.name.isEmpty { add("\(role)-name", member.name) }
    }

    private mutating func add(_ name: String, _ requester: Requester) {
        switch requester {
        case .client(let address): add(name, "client \(address)")
        case .remoteClient: add(name, "a client of another member")
        case .automatic: add(name, "the cluster itself")
        case .plugin: add(name, "a plugin")
        }
    }

    private mutating func addChange(_ name: String, _ old: [String], _ new: [String]) {
        if old == new { return }
        add("previous-\(name)", old.joined(separator: ","))
        add("new-\(name)", new.joined(separator: ","))
    }

    private mutating func add(_ request: SlowRequest) {
        add("method", request.method)
        if !request.key.isEmpty { add("key", Self.escaped(request.key)) }
        if !request.rangeEnd.isEmpty { add("range-end", Self.escaped(request.rangeEnd)) }
        if request.operations > 0 { add("operations", count: request.operations) }
        if let keys = request.keys { add("keys", count: keys) }
        if request.requestBytes > 0 { add("request-size", size: Int64(request.requestBytes)) }
        if request.responseBytes > 0 { add("response-size", size: Int64(request.responseBytes)) }
        add("remote", request.client)
        add("status", request.status)
        add("took", time: request.took)
        if let time = request.steps.queue { add("took-queue", time: time) }
        if let time = request.steps.log { add("took-log", time: time) }
        if let time = request.steps.confirm { add("took-confirm", time: time) }
        if let time = request.steps.read { add("took-read", time: time) }
        if request.steps.lackedLeader { add("reason", "no leader for part of the time") }
    }

    // MARK: Texts

    private static func text(_ change: Command.Kind) -> String {
        // Meaning (info): The client in `by` has changed [users, roles or authentication](../operating/security.md#users-and-roles). If you
        // did not turn authentication off yourself, investigate: all clients may now read and write everything.
        switch change {
        case .authEnable: "authentication is on"
        case .authDisable: "authentication is off"
        case .userAdd: "user added"
        case .userDelete: "user removed"
        case .userChangePassword: "password changed"
        case .userGrantRole: "role given to a user"
        case .userRevokeRole: "role taken from a user"
        case .roleAdd: "role added"
        case .roleDelete: "role removed"
        default: "permissions of a role changed"
        }
    }

    private static func text(_ loss: LeaderLoss) -> (NoteLevel, String) {
        switch loss {
        case .silent(let silence?): return (.warning, "no heartbeat for \(time(silence))")
        case .silent(nil): return (.warning, "the connection to the leader was lost")
        case .laterTerm(let member): return (.info, "\(member.text) reported a later term")
        case .noMajority(let timeout):
            return (
                .error,
                "this member was the leader and lost contact to the majority for \(time(timeout)): "
                    + "check the other members and the network"
            )
        case .diskStalled(let stall):
            return (
                .error,
                "this member was the leader and resigned, because its disk did not finish a write for \(time(stall))"
            )
        case .handedOver(let member, let reason):
            return (.info, "this member was the leader and handed over to \(member.text), because \(reason)")
        case .removed: return (.warning, "this member was the leader and was removed from the cluster")
        }
    }
}

extension LogEventLine {
    private static func advice(_ type: AlarmType) -> String {
        switch type {
        case .noSpace:
            "writes are rejected: compact, or raise storage.quota (limits.memory for the key index), then run moonctl alarm disarm"
        case .corrupt, .dispute:
            "writes are rejected, because the members' data differ. This member may be the one that is right: see "
                + "\"The members differ\" in docs/operating/recovery.md"
        case .otherLineage:
            "this member has writes that the cluster lacks, and may have their only copy. The cluster goes on without it. "
                + "See \"Two lineages\" in docs/operating/recovery.md, then run moonctl alarm disarm"
        }
    }

    /// Bytes of a key that are shown.
    private static let maxKeyBytes = 128

    /// Printable ASCII unchanged, other bytes as `\xNN`, cut after `maxKeyBytes`.
    static func escaped(_ key: [UInt8]) -> String {
        let text = escapedText(key.prefix(maxKeyBytes)) { scalar, _ in
            (" "..."~").contains(scalar) && scalar != "\\" ? .plain : .bytes
        }
        return key.count > maxKeyBytes ? "\(text)… (\(key.count) bytes)" : text
    }

    /// A duration with about three significant digits: "1.31s", "12.5ms", "850µs".
    static func time(_ duration: Duration) -> String {
        let nanoseconds = UInt64(clamping: duration.wholeNanoseconds)
        let units: [(size: UInt64, name: String)] = [(1_000_000_000, "s"), (1_000_000, "ms"), (1_000, "µs")]
        guard let unit = units.first(where: { nanoseconds >= $0.size }) else { return "\(nanoseconds)ns" }
        let whole = nanoseconds / unit.size
        let hundredths = nanoseconds % unit.size * 100 / unit.size
        if whole >= 100 || hundredths == 0 { return "\(whole)\(unit.name)" }
        if whole >= 10 { return "\(whole).\(hundredths / 10)\(unit.name)" }
        return "\(whole).\(hundredths < 10 ? "0" : "")\(hundredths)\(unit.name)"
    }

    /// A size in the units of the configuration, with one digit after the point.
    static func size(_ bytes: Int64) -> String {
        let units: [(size: Int64, name: String)] = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")]
        guard let unit = units.first(where: { bytes >= $0.size }) else { return "\(bytes)B" }
        return "\(bytes / unit.size).\(bytes % unit.size * 10 / unit.size)\(unit.name)"
    }
}

extension MemberName {
    fileprivate init(_ member: Member) { self.init(id: member.id, name: member.name) }
}

extension LogEventLine {
    fileprivate init(_ line: EtcdLogLine) {
        let (level, message, error): (NoteLevel, String, String?) =
            switch line {
            case .published: (.info, "published local member to cluster through raft", nil)
            case .capabilitiesEnabled: (.info, "enabled capabilities for version", nil)
            case .clusterIDMismatch: (.warning, "request sent was ignored by remote peer", "cluster ID mismatch")
            case .memberIDMismatch: (.warning, "ignored streaming request; ID mismatch", nil)
            case .badCertificate: (.warning, "rejected connection", "remote error: tls: bad certificate")
            case .certificateRejected: (.warning, "rejected connection", "client certificate authentication failed")
            }
        self.init(level, message)
        if let error { add("error", error) }
        isInEtcdsWords = true
    }
}
