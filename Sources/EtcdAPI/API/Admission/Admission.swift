import MoonraftBase
import MoonraftKVCodec
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import NIOCore

/// Takes one request through a list of checks: it does what ``AdmissionState`` says. Confined to the request's event loop.
///
/// Usually no check waits, so the completion runs before ``run(_:_:then:)`` returns and the message is not copied.
package final class Admission {
    /// Gets the request with its user and audit trail, the reason to reject it or nil, and the message, which hooks may
    /// have changed. The message is valid only during the call. The completion must end or conclude the request.
    package typealias Completion = (Request, _ rejection: RPCStatus?, _ message: UnsafeRawBufferPointer) -> Void

    var request: Request
    let method: Method
    private(set) var state: AdmissionState
    /// For the `login` check.
    let cost: DecodingCost
    /// Set for a request that the server makes for a client. It continues after the client's call has ended.
    let client: OriginalClient?
    /// The identity that hooks see. It is kept, because a closed call no longer has it.
    var identity: CallerIdentity?
    /// The keys of the request's leases, once they are known.
    var leases: RequestLeases?
    /// The leases to which scripts have attached keys in an earlier evaluation, although the client has not named them.
    var chosenLeases: Set<Int64> = []
    /// Whether the member deletes keys by itself (``PluginRequest/isForced``).
    var isForced = false
    /// Nil if no plugin is bound to the method, and before the `identity` check.
    var evaluation: HookEvaluation?
    /// The procedure, timer or job that the request runs. The message is then not decoded.
    var script: ScriptRequest?
    /// Nil until a script's tracked reads matter.
    var attempts: Attempts?
    /// The keys for which the request has waited, or waits.
    private(set) var awaitedKeys: FollowedKeys?
    /// The call of a provider for which it waits.
    private(set) var awaitedCall: ProviderCall?

    var path: RequestPath { request.path }
    var context: LoopContext { path.context }
    var call: ServerCall { request.call }
    private var isMessageOfStream: Bool { Method(call).flow != .unary }

    /// - Parameter method: the type of the message. A service may issue requests of another method than its call's.
    init(
        _ request: Request, _ method: Method, _ checks: [AdmissionCheck], cost: DecodingCost = .low,
        for client: OriginalClient? = nil
    ) {
        self.request = request
        self.method = method
        self.cost = cost
        self.client = client
        state = AdmissionState(checks, hasReadIndex: request.hasReadIndex)
    }

    func run(_ message: UnsafeRawBufferPointer, then completion: @escaping Completion) {
        perform(state.start(), message, completion)
    }

    private func perform(
        _ first: AdmissionState.Action, _ message: UnsafeRawBufferPointer, _ completion: @escaping Completion
    ) {
        var action = first
        while true {
            switch action {
            case .run(let check):
                var decision = decide(check, message)
                switch decision {
                case .deny(.providerPending), .wait(for: .provider): decision = waitForProvider()
                case .deny(let status) where mayGetKey(after: status): decision = .wait(for: .signingKeys)
                default: break
                }
                action = state.decided(decision)
            case .wait(let dependency): return suspend(for: dependency, message, completion)
            case .admit: return finish(nil, message, completion)
            case .reject(let status): return finish(status, message, completion)
            }
        }
    }

    private func waitForProvider() -> Decision {
        awaitedCall = call.providerCalls?.takeAwaited()
        return awaitedCall == nil ? .deny(.providerPending) : .wait(for: .provider)
    }

    /// The first token after a rotation arrives before its key. A request waits for that once.
    private func mayGetKey(after denial: RPCStatus) -> Bool {
        guard let keys = path.gate?.pendingKeys.take(), awaitedKeys == nil, denial == .invalidToken else {
            return false
        }
        awaitedKeys = keys
        return true
    }

    private func suspend(
        for dependency: Decision.Dependency, _ message: UnsafeRawBufferPointer, _ completion: @escaping Completion
    ) {
        let since = call.now
        let kept = message.array
        // Each message of a stream has its own calls of providers, and a call that is closed forgets them.
        let providerCalls = isMessageOfStream ? call.providerCalls.take() : call.providerCalls
        wait(for: dependency) { [self] failure in
            call.schedule { [self] in
                call.spent(dependency.step, from: since, to: call.now)
                if let providerCalls { call.providerCalls = providerCalls }
                path.gate?.refreshIfReloaded()
                let action = state.resumed(
                    failure: failure, isAbandoned: client == nil && !call.isWanted(),
                    pluginsWereReplaced: evaluation?.isOutdated == true)
                kept.withUnsafeBytes { perform(action, $0, completion) }
            }
        }
    }

    private func finish(_ rejection: RPCStatus?, _ message: UnsafeRawBufferPointer, _ completion: @escaping Completion)
    {
        request.hasReadIndex = state.readIndex == .applied
        defer { if call.providerCalls != nil, isMessageOfStream { call.providerCalls = nil } }
        if let attempts, let writeSet = evaluation?.outcome?.writeSet {
            writeSet.retry = (attempts, retry(message.array, completion))
        }
        if let rejection {
            let status = recordRejection(rejection, message)
            return completion(request, status, message)
        }
        guard let changed = evaluation?.changedMessage else { return completion(request, nil, message) }
        request.original = message.array
        changed.withUnsafeBytes { completion(request, nil, $0) }
    }

    /// Returns what runs this admission again after a conflict. The completion is then called once more.
    private func retry(_ message: [UInt8], _ completion: @escaping Completion) -> () -> Void {
        var request = request
        request.trail = nil
        request.changes = nil
        let next = Admission(request, method, [.retry] + state.checks.drop { $0 == .retry }, for: client)
        next.identity = identity
        next.script = script
        next.attempts = attempts
        next.chosenLeases = chosenLeases
        next.isForced = isForced
        return {
            next.path.gate?.engine.conflicts.add(1, ordering: .relaxed)
            message.withUnsafeBytes { next.run($0, then: completion) }
        }
    }
}

extension Decision.Dependency {
    fileprivate var step: CallStep {
        switch self {
        case .readIndex, .readIndexIfPossible, .lease: .readIndex
        case .auditRecord: .audit
        case .provider, .otherRequests: .plugins
        case .plugins, .leaseKeys, .appliedState, .turn, .chosenLeases, .signingKeys: .queue
        }
    }
}

/// The client for whom a service makes requests, for example for a lock. Its identity is read while the call is open,
/// because a closed call no longer has it.
final class OriginalClient {
    let call: ServerCall
    /// What plugins see while authentication is off. Nil without plugins.
    let identity: CallerIdentity?
    /// The cluster's user as it was at the first request; nil while authentication is off.
    var user: SignedInUser?

    init(_ call: ServerCall, _ path: RequestPath) {
        self.call = call
        path.gate?.refreshIfReloaded()
        identity = path.access.isAuthEnabled ? nil : path.gate?.identity(call)
    }

    /// For a timer, which has no client.
    init(_ call: ServerCall, as identity: PluginIdentity) {
        self.call = call
        self.identity = .known(identity)
    }
}

// How a request waits for each ``Decision/Dependency``.

extension Admission {
    /// How long a request waits for the cluster's plugins on this member, and how often it polls for them.
    private static let pluginsTimeout = TimeAmount.seconds(10)
    private static let pluginsInterval = TimeAmount.milliseconds(5)

    /// Calls `resume` once on this event loop: with nil when the dependency is available, or with an error.
    func wait(for dependency: Decision.Dependency, then resume: @escaping (RPCStatus?) -> Void) {
        switch dependency {
        case .plugins: waitForPlugins(until: context.loop.now + Self.pluginsTimeout, resume)
        case .readIndex: context.whenReadIndexIsApplied { resume($0.map(RPCStatus.init)) }
        case .readIndexIfPossible:
            context.whenReadIndexIsApplied(timeout: context.options.leaderWait) { resume($0.map(RPCStatus.init)) }
        case .signingKeys:
            guard let awaitedKeys, let gate = path.gate else {
                preconditionFailure("a request to \(method) waits for signing keys, but has none")
            }
            gate.whenRefreshed(awaitedKeys) { resume(nil) }
        case .leaseKeys: findLeaseKeys(resume)
        case .lease:
            if isCurrent { return findLease(resume) }
            wait(for: .readIndex) { [self] failure in failure == nil ? findLease(resume) : resume(failure) }
        case .appliedState, .chosenLeases:
            keepSideEffects()
            if dependency == .appliedState { attempts?.needsAppliedState = true }
            resume(nil)
        case .provider:
            guard let awaitedCall, let gate = path.gate else {
                preconditionFailure("a request to \(method) waits for a provider, but has made no call")
            }
            if state.check.runsHooks { keepSideEffects() }
            gate.whenFinished(awaitedCall) { resume(nil) }
        case .otherRequests:
            // A task that is due at once would run before the loop reads its sockets.
            let loop = context.loop
            loop.eventLoop.assumeIsolated().scheduleTask(in: .microseconds(100)) { loop.batch { resume(nil) } }
        case .turn:
            guard let attempts, let seniority = attempts.seniority, let queue = path.gate?.conflicts else {
                preconditionFailure("a request to \(method) waits for its turn, but has not been evaluated")
            }
            queue.wait(attempts.footprint, seniority: seniority, until: attempts.deadline) { [context] isInTime in
                resume(isInTime ? nil : context.isStopping ? RPCStatus(NodeError.stopped) : attempts.timeout)
            }
        case .auditRecord:
            guard let record = evaluation?.outcome?.requiredRecord, let gate = path.gate else {
                preconditionFailure("a request to \(method) waits for an audit record, but has none")
            }
            gate.outbox.whenWritten(record, resume)
        }
    }

    /// Prepares a new evaluation, which must not repeat what the hooks have done.
    private func keepSideEffects() {
        let attempts = attempts ?? Attempts(call)
        self.attempts = attempts
        if let evaluation { attempts.sideEffects = evaluation.state.sideEffects }
    }

    private func waitForPlugins(until deadline: NIODeadline, _ resume: @escaping (RPCStatus?) -> Void) {
        let loop = context.loop
        loop.eventLoop.assumeIsolated().scheduleTask(in: Self.pluginsInterval) { [self] in
            loop.batch {
                guard let gate = path.gate, gate.isOutdated else { return resume(nil) }
                if gate.hasFailedToLoad || loop.now > deadline { return resume(.pluginsMissing) }
                waitForPlugins(until: deadline, resume)
            }
        }
    }

    // MARK: Leases

    private func findLeaseKeys(_ resume: @escaping (RPCStatus?) -> Void) {
        let ids = Set(evaluation?.leaseIDs ?? []).union(chosenLeases)
        guard let detail = evaluation?.leaseDetail, !ids.isEmpty else {
            preconditionFailure("a request to \(method) waits for the keys of leases, but uses none")
        }
        var found = RequestLeases(method, detail)
        var failure: RPCStatus?
        var outstanding = ids.count
        for id in ids {
            context.keys(ofLease: id, for: evaluation?.identity.user ?? "", detail) { [self] result in
                switch result {
                case .success(let keys): found.add(id, keys)
                case .failure(let status): failure = status
                }
                outstanding -= 1
                guard outstanding == 0 else { return }
                leases = found
                resume(failure)
            }
        }
    }

    /// Finds the keys of the lease that a hook has asked for on this member, and asks the leader for its remaining time.
    private func findLease(_ resume: @escaping (RPCStatus?) -> Void) {
        guard let evaluation, let id = evaluation.wantedLease else {
            preconditionFailure("a request to \(method) waits for a lease, but no hook has asked for one")
        }
        func found(_ lease: PluginLease?) {
            evaluation.supply(lease)
            resume(nil)
        }
        context.keys(ofLease: id, .keys(atMost: PluginRequest.maxLeaseKeys)) { [context] result in
            let lease: LeaseKeys
            switch result {
            case .success(let known?): lease = known
            case .success(nil): return found(nil)
            case .failure(let status): return resume(status)
            }
            let keys = lease.attached
            let query = PendingQuery<LeaseStatus?>(loopIndex: context.loop.index) { response in
                switch response {
                case .success(let status):
                    found(
                        status.map {
                            PluginLease(
                                ttl: $0.grantedTTLSeconds, remaining: $0.remainingSeconds ?? 0, keyCount: keys.count,
                                keys: keys.isComplete ? keys.keys : nil, owner: lease.owner)
                        })
                case .failure(let error): resume(RPCStatus(error))
                }
            }
            if !context.node.leaseTimeToLive(id, withKeys: false, query, context.turns) { resume(.tooManyRequests) }
        }
    }

}
