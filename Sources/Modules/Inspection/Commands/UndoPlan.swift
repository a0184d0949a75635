import FoundationEssentials
import Moonraft
import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftProgress
import MoonraftWire
import SwiftProtobuf

/// The writes that make some keys what they were.
struct UndoPlan {
    /// One key that differs. At least one side exists.
    struct Step {
        let key: Data
        /// The key as the preview has seen it.
        let now: Mvccpb_KeyValue?
        /// The key as it shall be.
        var then: Mvccpb_KeyValue?

        /// The write happens only while this holds. A key that does not exist has revision 0.
        var condition: Etcdserverpb_Compare {
            .with {
                $0.key = key
                $0.target = .mod
                $0.modRevision = now?.modRevision ?? 0
            }
        }

        var write: Etcdserverpb_RequestOp {
            guard let then else { return .with { $0.requestDeleteRange.key = key } }
            return .with {
                $0.requestPut.key = key
                $0.requestPut.value = then.value
                $0.requestPut.lease = then.lease
            }
        }

        var hasLease: Bool { now?.lease ?? 0 != 0 || then?.lease ?? 0 != 0 }

        func isDone(in present: Mvccpb_KeyValue?) -> Bool {
            (present?.value, present?.lease) == (then?.value, then?.lease)
        }

        /// Deletes come first, the youngest key first. Then come the puts, the oldest key first. So an object of Kubernetes returns after
        /// its namespace and its owner, without which the controllers would delete it again.
        var rank: [UInt8] {
            let age = then?.createRevision ?? ~(now?.createRevision ?? 0)
            return [then == nil ? 0 : 1] + withUnsafeBytes(of: age.bigEndian, Array.init) + key
        }

        var name: String { TerminalText.escaped(key) }

        fileprivate var line: String {
            func size(_ pair: Mvccpb_KeyValue?) -> String { ByteSize.text(UInt64(pair?.value.count ?? 0)) }
            let note = hasLease ? ", although its lease is alive" : ""
            if now == nil { return "+ \(name) (\(size(then)))\(note)" }
            return then == nil ? "- \(name)\(note)" : "~ \(name) (\(size(now)) to \(size(then)))\(note)"
        }
    }

    /// Why a key that differs stays as it is, in the order of the preview.
    enum Omission: UInt8 {
        /// It would never expire.
        case endedLease
        /// A living client may hold it as a lock, or may have released it.
        case liveLease
        case changedSincePreview

        func line(for step: Step) -> String {
            let reason =
                switch self {
                case .liveLease: "its lease is alive"
                case .endedLease: "its lease is gone"
                case .changedSincePreview: "it has changed since the preview"
                }
            return "! \(step.name) stays as it is, because \(reason)"
        }
    }

    /// What the operator permits for keys with a lease.
    struct LeaseRules {
        var includesLive = false
        /// Whether a key whose lease has ended returns without a lease.
        var makesPermanent = false
    }

    typealias Lines = SortedSpool<Google_Protobuf_StringValue>

    let rules: LeaseRules
    let previewRevision: Int64
    /// The preview: one line for each step, and one for each key that is left out.
    let stepLines = Lines()
    let omittedLines = Lines()
    private(set) var createdCount = 0
    private(set) var deletedCount = 0
    private(set) var omittedCounts: [Omission: Int] = [:]
    private(set) var isForKubernetes = false

    var stepCount: Int { stepLines.count }

    /// Adds a key that differs to the preview. Returns its step, unless the key stays as it is.
    ///
    /// - Parameter hasLeaseEnded: whether the lease that the key had then no longer exists.
    mutating func add(_ difference: Step, hasLeaseEnded: Bool) throws(CommandError) -> Step? {
        var step = difference
        if hasLeaseEnded {
            // The same value has been written again, by its owner under a new lease or by an earlier undo.
            if step.now?.value == step.then?.value { return nil }
            guard rules.makesPermanent else { return try omit(step, .endedLease) }
            step.then?.lease = 0
        }
        if step.hasLease, !rules.includesLive { return try omit(step, .liveLease) }
        if step.now?.modRevision ?? 0 > previewRevision { return try omit(step, .changedSincePreview) }
        try stepLines.append(.init(step.line), rank: step.rank)
        if step.now == nil { createdCount += 1 }
        if step.then == nil { deletedCount += 1 }
        if step.key.starts(with: "/registry/".utf8) { isForKubernetes = true }
        return step
    }

    private mutating func omit(_ step: Step, _ reason: Omission) throws(CommandError) -> Step? {
        try omittedLines.append(.init(reason.line(for: step)), rank: [reason.rawValue] + step.rank)
        omittedCounts[reason, default: 0] += 1
        return nil
    }
}

/// A spool keeps a step as the event that its write causes.
extension UndoPlan.Step {
    init(_ event: Mvccpb_Event) {
        self.init(
            key: event.kv.key, now: event.hasPrevKv ? event.prevKv : nil, then: event.type == .put ? event.kv : nil)
    }

    /// It lacks the value that is replaced, because only the preview needs that.
    ///
    /// - Parameter revision: that of the write, once it has happened.
    func event(at revision: Int64 = 0) -> Mvccpb_Event {
        .with {
            $0.type = then == nil ? .delete : .put
            $0.kv = then ?? .with { $0.key = key }
            $0.kv.modRevision = revision
            if let now { $0.prevKv.modRevision = now.modRevision }
        }
    }
}
