// How a request waits for each ``Decision/Dependency``.

import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftReplica
import MoonraftStateMachine
import NIOCore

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
        case .appliedState, .chosenLeases, .eachLeaseKey:
            keepSideEffects()
            if dependency == .eachLeaseKey { needsEachLeaseKey = true }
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
        guard let detail = evaluation?.leaseDetail(needsEachKey: needsEachLeaseKey), !ids.isEmpty else {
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
