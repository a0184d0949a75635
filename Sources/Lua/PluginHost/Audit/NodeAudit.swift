// Audit records that the node creates itself: about changes of its plugins and members, and summaries.

import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftReplica
import MoonraftStateMachine
import MoonraftText
import MoonraftThreads
import Synchronization

/// Why the plugins of this member are replaced.
package enum PolicyChange: Sendable {
    /// The member reads its files again. `how` is "SIGHUP", "HTTP", "volume" or "secret".
    case reload(how: String, by: PluginIdentity)
    /// A set of the cluster takes effect.
    case activation
}

/// Creates the node's own records. All threads share it; the plugin thread writes the records.
package final class NodeAudit: Sendable {
    private let node: Node
    let startID: String
    private let number = Atomic<UInt64>(0)
    private let tally = Mutex(UnauthenticatedTally())
    /// The latest activations that clients of this member asked for. The replicated state does not name the client.
    private let requested = Mutex<[(activation: UInt64, by: PluginIdentity)]>([])
    /// The plugin thread may be several activations behind.
    private static let maxRequested = 16
    /// Dropped records that a summary has reported.
    private let reportedLosses = Atomic<UInt64>(0)

    package init(_ node: Node, startID: String) {
        self.node = node
        self.startID = startID
    }

    private static var now: Double { Instant.now.uptime.inSeconds }

    private func record(
        _ rpc: RPCKind, _ name: String, by identity: PluginIdentity = PluginIdentity(), _ details: AuditRecord.Details
    ) -> AuditRecord {
        var request = PluginRequest(rpc: rpc)
        request.name = name
        var record = AuditRecord(
            stage: .completed, id: "\(startID)-node.\(number.add(1, ordering: .relaxed).newValue)",
            microseconds: timeSince1970().wholeMicroseconds, clusterID: node.clusterID,
            memberID: node.memberID, request: request, identity: identity)
        record.details = details
        record.ignoresStages = true
        return record
    }

    // MARK: Summaries

    /// Whether an unauthenticated request gets its own records.
    package func admitsUnauthenticated() -> Bool { tally.withLock { $0.admit(now: Self.now) } }

    /// Counts a request that gets no records.
    package func sum(_ record: AuditRecord) { tally.withLock { $0.add(record, now: Self.now) } }

    /// The summaries that are due.
    ///
    /// - Parameter dropped: all records so far for which the queue had no room.
    func summaries(dropped: UInt64, isLast: Bool) -> [AuditRecord] {
        var records: [AuditRecord] = []
        if let details = tally.withLock({ $0.takeSummary(now: Self.now, isLast: isLast) }) {
            var summary = record(.summary, "callers without a login", details)
            summary.isAllowed = (JSONValue.object(details)["rejected"]?.number ?? 0) == 0
            records.append(summary)
        }
        let lost = dropped &- reportedLosses.exchange(dropped, ordering: .relaxed)
        if lost > 0 { records.append(record(.summary, "lost records", [("count", .integer(Int64(clamping: lost)))])) }
        return records
    }

    /// Says that a member has lost an unknown number of records. Those of changed keys follow it as rebuilt ones.
    ///
    /// - Parameter revision: the records were complete before it.
    func gap(of idPrefix: String, from revision: Int64, because reason: String) -> AuditRecord {
        var details: AuditRecord.Details = [("reason", .string(reason))]
        details.append(("member", .string(idPrefix.isEmpty ? node.options.name : String(idPrefix.dropLast()))))
        let seconds = node.status.replicated.times.withLock { $0.seconds(of: revision - 1) }
        if let since = seconds.flatMap({ Timestamp.rfc3339(Double($0.lowerBound)) }) {
            details.append(("since", .string(since)))
        }
        return record(.summary, "lost records", details)
    }

    // MARK: Changes of members and users

    /// The record of a step of managed membership, or of a change by `auth.users-file`; nil for any other event. The calls of clients have their own records.
    func record(of event: NodeLogEvent) -> AuditRecord? {
        let (rpc, member): (RPCKind, Member)
        switch event {
        case .memberAdded(let added, by: .automatic):
            rpc = .memberAdd
            member = added
        case .memberPromoted(let promoted, by: .automatic):
            rpc = .memberPromote
            member = promoted
        case .memberRemoved(let removed, by: .automatic):
            rpc = .memberRemove
            member = removed
        case .usersChanged(let change, by: .automatic): return record(of: change)
        default: return nil
        }
        let urls = JSONValue.array(member.peerURLs.map { .string($0) })
        return record(
            rpc, member.name, [("member", .id(member.id.rawValue)), ("peer_urls", urls), ("managed", .boolean(true))])
    }

    private func record(of change: AuthChange) -> AuditRecord? {
        let calls: [Command.Kind: RPCKind] = [
            .authEnable: .authEnable, .authDisable: .authDisable, .userAdd: .userAdd, .userDelete: .userDelete,
            .userChangePassword: .userChangePassword, .userGrantRole: .userGrantRole, .userRevokeRole: .userRevokeRole,
            .roleAdd: .roleAdd, .roleDelete: .roleDelete, .roleGrantPermission: .roleGrantPermission,
            .roleRevokePermission: .roleRevokePermission,
        ]
        let name = [change.name.text, change.role.text].filter { !$0.isEmpty }.joined(separator: " ")
        return calls[change.kind].map { record($0, name, [("declared", .boolean(true))]) }
    }

    /// The record of settings that this member has taken from its own file. It has the form of that of `moonctl config apply`.
    func record(ofSettings changes: [String], _ how: String) -> AuditRecord {
        record(.configApply, how, [("changes", .string(changes.joined(separator: "; ")))])
    }

    // MARK: Changes of plugins

    package func remember(_ activation: UInt64, by identity: PluginIdentity) {
        requested.withLock { $0 = $0.suffix(Self.maxRequested - 1) + [(activation, identity)] }
    }

    private func requester(of activation: UInt64) -> PluginIdentity {
        requested.withLock { $0.first { $0.activation == activation }?.by } ?? PluginIdentity()
    }

    /// The number and the packages of a cluster plugin set.
    package func details(ofSet number: UInt64) -> AuditRecord.Details {
        Self.details(ofSet: number, in: node.status.replicated.plugins.withLock { $0 })
    }

    private static func details(ofSet number: UInt64, in cluster: PluginState) -> AuditRecord.Details {
        let packages = (cluster.sets[number]?.packages ?? []).map { package in
            var fields: AuditRecord.Details = [
                ("name", .string(package.name)), ("version", .string(package.version)),
                ("digest", .string(package.digest)),
            ]
            if !package.shadow.isEmpty { fields.append(("shadow", .string(package.shadow))) }
            return JSONValue.object(fields)
        }
        return [("set", .counter(number)), ("packages", .array(packages))]
    }

    /// The record of a replacement that is about to happen.
    func record(of change: PolicyChange, from old: PluginSet, to new: PluginSet) -> AuditRecord {
        let set = new.shared?.set ?? 0
        let activation = new.shared?.activation ?? 0
        let details: AuditRecord.Details = [
            ("set", .counter(set)), ("previous_set", .counter(old.shared?.set ?? 0)),
            ("activation", .counter(activation)), ("bindings", new.auditedBindings),
            ("previous_bindings", old.auditedBindings),
        ]
        var record =
            switch change {
            case .reload(let how, let identity): record(.pluginReload, how, by: identity, details)
            case .activation: record(.pluginSwitch, "set \(set)", by: requester(of: activation), details)
            }
        record.stage = .decided
        return record
    }

    /// The record of a reload whose plugins did not load.
    package func record(ofFailedReload how: String, by identity: PluginIdentity, _ problem: String) -> AuditRecord {
        record(.pluginReload, how, by: identity, []).completed(problem)
    }

    /// The record of an activation that a member has rejected.
    package func record(ofFailed activation: PluginActivation, _ cluster: PluginState) -> AuditRecord {
        let details =
            Self.details(ofSet: activation.set, in: cluster)
            + [("activation", .counter(activation.id)), ("rejected_by", .id(activation.member.rawValue))]
        return record(.pluginSwitch, "set \(activation.set)", by: requester(of: activation.id), details)
            .completed(activation.reason)
    }
}

extension AuditRecord {
    /// The last stage of a change of plugins.
    ///
    /// - Parameter problem: why the old plugins stay; nil if the new ones are in use.
    package func completed(_ problem: String?) -> AuditRecord {
        var record = self
        record.stage = .completed
        record.microseconds = timeSince1970().wholeMicroseconds
        if let problem {
            record.code = Int(RPCCode.failedPrecondition.rawValue)
            record.message = problem
        }
        return record
    }
}

extension JSONValue {
    /// A number that counts from 0, so it stays far below the limit of a double.
    package static func counter(_ number: UInt64) -> JSONValue { .integer(Int64(clamping: number)) }

    /// The id of a member or cluster, as `moonctl` prints it.
    package static func id(_ id: UInt64) -> JSONValue { .string(id.hexadecimal) }
}
