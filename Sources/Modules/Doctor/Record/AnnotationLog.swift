import DequeModule
import MoonraftAdminWire
import MoonraftBase
import MoonraftModuleKit
import MoonraftProgress
import MoonraftRaftCore
import MoonraftStateMachine
import Synchronization

/// The events of a member that explain its charts. Any thread may use it.
package final class AnnotationLog: Sendable {
    /// Other modules have further kinds.
    struct Kind: Hashable {
        static let stop = Kind(rawValue: "stop")
        static let start = Kind(rawValue: "start")
        static let pause = Kind(rawValue: "pause")
        static let link = Kind(rawValue: "link")
        static let election = Kind(rawValue: "election")
        static let repair = Kind(rawValue: "repair")
        static let activation = Kind(rawValue: "activation")
        static let settings = Kind(rawValue: "settings")
        static let users = Kind(rawValue: "users")
        static let compaction = Kind(rawValue: "compaction")
        static let alarm = Kind(rawValue: "alarm")
        static let membership = Kind(rawValue: "membership")

        /// Events of the same second appear in this order, and those of other kinds after them.
        static let ordered = [
            stop, start, pause, link, election, repair, activation, settings, users, compaction, alarm, membership,
        ]

        let rawValue: String
    }

    /// Kinds also come from a file.
    private static let maxKinds = 32
    /// Each kind has its own bound, so that frequent compactions do not displace an election.
    static let maxAnnotationsOfKind = 100
    private static let maxTextLength = 400

    private struct Run {
        /// Nil until the data directory is open.
        var member: MemberID?
        /// The last term whose leader this process has known.
        var term: Term?
    }

    private let annotations = Mutex<[Kind: Deque<Moonraftpb_Mark>]>([:])
    private let run = Mutex(Run())

    package init() {}

    /// Takes over the events of earlier processes, and notes the start of this one.
    ///
    /// - Parameters:
    ///   - crash: why the last process has ended; nil after an orderly shutdown.
    ///   - time: in seconds since 1970.
    package func start(as member: MemberID, after earlier: [Moonraftpb_Mark], crash: String?, at time: Int64) {
        run.withLock { $0.member = member }
        // They come from a file, and checks subtract their times.
        for mark in earlier where mark.time >= 0 {
            add(Kind(rawValue: mark.kind), mark.text, at: mark.time, fault: mark.fault)
        }
        let text = crash.map { "The member started after a crash: \($0)." } ?? "The member started."
        add(.start, text, at: time, fault: crash ?? "")
    }

    package func stop(because cause: String, at time: Int64) { add(.stop, "The member stopped: \(cause).", at: time) }

    func note(_ event: OperatorEvent, at time: Int64) {
        switch event {
        case .core(let event): note(event, at: time)
        case .pluginsReloaded: notePluginReload(at: time)
        case .settingsChanged(let keys): add(.settings, "The settings changed: \(keys.listed).", at: time)
        case .module(let kind, let text, let fault): add(Kind(rawValue: kind), text, at: time, fault: fault)
        }
    }

    /// Keeps the event if it is worth an annotation.
    package func note(_ event: NodeLogEvent, at time: @autoclosure () -> Int64) {
        switch event {
        case .leaderElected(let leader, let term, _, _):
            // A member that starts or reconnects learns of an election that may be long past.
            let isNew = run.withLock { run in
                defer { run.term = term }
                return leader.id == run.member || term > run.term ?? term
            }
            if isNew { add(.election, "\(leader.text) became the leader of term \(term).", at: time()) }
        // Only the leader knows the cause. To its successor, a handover looks like a loss.
        case .leaderLost(let leader, let term, let loss) where leader.id == run.withLock({ $0.member }):
            let text = "\(leader.text) is no longer the leader of term \(term): \(loss.cause)."
            add(.election, text, at: time(), fault: loss.isPlanned ? "" : loss.cause)
        // Before the first leader, the pause is the recovery of the data.
        case .stoodStill(let pause) where run.withLock({ $0.term }) != nil:
            let cause = "it did not run for \(Quantity.latency(pause.inSeconds))"
            add(.pause, "The member was paused: \(cause).", at: time(), fault: cause)
        default: if let (kind, text) = Self.describe(event) { add(kind, text, at: time()) }
        }
    }

    package func notePluginReload(at time: Int64) { add(.activation, "The member reloaded its plugins.", at: time) }

    /// Oldest first.
    package var all: [Moonraftpb_Mark] {
        let kinds = annotations.withLock { $0 }
        let others = kinds.keys.filter { !Kind.ordered.contains($0) }.sorted { $0.rawValue < $1.rawValue }
        return (Kind.ordered + others).flatMap { kinds[$0] ?? [] }.sorted { $0.time < $1.time }
    }

    private func add(_ kind: Kind, _ text: String, at time: Int64, fault: String = "") {
        let annotation = Moonraftpb_Mark.with {
            $0.time = time
            $0.kind = kind.rawValue
            $0.text = String(text.prefix(Self.maxTextLength))
            $0.fault = String(fault.prefix(Self.maxTextLength))
        }
        annotations.withLock { annotations in
            guard annotations.count < Self.maxKinds || Kind.ordered.contains(kind) || annotations[kind] != nil else {
                return
            }
            if annotations[kind]?.count == Self.maxAnnotationsOfKind { annotations[kind]?.removeFirst() }
            annotations[kind, default: []].append(annotation)
        }
    }

    /// The text of an event of the whole cluster is the same on all members, so that it becomes one annotation.
    private static func describe(_ event: NodeLogEvent) -> (Kind, String)? {
        switch event {
        case .peerLost(let peer, _): (.link, "The connection to \(peer.text) was lost.")
        case .peerBack(let peer, _): (.link, "The connection to \(peer.text) is back.")
        case .usersChanged(let change, _): (.users, change.sentence)
        case .repairStarted: (.repair, "The repair of a damaged database began.")
        case .repairFinished: (.repair, "The database was repaired.")
        case .snapshotReceived(let sender, _, _, _): (.repair, "A snapshot arrived from \(sender.text).")
        case .pluginsDecided(let activation, _):
            (.activation, "Plugin set \(activation.set) was \(activation.reason.isEmpty ? "activated" : "rejected").")
        case .compacted(let revision, _, _, _, _):
            (.compaction, "The history before revision \(revision) was compacted.")
        case .defragmented: (.compaction, "The database was defragmented.")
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

extension LeaderLoss {
    /// From the leader's own view.
    fileprivate var cause: String {
        switch self {
        case .silent: "it was not heard"
        case .laterTerm(let member): "\(member.text) did not hear from it in time"
        case .noMajority: "it lost contact with the majority"
        case .diskStalled(let stall): "its disk did not finish a write for \(Quantity.latency(stall.inSeconds))"
        case .handedOver(let member, let reason): "it handed over to \(member.text), because \(reason)"
        case .removed: "it was removed from the cluster"
        }
    }

    fileprivate var isPlanned: Bool {
        switch self {
        case .silent, .laterTerm, .noMajority, .diskStalled: false
        case .handedOver(_, let reason):
            ![.damaged, .logStalled, .backendStalled, .diskFull, .snapshotsFail].contains(reason)
        case .removed: true
        }
    }
}

extension Moonraftpb_SavedEvents {
    /// Why the process that has saved these events has ended; nil after an orderly shutdown.
    ///
    /// - Parameter next: what the next process sees of its machine.
    package func crash(seenBy next: Self) -> String? {
        if isShutDown { return nil }
        if !failure.isEmpty { return failure }
        if bootID != next.bootID { return "its machine was restarted or replaced" }
        let known = "it was killed, or ended without a message"
        // The kernel counts for the whole machine. The count of a cgroup is lost when a service or a container starts again.
        guard oomKills < next.oomKills else { return known }
        return known + "; the kernel has since killed some process for lack of memory, and its log says which"
    }
}

extension AuthChange {
    fileprivate var sentence: String {
        switch kind {
        case .authEnable: "Authentication was enabled."
        case .authDisable: "Authentication was disabled."
        case .userAdd: "The user \(name.text) was added."
        case .userDelete: "The user \(name.text) was deleted."
        case .userChangePassword: "The password of \(name.text) was changed."
        case .userGrantRole: "The role \(role.text) was granted to \(name.text)."
        case .userRevokeRole: "The role \(role.text) was revoked from \(name.text)."
        case .roleAdd: "The role \(name.text) was added."
        case .roleDelete: "The role \(name.text) was deleted."
        case .roleRevokePermission: "A permission of the role \(name.text) was revoked."
        default: "The permissions of the role \(name.text) were changed."
        }
    }
}

/// A user or an address that causes most of a member's load, and far more than it did before.
///
/// A client that is always busy, such as Kubernetes, is what the cluster is for. So a load counts as usual after an hour.
struct Flood {
    private static let minRequestsPerSecond = 500.0
    private static let minBytesPerSecond = 10e6
    /// A snapshot is many bytes for one request, and no flood.
    private static let minRequestsPerSecondForBytes = 2.0
    private static let minGrowth = 3.0
    private static let maxSeconds = 3600.0
    /// A load that a member has had from this age on may be its usual one.
    private static let startSeconds = 10.0

    let subject: LoadTable.Subject
    /// In each second.
    let requests: Double
    let bytes: Double
    /// Its part of the member's load, from 0.5 to 1.
    let share: Double
    /// The prefix that has most of the load; empty if none has.
    let prefix: [UInt8]
    /// The uptime of the member when the flood began.
    private let start: Double

    /// - Parameter previous: the flood of the last sample. It goes on although its own load has become a part of the history.
    init?(_ load: LoadTimeSeries, uptime: Double, after previous: Flood?) {
        let now = load.now
        guard now.seconds >= 2 else { return nil }
        for (measure, minimum) in [
            (\LoadTable.Amounts.requests, Self.minRequestsPerSecond), (\.bytes, Self.minBytesPerSecond),
        ] {
            guard let (subject, amounts, share) = now.busiestClient(by: measure) else { continue }
            let rate = amounts[keyPath: measure] / now.seconds
            let before = (load.earlier.rows[subject]?[keyPath: measure] ?? 0) / max(1, load.earlier.seconds)
            let start = previous.flatMap { $0.subject == subject ? $0.start : nil }
            let goesOn = start.map { $0 > Self.startSeconds && uptime - $0 < Self.maxSeconds } ?? false
            guard rate >= minimum, amounts.requests / now.seconds >= Self.minRequestsPerSecondForBytes,
                goesOn || rate >= Self.minGrowth * before
            else { continue }
            self.subject = subject
            self.share = share
            self.start = start ?? uptime
            requests = amounts.requests / now.seconds
            bytes = amounts.bytes / now.seconds
            prefix = now.majority(.prefix, by: measure)?.subject.name ?? []
            return
        }
        return nil
    }
}
