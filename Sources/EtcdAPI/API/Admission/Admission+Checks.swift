// The checks of an admission. Each runs again after it has waited, so it must not have an effect before its wait.

import MoonraftBase
import MoonraftPluginRuntime
import MoonraftStateMachine
import NIOCore

extension Admission {
    func decide(_ check: AdmissionCheck, _ message: UnsafeRawBufferPointer) -> Decision {
        switch check {
        case .decodingCost: cost == .low ? .allow : path.checkDecodingCost(call, cost, isCurrent: isCurrent)
        case .size: checkSize(message)
        case .plugins: checkPlugins()
        case .call: checkCall(message)
        case .current: isCurrent ? .allow : .wait(for: .readIndex)
        case .user: checkUser(message)
        case .credential: checkCredential()
        case .administrator: checkAdministrator(message)
        case .identity: beginEvaluation(message)
        case .leaseKeys: attachLeaseKeys()
        case .authz: evaluation?.authorize() ?? .allow
        case .script: evaluation?.runScript() ?? .allow
        case .conflicts: checkConflicts(message)
        case .retry: attempts?.hopelessness.map(Decision.deny) ?? .wait(for: .turn)
        case .admitMutate: mutate(message)
        case .chosenLeases: checkChosenLeases()
        case .admitValidate: evaluation?.validate(message) ?? .allow
        case .audit: recordDecision()
        case .permissions: checkPermissions(message)
        }
    }

    /// Whether this member has applied everything that was acknowledged before the request arrived.
    var isCurrent: Bool { state.readIndex == .applied || context.isReadable(serializable: false) }

    // MARK: The member and the call

    private func checkPlugins() -> Decision {
        guard let gate = path.gate else { return .allow }
        if gate.isOutdated { return gate.hasFailedToLoad ? .deny(.pluginsMissing) : .wait(for: .plugins) }
        request.activation = gate.activation
        return .allow
    }

    private func checkCall(_ message: UnsafeRawBufferPointer) -> Decision {
        guard let status = path.rejection(call) ?? path.operationCountError(call, message) else { return .allow }
        return denyBeforeUserCheck(status)
    }

    private func checkSize(_ message: UnsafeRawBufferPointer) -> Decision {
        guard let status = context.sizeError(method, message) else { return .allow }
        // As in etcd, an error about the member comes first.
        return denyBeforeUserCheck(path.rejection(call) ?? status)
    }

    /// The audit record still names the user.
    private func denyBeforeUserCheck(_ status: RPCStatus) -> Decision {
        if path.access.isAuthEnabled { request.user = path.access.userIfKnown(call) }
        return .deny(status)
    }

    // MARK: Users and roles

    private func checkUser(_ message: UnsafeRawBufferPointer) -> Decision {
        let access = path.access
        guard access.isAuthEnabled else { return .allow }
        guard access.needsUser(method) else {
            // Plugins still see the caller.
            request.user = access.userIfKnown(call)
            return .allow
        }
        let canDecideNow = isCurrent || state.readIndex == .unavailable
        let isServedWithoutLeader = method.isServedWithoutLeader(message)
        // Without a leader, the member cannot know whether permissions have changed. It then uses its local copy.
        let trustsItsState = canDecideNow || (isServedWithoutLeader && !context.status.hasLeader)
        let (decision, user) =
            client?.user.map { access.authorize(again: $0, method, message, isCurrent: trustsItsState) }
            ?? access.authorize(call, method, message, isCurrent: trustsItsState)
        // A denial must wait too, because the next leader may know of a permission that this member has not applied.
        guard decision.isAllowed || canDecideNow else {
            return .wait(for: isServedWithoutLeader ? .readIndexIfPossible : .readIndex)
        }
        request.user = user
        return decision
    }

    /// The `user` check does not cover a request that the service has made, that a hook has changed, or that has waited
    /// since that check.
    private func checkPermissions(_ message: UnsafeRawBufferPointer) -> Decision {
        if let changed = evaluation?.changedMessage {
            return Decision(rejection: changed.withUnsafeBytes { request.rejection(method, $0) })
        }
        guard method != Method(call) || state.hasWaited else { return .allow }
        return Decision(rejection: request.rejection(method, message))
    }

    /// Only root passes the `user` check for an administrative method.
    private func checkAdministrator(_ message: UnsafeRawBufferPointer) -> Decision {
        // These callers do not depend on any plugin, so they can repair a cluster whose plugins do not load.
        if request.user != nil || (call.isRootByConnection && !path.access.isAuthEnabled) { return .allow }
        // A member that lags may not know yet that the cluster authenticates its clients.
        if !isCurrent && state.readIndex != .unavailable {
            if !method.isServedWithoutLeader(message) { return .wait(for: .readIndex) }
            if context.status.hasLeader { return .wait(for: .readIndexIfPossible) }
        }
        // The operator must be able to replace a set that does not load, unless it might have denied this caller
        // access.
        if path.gate?.engine.loadFailure.load(ordering: .relaxed) != .administratorsKnown {
            let plugins = checkPlugins()
            guard plugins.isAllowed else { return plugins }
        }
        return Decision(rejection: path.administratorRejection(call))
    }

    // MARK: Plugins

    private func checkCredential() -> Decision {
        guard request.user == nil, case .failure(let status) = path.gate?.identify(call, isCurrent: true) else {
            return .allow
        }
        return .deny(status)
    }

    private func beginEvaluation(_ message: UnsafeRawBufferPointer) -> Decision {
        evaluation = nil
        // An earlier evaluation may have waited, and a lease ends with exactly the keys that its hooks have seen.
        leases = nil
        guard let gate = path.gate, script != nil || isForced || gate.selects(method), let kind = method.pluginKind
        else {
            return .allow
        }
        let claimed =
            identity ?? request.user.map { .known(gate.identity(of: $0, call)) } ?? client?.identity
            ?? gate.identity(call)
        identity = claimed
        let caller: PluginIdentity
        switch gate.resolve(claimed, hasReadIndex: isCurrent) {
        case .success(let found): caller = found
        case .failure(let status): return .deny(status)
        case nil: return .wait(for: .readIndex)
        }
        if !caller.user.isEmpty, request.user == nil, !isForced {
            call.trustConnection()
            call.identify(user: caller.user, roles: caller.roles)
        }
        do {
            var decoded = if let script { script.call.request } else { try RequestOps.request(method, kind, message) }
            if isForced, decoded.rpc == .leaseRevoke { decoded = .expiry(of: decoded.lease) }
            decoded.isForced = isForced
            evaluation = HookEvaluation(
                gate, method, decoded, caller, script: script, user: request.user, calledMethod: Method(call))
            return .allow
        } catch {
            return .deny(.undecodable(error))
        }
    }

    private func attachLeaseKeys() -> Decision {
        guard let evaluation else { return .allow }
        if leases == nil, evaluation.needsLeaseKeys || !chosenLeases.isEmpty {
            // Renewals are frequent, and slightly outdated keys do no harm to them.
            return .wait(for: isCurrent || method == .leaseKeepAlive ? .leaseKeys : .readIndex)
        }
        if isForced, let attempts, NIODeadline.now() >= attempts.deadline { return .deny(.scriptsTooSlow) }
        evaluation.begin(leases, hasReadIndex: isCurrent, attempts, for: call)
        return .allow
    }

    private func mutate(_ message: UnsafeRawBufferPointer) -> Decision {
        guard let evaluation else { return .allow }
        let decision = evaluation.mutate(message)
        if decision.isAllowed, let chosen = evaluation.requestClass { call.requestClass = chosen }
        return decision
    }

    /// Roles are checked at apply, but an `authz` hook has decided before the scripts chose their leases.
    private func checkChosenLeases() -> Decision {
        guard let unchecked = evaluation?.uncheckedLeases, !unchecked.isEmpty else { return .allow }
        chosenLeases.formUnion(unchecked)
        guard chosenLeases.count <= Self.maxChosenLeases else {
            return .deny(
                RPCStatus(
                    .failedPrecondition,
                    "moonraft: scripts attach keys to more than \(Self.maxChosenLeases) leases that the request does not name"
                ))
        }
        return .wait(for: .chosenLeases)
    }

    private static let maxChosenLeases = 128

    private func checkConflicts(_ message: UnsafeRawBufferPointer) -> Decision {
        guard let evaluation else { return .allow }
        if evaluation.hasReads, attempts == nil { attempts = Attempts(call) }
        return evaluation.checkConflicts(attempts, messageBytes: script == nil ? message.count : 0)
    }

    private func recordDecision() -> Decision {
        request.identity = evaluation.map { .known($0.identity) } ?? client?.identity
        guard let evaluation, let number = path.gate?.outbox.nextRequestNumber() else { return .allow }
        request.number = number
        if !state.warnings.isEmpty { request.context.observer.warn(call, state.warnings) }
        evaluation.noteTimes(on: call)
        request.trail = evaluation.record(state.rejection, number: number, traceID: call.trace?.id)
        request.changes = evaluation.outcome?.changes
        return evaluation.outcome?.requiredRecord == nil ? .allow : .wait(for: .auditRecord)
    }

    // MARK: Rejections

    /// Logs a rejection, and gives the request an audit trail if it has none. Returns the status for the client.
    func recordRejection(_ status: RPCStatus, _ message: UnsafeRawBufferPointer) -> RPCStatus {
        let check = state.check
        // Without its user, the plugins would be asked about a token of the cluster, and would log it as unknown.
        let isUserUnchecked = status == .abandoned && path.access.isAuthEnabled
        let user = request.user ?? (isUserUnchecked ? path.access.userIfKnown(call) : nil)
        // A request that failed the `decodingCost` check is too costly to decode.
        let decodable = check == .decodingCost ? UnsafeRawBufferPointer(start: nil, count: 0) : message
        if evaluation?.outcome == nil {
            // The `authn` hooks must not see, and log, an invalid token twice.
            request.trail = path.gate?.trail(
                call, method, decodable, user, isAllowed: false, asksPlugins: !status.isOfCredential)
        }
        if status == .abandoned { return status }
        switch check {
        case .decodingCost, .administrator: path.logDenial(call, method, nil, rule: status.message)
        case .user:
            path.logDenial(call, method, message, status, user)
            // As in etcd, every user gets the same error for an invalid request. Without a user it is not checked.
            if user != nil, let error = context.validationError(method, message) { return error }
        default: break
        }
        return status
    }
}

extension RPCStatus {
    static let scriptsTooSlow = RPCStatus(.deadlineExceeded, "moonraft: the scripts have not finished in time")
    package static let pluginsMissing = RPCStatus(
        .unavailable, "moonraft: this member has not loaded the plugins of the cluster; see its log",
        reason: .memberNotServing)
}
