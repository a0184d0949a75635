// Rules are a layer on the admission hooks: a run takes the place of one call of a hook, and has the same results.
//
// It calls each rule once for each change, with a budget of its own. A rule that has to wait is stopped like a hook, and the
// run begins again. A run through many keys also pauses, so that the event loop can serve other clients. It then notes its
// progress, and later begins from there.

import CMoonraftLua
import MoonraftStateMachine
import MoonraftText

/// The rules of one plugin for `admit_mutate` or `admit_validate`, on the request in a scope.
struct RuleRun {
    private static let maxNanosecondsWithoutPause: UInt64 = 5_000_000
    /// A transaction of the usual size never pauses.
    private static let minChangesForPause = 129

    private let hook: PluginHook
    private let vm: PluginVM
    private let scope: HookScope
    private let rules: RuleList
    private var plugin: LoadedPlugin { vm.plugin }

    init(_ hook: PluginHook, _ vm: PluginVM, _ scope: HookScope) throws(PluginVM.Failure) {
        self.hook = hook
        self.vm = vm
        self.scope = scope
        rules = try vm.rules(for: hook)
    }

    func run() throws(PluginVM.Failure) -> PluginVM.Return {
        let start = moonraft_monotonic_nanoseconds()
        defer {
            scope.rules.change = nil
            scope.rules.requestWrites = nil
            scope.rules.judgesLargeDelete = false
            vm.lastNanoseconds = moonraft_monotonic_nanoseconds() - start
        }
        if scope.request.hidesEndingKeys { return vm.reject(PluginRequest.tooManyEndingKeys) }
        let result: PluginVM.Return
        do {
            result = try judgeAll(since: start)
        } catch let failure as PluginVM.Failure {
            throw failure
        } catch TrackedStore.Failure.needsAppliedState where scope.storeView != nil {
            return .stopped
        } catch {
            result = vm.reject(Self.reason(error as? TrackedStore.Failure))
        }
        if scope.storeView?.takeDamage() == true {
            throw scope.report(PluginVM.Failure(kind: .lua, message: "a stored record is damaged"), of: hook, plugin)
        }
        return result
    }

    private static func reason(_ failure: TrackedStore.Failure?) -> String {
        switch failure {
        case .rangeTooWide:
            "rules judge at most \(ChangeFinder.maxDeletedKeys) deleted keys; \(ChangeFinder.adviceToSplit)"
        case .tooManyReads: "rules read at most \(PluginWriteSet.maxReads) keys and ranges; split the request"
        case .compareTooWide: "rules cannot follow a compare of more than \(TrackedStore.maxRangeKeys) keys"
        default: "the store cannot be read here"
        }
    }

    private func judgeAll(since start: UInt64) throws -> PluginVM.Return {
        let (changes, first) = try begin()
        let isLong = changes.count >= Self.minChangesForPause
        scope.rules.judgesLargeDelete = isLong && scope.request.ops[changes[0].position].kind == .deleteRange
        for next in first..<changes.count {
            if isLong, next > first, scope.state.mayPause, scope.state.hasReadIndex,
                moonraft_monotonic_nanoseconds() - start > Self.maxNanosecondsWithoutPause
            {
                scope.replay.pause(
                    at: RuleProgress(
                        changes: changes, next: next, editedOps: scope.isChanged ? scope.request.ops : nil,
                        notes: scope.notes, requestWrites: scope.rules.requestWrites))
                scope.notes.isPaused = true
                scope.state.hasPaused = true
                return .stopped
            }
            let result = try judge(changes[next])
            guard case .accepted = result else { return result }
        }
        return .accepted
    }

    private func begin() throws(TrackedStore.Failure) -> (changes: [KeyChange], first: Int) {
        guard let progress = scope.replay.progress else {
            let finder = ChangeFinder(request: scope.request, isFinal: hook == .admitValidate) {
                () throws(TrackedStore.Failure) in
                try scope.storeBeforeRequest(for: plugin)
            }
            return (try finder.changes(in: rules.intervals), 0)
        }
        scope.notes = progress.notes
        scope.addedBytes = (scope.request.added + progress.notes.added).reduce(0) { $0 + $1.bytes }
        scope.rules.requestWrites = progress.editedOps == nil ? progress.requestWrites : nil
        if let ops = progress.editedOps {
            scope.request.ops = ops
            scope.isChanged = true
            scope.showOps()
        }
        return (progress.changes, progress.next)
    }

    private func judge(_ change: KeyChange) throws -> PluginVM.Return {
        let isPut = scope.request.ops[change.position].kind == .put
        let cause: ChangeCause =
            scope.request.ops[change.position].author != nil
            ? .plugin : scope.request.endsLease || scope.request.isForced ? .lease : .client
        scope.notes.judgedKey = change.key
        scope.rules.change = ShownChange(change: change, new: isPut ? .written : .missing, cause: cause)
        let result = try askRules(about: change.key)
        // The key ends in any case, and the writes that rules add for the other keys must not be lost.
        if case .rejected = result, cause == .lease, scope.request.isForced {
            if !scope.isDryRun, plugin.mode == .enforce {
                plugin.shared.failed(hook, .step)
                plugin.missedEnd("its rule cannot reject an expiry (\(scope.logged(vm.reason)))")
            }
            return .accepted
        }
        guard case .accepted = result, hook == .admitValidate, isPut, try scope.lease(of: .written, for: plugin) != 0
        else { return result }

        // An expiry cannot be rejected, so this is the time to ask about it.
        scope.rules.change = scope.rules.change?.endOfLease
        scope.visibleWrites = [PluginOp(kind: .deleteRange, key: change.key)]
        defer { scope.visibleWrites = [] }
        let atTheEnd = try askRules(about: change.key)
        guard case .rejected = atTheEnd else { return atTheEnd }
        return vm.reject(vm.reason + " (the key's lease would delete it)", code: vm.rejectionCode)
    }

    private func askRules(about key: [UInt8]) throws -> PluginVM.Return {
        let tolerates = hook == .admitValidate && plugin.binding.toleratesExisting
        for (rule, function) in rules.items where rule.covers(key) {
            let result = tolerates ? try askTolerantly(function) : try ask(function)
            guard case .accepted = result else { return result }
        }
        return .accepted
    }

    private func ask(_ function: Int32) throws(PluginVM.Failure) -> PluginVM.Return {
        guard let shown = scope.rules.change else { preconditionFailure("a rule is asked about no change") }
        var arguments = LuaEncoder()
        arguments.reserveCapacity(shown.change.key.count + 32)
        if shown.isKnownToLua {
            arguments.add(.null)
        } else {
            shown.change.key.withUnsafeBytes { arguments.add(string: $0) }
            arguments.add(.boolean(shown.new != .missing))
        }
        scope.rules.change?.isKnownToLua = true
        return try vm.call(
            hook, MOONRAFT_HANDLE_ID, data: arguments.bytes,
            rule: (function, bytes: shown.change.key.count + shown.bytesRead))
    }

    // MARK: Old data

    /// Accepts an update that a rule rejects, if it rejects the stored pair for the same reason.
    private func askTolerantly(_ function: Int32) throws -> PluginVM.Return {
        let (result, isAboutPair) = try askNotingInputs(function)
        guard case .rejected = result, isAboutPair, let sides = scope.rules.change.map({ [$0.old, $0.new] }),
            sides.contains(.written), try scope.storedPair(for: plugin) != nil,
            try sides[1] == .written || scope.lease(of: .stored, for: plugin) != 0, let shown = scope.rules.change
        else { return result }
        let reason = vm.reason
        let code = vm.rejectionCode
        scope.rules.change = shown.withStoredPair
        defer { scope.rules.change = shown }
        // A rule that fails on the stored pair has not rejected it for this reason.
        let before = try? askNotingInputs(function)
        if case .stopped? = before?.result { return .stopped }
        guard case .rejected? = before?.result, before?.isAboutPair == true, vm.reason == reason else {
            return vm.reject(reason, code: code)
        }
        if scope.notes.warnings.isEmpty {
            scope.notes.warnings.append("tolerated, as before: " + scope.withoutValues(reason).cut(to: 256))
        }
        return .accepted
    }

    /// - Returns: also whether the rule has looked at nothing but the key and the written pair. Otherwise the stored pair could
    ///   be rejected because of today's author, time or other keys, and every new violation would pass.
    private func askNotingInputs(_ function: Int32) throws(PluginVM.Failure) -> (
        result: PluginVM.Return, isAboutPair: Bool
    ) {
        let outer = scope.circumstances?.union(Circumstances(rawValue: moonraft_view_take_reads(scope.view)))
        _ = moonraft_view_take_reads(scope.view)
        scope.circumstances = []
        scope.notes.hasRead = false
        scope.rules.change?.isKnownToLua = false
        scope.rules.change?.hasShownContext = false
        var inputs = Circumstances()
        defer { scope.circumstances = outer?.union(inputs) }
        let result = try ask(function)
        inputs = Circumstances(rawValue: moonraft_view_take_reads(scope.view)).union(scope.circumstances ?? [])
        return (result, inputs.isEmpty && !scope.notes.hasRead && scope.rules.change?.hasShownContext == false)
    }
}
