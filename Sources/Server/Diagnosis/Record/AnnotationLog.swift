import DequeModule
import MoonraftAdminWire
import MoonraftReplica
import Synchronization

/// The events of a member that explain its charts. Any thread may use it.
package final class AnnotationLog: Sendable {
    enum Kind: String {
        case start, election, repair, activation, compaction, backup, alarm, membership
    }

    /// Each kind has its own bound, so that frequent compactions do not displace an election.
    static let maxAnnotationsOfKind = 100
    private static let maxTextLength = 400
    static let backupFailure = "A backup failed: "

    private let annotations = Mutex<[Kind: Deque<Moonraftpb_Mark>]>([:])

    /// - Parameter time: when the member has started, in seconds since 1970.
    package init(startedAt time: Int64) { add(.start, "The member started.", at: time) }

    /// Keeps the event if it is worth an annotation.
    package func note(_ event: NodeLogEvent, at time: @autoclosure () -> Int64) {
        if let (kind, text) = Self.describe(event) { add(kind, text, at: time()) }
    }

    /// Oldest first.
    var all: [Moonraftpb_Mark] { annotations.withLock { $0.values.flatMap { $0 } }.sorted { $0.time < $1.time } }

    private func add(_ kind: Kind, _ text: String, at time: Int64) {
        let annotation = Moonraftpb_Mark.with {
            $0.time = time
            $0.kind = kind.rawValue
            $0.text = String(text.prefix(Self.maxTextLength))
        }
        annotations.withLock { annotations in
            if annotations[kind]?.count == Self.maxAnnotationsOfKind { annotations[kind]?.removeFirst() }
            annotations[kind, default: []].append(annotation)
        }
    }

    /// The text of an event of the whole cluster is the same on all members, so that it becomes one annotation.
    private static func describe(_ event: NodeLogEvent) -> (Kind, String)? {
        switch event {
        case .leaderElected(let leader, let term, _, _):
            (.election, "\(leader.text) became the leader of term \(term).")
        case .leaderLost(let leader, let term, _):
            (.election, "\(leader.text) is no longer the leader of term \(term).")
        case .repairStarted: (.repair, "The repair of a damaged database began.")
        case .repairFinished: (.repair, "The database was repaired.")
        case .snapshotReceived(let sender, _, _, _): (.repair, "A snapshot arrived from \(sender.text).")
        case .pluginsDecided(let activation, _):
            (.activation, "Plugin set \(activation.set) was \(activation.reason.isEmpty ? "activated" : "rejected").")
        case .compacted(let revision, _, _, _, _):
            (.compaction, "The history before revision \(revision) was compacted.")
        case .defragmented: (.compaction, "The database was defragmented.")
        case .backupSaved(_, let revision, _, _, _): (.backup, "Revision \(revision) was backed up.")
        case .backupFailed(_, let reason): (.backup, backupFailure + reason)
        case .alarmRaised(let type, let member, _, _):
            (.alarm, "The alarm \(type.wireName) was raised for \(member.text).")
        case .alarmCleared(let type, let member, _):
            (.alarm, "The alarm \(type.wireName) was cleared for \(member.text).")
        case .memberAdded(let member, _): (.membership, "Member \(member.id) was added.")
        case .memberPromoted(let member, _): (.membership, "Member \(member.id) became a voter.")
        case .memberRemoved(let member, _): (.membership, "Member \(member.id) was removed.")
        default: nil
        }
    }
}

extension MemberName {
    /// The name, or the id of a member that has none yet.
    package var text: String { name.isEmpty ? id.description : name }
}
