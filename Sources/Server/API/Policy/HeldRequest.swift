// The state of a request that waits between two hooks.

import KVCodec
import Plugins
import RPC

/// The progress of a request through its hooks.
struct HookProgress {
    /// The current stage, and the position in its chain at which to continue.
    private(set) var stage = PluginHook.authz
    private(set) var place = 0
    private(set) var warnings: [String] = []
    /// Whether hooks changed the operations, and the new message after the last `admit_mutate` hook.
    var isChanged = false
    var changed: [UInt8]?

    /// The hooks before this place have accepted the request.
    mutating func skip(to stage: PluginHook, place: Int) { (self.stage, self.place) = (stage, place) }

    /// Applies the decision of a stage.
    ///
    /// - Returns: nil if the next stage follows.
    mutating func take(_ decision: Decision, then next: PluginHook) -> HookOutcome? {
        switch decision {
        case .allow(let more):
            if !more.isEmpty { warnings += more }
            (stage, place) = (next, 0)
            return nil
        case .deny(let code, let text): return .denied(RPCStatus(denial: code, text))
        case .needsReadPoint(let place, let more):
            warnings += more
            self.place = place
            return .needsReadPoint
        }
    }
}

/// The result of a request's hooks.
enum HookOutcome {
    case allowed
    case denied(RPCStatus)
    /// A hook must wait for a read point or a lease.
    case needsReadPoint
}

/// A request that waits for its read point.
final class HeldRequest {
    let method: Method
    let caller: CallerIdentity
    let leases: LeaseAnswer?
    /// Whether the request continues after its call has ended.
    let outlivesCall: Bool
    /// Nil before the first hook.
    var halfway: Halfway?

    /// The state after the first hooks.
    struct Halfway {
        let entry: AuditEntry
        let identity: PluginIdentity
        let progress: HookProgress
        /// What these hooks require for the write.
        let requirements: [RequestRequirements.Item]
        /// When the hooks started, in monotonic nanoseconds.
        let started: UInt64
        /// The generation of the plugin set that ran these hooks.
        let generation: UInt64
        /// Whether the hooks have the store of a read point already, and wait only for a lease.
        let hasReadPoint: Bool
        /// What the stopped hook keeps for its next run.
        var replay: HookReplay
    }

    init(
        _ method: Method, _ caller: CallerIdentity, leases: LeaseAnswer?, outlivesCall: Bool, _ halfway: Halfway?
    ) {
        self.method = method
        self.caller = caller
        self.leases = leases
        self.outlivesCall = outlivesCall
        self.halfway = halfway
    }
}
