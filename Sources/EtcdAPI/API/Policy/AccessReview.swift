// Asks the plugins again about streams that they have admitted (docs/operating/security.md, "When access ends").
//
// A change of the cluster's users and roles is an event, which streams handle at once. Nothing announces that a token has
// expired, or that a hook would now decide differently.

import MoonraftBase
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads
import NIOCore

/// A stream that continues to send data after its admission.
package protocol ReviewedStream: AnyObject {
    /// Ends what its caller may no longer get.
    func review(_ access: Result<CurrentAccess, RPCStatus>, _ call: ServerCall)
}

/// The caller of a stream as it is now.
package struct CurrentAccess {
    fileprivate let gate: PolicyGate
    fileprivate let call: ServerCall
    fileprivate let identity: PluginIdentity
    /// Nil while authentication is off.
    package let user: SignedInUser?

    /// Call it within ``RequestPath/decide(for:_:then:)``, because a hook may wait for a provider.
    ///
    /// - Returns: ``RPCStatus/invalidToken`` if a hook has failed, so that the client tries a new admission.
    package func rejection(of request: PluginRequest) -> RPCStatus? {
        if let user, !request.ops.allSatisfy({ user.mayRead($0.key, $0.rangeEnd) }) { return .permissionDenied }
        guard gate.plugins.set.selects(request.rpc).contains(.authz) else { return nil }
        // No client has made a request, so the hooks must have no side effects.
        let chain = gate.dryRunPlugins
        chain.beginRequest(providerCalls: gate.providerCalls(of: call))
        // A limit on new streams must neither end this one, nor hide the denial of a later hook.
        chain.scope.ignoresCounts = true
        defer { chain.scope.ignoresCounts = false }
        switch chain.authorize(request, identity) {
        case .deny: return chain.records.last?.verdict == .error ? .invalidToken : .permissionDenied
        case .wait(for: .provider): return .providerPending
        case .allow, .wait: return nil
        }
    }

    /// The plugins may now map the credential to other roles. Later changes of roles must be checked against those.
    package func update(_ caller: inout Caller?) {
        if let current = user?.caller, current.principal != caller?.principal { caller = current }
    }
}

extension Result<CurrentAccess, RPCStatus> {
    package func rejection(of request: PluginRequest) -> RPCStatus? {
        switch self {
        case .success(let access): access.rejection(of: request)
        case .failure(let status): status
        }
    }
}

/// The reviewed streams of one event loop. Confined to that loop.
package final class AccessReview {
    private final class Entry {
        let call: ServerCall
        let stream: any ReviewedStream
        /// Set if the cluster has issued the token. As in etcd, the stream outlives that token.
        let tokenHolder: AuthName?
        /// The generation of the plugins at the admission, or at the last review.
        var generation: UInt64
        /// The first review learns when the token expires.
        var due = NIODeadline.distantPast
        var isScheduled = false

        init(_ call: ServerCall, _ stream: any ReviewedStream, tokenHolder: AuthName?, generation: UInt64) {
            self.generation = generation
            self.call = call
            self.stream = stream
            self.tokenHolder = tokenHolder
        }
    }

    /// How late an expiry or a reload is noticed.
    private static let tickInterval = TimeAmount.seconds(1)
    /// How late any other change is noticed, such as one of a key that a hook reads.
    private static let reviewSeconds = 10.0

    private let gate: PolicyGate
    private let access: AccessControl
    private var entries: [ObjectIdentifier: Entry] = [:]
    private var timer: Scheduled<Void>?

    init(_ gate: PolicyGate, _ access: AccessControl) {
        self.gate = gate
        self.access = access
    }

    /// Call it after each admission of the stream.
    package func add(_ stream: any ReviewedStream, _ call: ServerCall, admittedAs caller: Caller?) {
        guard call.isOpen else { return }
        let holder = access.hasClusterToken(call) ? caller?.user : nil
        if let entry = entries[ObjectIdentifier(call)], holder == nil || entry.tokenHolder != nil { return }
        entries[ObjectIdentifier(call)] = Entry(call, stream, tokenHolder: holder, generation: gate.generation)
        scheduleTick()
    }

    /// Whether the rejected credential of a call was once valid, so that a new stream may have a new one.
    func hasOutlivedCredential(_ call: ServerCall) -> Bool {
        if let entry = entries[ObjectIdentifier(call)] { return entry.tokenHolder == nil }
        guard call.bearerToken == nil, let certificate = call.workload else { return false }
        return certificate.expires <= timeSince1970().inSeconds
    }

    package func remove(_ call: ServerCall) { entries[ObjectIdentifier(call)] = nil }

    private func scheduleTick() {
        guard timer == nil, !entries.isEmpty else { return }
        let loop = gate.context.loop
        timer = loop.eventLoop.assumeIsolated().scheduleTask(in: Self.tickInterval) { [self] in
            timer = nil
            loop.batch { reviewStreams(dueAt: .now()) }
            scheduleTick()
        }
    }

    func reviewStreams(dueAt now: NIODeadline) {
        gate.refreshIfReloaded()
        // The previous set may allow what the active one denies. The clients resume on another member.
        if gate.isOutdated, gate.hasFailedToLoad {
            for entry in entries.values where entry.call.isOpen {
                entry.stream.review(.failure(.pluginsMissing), entry.call)
            }
        }
        for entry in entries.values
        where !entry.isScheduled && (entry.generation != gate.generation || entry.due <= now) {
            entry.isScheduled = true
            entry.call.schedule { [self] in review(entry) }
        }
    }

    private func review(_ entry: Entry) {
        entry.isScheduled = false
        guard entry.call.isOpen else { return }
        let set = gate.plugins.set
        let hasHooks = set.hasAuthn || set.selects(.watch).union(set.selects(.status)).contains(.authz)
        let wasReloaded = exchange(&entry.generation, with: gate.generation) != gate.generation
        entry.due = .distantFuture
        // After a reload, the plugin that has admitted the caller may be gone.
        guard hasHooks || wasReloaded else { return }
        gate.decide(for: entry.call) { [self] in
            Result { () throws(RPCStatus) in try currentAccess(of: entry) }
        } then: { result in
            // A stream that needs no credential outlives a rejected one, and may need it for its next watcher.
            if hasHooks {
                let expires = try? result.get().expires
                let remaining = max(0, (expires ?? .infinity) - timeSince1970().inSeconds)
                // After a reload all streams would stay in step, and their calls would overload a provider.
                let interval = Self.reviewSeconds * (set.hasProviders ? .random(in: 0.5...1) : 1)
                entry.due = .now() + TimeAmount(.seconds(min(remaining, interval)))
            }
            if entry.call.isOpen { entry.stream.review(result.map(\.0), entry.call) }
        }
    }

    /// Needs no read index: a member that lags sends only data that is as old as its rules.
    private func currentAccess(of entry: Entry) throws(RPCStatus) -> (CurrentAccess, expires: Double?) {
        let call = entry.call
        func of(_ user: SignedInUser?) throws(RPCStatus) -> CurrentAccess {
            guard let user else { throw .invalidToken }
            return CurrentAccess(gate: gate, call: call, identity: gate.identity(of: user, call), user: user)
        }
        if access.isAuthEnabled, let name = entry.tokenHolder { return (try of(access.user(name)), nil) }
        guard let identity = try gate.resolve(gate.identity(call), hasReadIndex: true)?.get() else {
            throw .invalidToken
        }
        if access.isAuthEnabled { return (try of(access.user(of: call, isCurrent: true)?.get()), identity.expires) }
        return (CurrentAccess(gate: gate, call: call, identity: identity, user: nil), identity.expires)
    }
}
