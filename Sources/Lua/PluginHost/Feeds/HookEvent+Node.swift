// Converts node events into events for `on_event` (docs/plugins/other-systems.md#events).

import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftPluginRuntime

extension HookEvent {
    /// Sets type and fields from a node event. Returns false for key changes, which are delivered with their revision.
    package mutating func describe(_ event: NodeEvent) -> Bool {
        switch event {
        case .revision, .restored, .settings, .log, .auth: return false
        case .lease(let lease):
            switch lease.kind {
            case .expired: type = "lease_expire"
            case .granted: type = "lease_grant"
            case .revoked: type = "lease_revoke"
            }
            fields = [("lease", .integer(lease.id)), ("ttl", .integer(lease.timeToLiveSeconds))]
        case .compaction(let compacted):
            type = "compact"
            revision = compacted
        case .alarm(let alarm):
            type = "alarm"
            fields = [("raised", .boolean(alarm.raised)), ("alarm", .integer(Int64(alarm.type)))]
        case .leader(let member, let term):
            type = "leader"
            fields = [("member", .text(member.description)), ("term", .integer(Int64(clamping: term)))]
        case .membership(let change):
            type = "member"
            fields = [("kind", .text(change.kind.rawValue)), ("member", .text(change.memberID.description))]
        case .plugin(let plugin):
            type = "plugin"
            fields = [("kind", .text(plugin.rawValue))]
        case .record(let name, let version):
            type = "record"
            fields = [("name", .text(name)), ("version", .integer(Int64(clamping: version)))]
        case .slowDisk(let operation, let took):
            type = "slow_disk"
            fields = [
                ("operation", .text(operation.rawValue)), ("microseconds", .integer(took.wholeMicroseconds)),
            ]
        case .slowApply(let entries, let took):
            type = "slow_apply"
            fields = [
                ("entries", .integer(Int64(entries))), ("microseconds", .integer(took.wholeMicroseconds)),
            ]
        }
        return true
    }

    /// Makes this the notice that events were dropped before the one with its id.
    mutating func describeOverflow(_ dropped: UInt64) {
        type = "overflow"
        id += ".overflow"
        fields = [("dropped", .integer(Int64(clamping: dropped)))]
    }
}
