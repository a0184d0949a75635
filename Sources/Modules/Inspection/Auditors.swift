// A member's audit files leave with it, and nothing else in the cluster says that they have existed. So the members keep a
// replicated list of those that write records, from which a search learns what it lacks.

import MoonraftAdminWire
import MoonraftAuditSearch
import MoonraftBase
import MoonraftModuleKit
import MoonraftText
import MoonraftThreads
import MoonraftWire
import Synchronization

/// Keeps this member's entry in the list up to date. On the leader, it also notes who has left.
final class AuditorRegistration: Sendable {
    /// No event announces the first record, or that a change of the list has failed.
    private static let interval = Duration.seconds(1)

    private let member: MemberHandle
    private let wakeUps = Mailbox<Void>(capacity: 1)
    private let isStopped = Atomic(false)

    init(_ member: MemberHandle) { self.member = member }

    func start() {
        member.subscribe(as: "auditor-events") { [wakeUps] _ in _ = wakeUps.offer(()) }
        // Nothing waits for this thread, because the disk of the audit files may hang.
        OwnedThread(name: "auditors") { [self] in
            while !isStopped.load(ordering: .relaxed) {
                update()
                var taken: [Void] = []
                wakeUps.take(into: &taken, deadline: .now + Self.interval)
            }
        }.detach()
    }

    func stop() {
        isStopped.store(true, ordering: .relaxed)
        _ = wakeUps.offer(())
    }

    private func update() {
        guard member.status.hasLeader, let plugins = member.plugins else { return }
        let record = member.records[Stored_Auditors.recordName]
        let stored = Stored_Auditors(member)
        let members = member.peers.members
        guard let own = members.first(where: { $0.id == member.status.id }) else { return }
        let now = Timestamp.rfc3339(timeSince1970().inSeconds) ?? ""
        var next = stored
        // A backup has no audit files, and its members may have written their first record just before it.
        for i in next.entries.indices where record.isRestored && next.entries[i].firstRecord.isEmpty {
            next.entries[i].firstRecord = next.entries[i].since
        }
        let set = plugins.holder.current
        let auditors = set.chain(.audit).map { set.plugins[$0] }
        if !auditors.isEmpty {
            next.update(own.id, now: now) { entry in
                entry.name = member.status.name
                entry.place = plugins.sinkDirectory + (own.peerURLs.first.map { " on the machine of \($0)" } ?? "")
                entry.sinks = auditors.flatMap { plugin in
                    plugin.shared.deliveries.filter { !$0.isVolatile }.map { "\(plugin.id)/\($0.name)" }
                }
                if entry.firstRecord.isEmpty {
                    entry.firstRecord = AuditGap.oldestTime(in: plugins.sinkDirectory) ?? ""
                }
            }
        }
        if member.status.isLeader {
            next.noteDepartures(members: members.map(\.id), now: now)
        }
        if next != stored { member.records.compareAndSwap(record, to: next.encoded) }
    }
}

extension Stored_Auditors {
    static let recordName = "auditors"
    /// Beyond this number, the oldest former members are forgotten.
    static let maxEntries = 128

    init(_ member: MemberHandle) {
        self = (try? Self(serializedBytes: member.records[Self.recordName].value)) ?? Self()
    }

    subscript(id: MemberID) -> Entry? { entries.first { $0.id == id.rawValue } }

    fileprivate mutating func update(_ id: MemberID, now: String, _ change: (inout Entry) -> Void) {
        if entries.count >= Self.maxEntries, self[id] == nil, let oldest = entries.firstIndex(where: { $0.left != "" })
        {
            entries.remove(at: oldest)
        }
        let index = entries.firstIndex { $0.id == id.rawValue } ?? entries.count
        if index == entries.count {
            entries.append(.with { $0.id = id.rawValue })
            entries[index].since = now
        }
        change(&entries[index])
    }

    /// A restore can bring an id back.
    fileprivate mutating func noteDepartures(members: [MemberID], now: String) {
        for i in entries.indices {
            let isMember = members.contains(MemberID(entries[i].id))
            if isMember || entries[i].left.isEmpty { entries[i].left = isMember ? "" : now }
        }
    }
}

extension Stored_Auditors.Entry {
    /// All records of the member, which a search could not get.
    func gap(because reason: String, isLasting: Bool) -> Moonraftpb_MemberProblem {
        .with {
            $0.member = name
            $0.since = firstRecord.isEmpty ? since : firstRecord
            $0.until = left
            $0.message = "\(reason); look in \(place)" + (receivers.map { ", or at \($0)" } ?? "")
            $0.lasting = isLasting
        }
    }

    var receivers: String? { sinks.isEmpty ? nil : "the receiver of " + sinks.joined(separator: " or ") }
}
