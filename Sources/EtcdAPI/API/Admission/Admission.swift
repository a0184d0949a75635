import MoonraftBase
import MoonraftKVCodec
import MoonraftPluginRuntime
import MoonraftRPC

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
    /// Whether an `authz` hook has rejected the ranges that cover the keys of the leases.
    var needsEachLeaseKey = false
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
        case .plugins, .leaseKeys, .appliedState, .turn, .chosenLeases, .eachLeaseKey, .signingKeys: .queue
        }
    }
}
