// Runs the timers and jobs of plugins while this member is the leader. The schedule is replicated state, and each step advances
// it in the entry that has its writes (StateMachine/WriteSets/TimerState.swift). So nothing here needs to survive a
// change of leader.

import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import MoonraftText
import MoonraftThreads
import MoonraftWire
import NIOCore

/// The timers and jobs of a member. Confined to its first event loop.
final class TimerService {
    /// How soon it notices that this member leads, or that an operator has begun a job.
    private static let maxSleep = TimeAmount.seconds(1)
    /// The same while there is no leader. A member must notice that a plugin is missing before it has served for long.
    private static let startSleep = TimeAmount.milliseconds(20)
    /// The pauses after failed steps.
    private static let pauses = Backoff(first: .seconds(1), max: .seconds(60))
    private let path: RequestPath
    private let gate: PolicyGate
    private var context: LoopContext { path.context }
    /// The timers and jobs with a step in progress, by name.
    private var running: Set<String> = []
    /// By name. A new run of a job does not inherit the pauses of the last one.
    private var failures: [String: (pauses: Backoff, until: Instant, run: UInt64?)] = [:]
    /// The plugins under which these have failed.
    private var generation: UInt64 = 0
    private var sleep: Scheduled<Void>?

    init(_ path: RequestPath, _ gate: PolicyGate) {
        self.path = path
        self.gate = gate
        wake(in: .zero)
        // A job must notice even a short time in which its plugin is not enforced.
        let loop = context.loop
        let check = LoopContinuation(on: loop) { [weak self] (_: Void) in self?.check() }
        gate.engine.changeHandler.set { loop.eventLoop.execute { loop.batch { check.body(()) } } }
    }

    private func wake(in delay: TimeAmount) {
        sleep?.cancel()
        let loop = context.loop
        sleep = loop.eventLoop.assumeIsolated().scheduleTask(in: delay) { [weak self] in loop.batch { self?.check() } }
    }

    /// Starts the steps that are due.
    private func check() {
        var delay = context.status.hasLeader && context.status.serving == .yes ? Self.maxSleep : Self.startSleep
        defer { if !context.isStopping { wake(in: delay) } }
        guard context.status.leader.load(ordering: .relaxed) == context.node.memberID.rawValue, !context.isStopping,
            context.status.serving == .yes
        else { return }
        gate.refreshIfReloaded()
        if generation != gate.generation {
            generation = gate.generation
            failures = [:]
        }
        if gate.isOutdated { return }
        let table = context.status.replicated.timers.withLock { $0 }
        markOutdatedJobs(table)
        let now = timeSince1970().wholeMilliseconds
        for plugin in gate.plugins.set.plugins {
            for (function, schedule) in plugin.timers {
                let script = Script(plugin: plugin, function: function, hook: .timer)
                guard isFree(script.name, table) else { continue }
                switch schedule.action(after: table[script.name], version: plugin.version, now: now) {
                case .wait(let time): delay = min(delay, .milliseconds(min(time - now, 1000)))
                case .begin(let state): record(state, of: script)
                case .run(var state, let cursor):
                    state.cursor = cursor
                    run(TimerStep(timer: script.name, state: state), of: script)
                }
            }
            for (function, schedule) in plugin.jobs {
                advance(Script(plugin: plugin, function: function, hook: .job), schedule, table, now: now)
            }
        }
    }

    private struct Script {
        let plugin: LoadedPlugin
        let function: String
        let hook: PluginHook

        var name: String { "\(plugin.id)/\(function)" }
    }

    /// Whether no step is in progress, and no pause after a failure.
    private func isFree(_ name: String, _ table: TimerTable) -> Bool {
        if failures[name]?.run != table[name]?.job?.run { failures[name] = nil }
        return !running.contains(name) && failures[name].map { $0.until <= .now } ?? true
    }

    // MARK: Jobs

    private func advance(_ job: Script, _ schedule: JobSchedule, _ table: TimerTable, now: Int64) {
        guard isFree(job.name, table) else { return }
        let last = table[job.name]
        let derivation = gate.derivation(builtBy: job.name)
        let action = derivation?.action(after: last, now: now)
        if action == .wait { return }
        if job.plugin.mode == .enforce, action == .rebuild || schedule.isDue(after: last, version: job.plugin.version) {
            begin(job, building: derivation, table, now: now)
        } else if var state = last?.following, state.job != nil, state.cursor != nil {
            state.steps &+= 1
            if schedule.repairs == .each { return repairNextMiss(job, state, table.missed[job.plugin.id], now: now) }
            // A plugin that has a job for its missed ends may need them for more than its derived keys.
            let repairsAll =
                schedule.repairs == .all
                || (derivation != nil && job.plugin.jobs.values.allSatisfy { $0.repairs == nil })
            run(TimerStep(timer: job.name, state: state, kind: repairsAll ? .repair : .advance), of: job)
        }
    }

    /// Begins a run, or reports once that it would delete keys of clients.
    private func begin(_ job: Script, building derivation: Derivation?, _ table: TimerTable, now: Int64) {
        let last = table[job.name]
        let version = job.plugin.version
        let store = context.node.store
        let conditions = derivation?.claimConditions(in: table, store) ?? []
        guard let obstacle = derivation?.obstacle(in: table, store) else {
            let state = TimerState.beginningJob(
                after: last, version: version, building: derivation, revision: store.currentRevision, now: now)
            return record(state, of: job, if: conditions)
        }
        if last?.job?.failure == obstacle.text { return }
        job.plugin.stepFailed(job.function, job.hook, obstacle.text)
        record(.stoppedJob(after: last, by: obstacle, version: version, now: now), of: job)
    }

    /// Takes a step of a job that repairs one missed end after the other. What cannot be repaired becomes a finding.
    private func repairNextMiss(_ job: Script, _ next: TimerState, _ missed: MissedEnds?, now: Int64) {
        var state = next
        guard let missed, let end = missed.recent.first else {
            state.cursor = nil
            state.completedAt = now
            state.job?.completedVersion = next.version
            return record(state, of: job)
        }
        let unknown = missed.count - UInt64(missed.recent.count)
        let compacted = missed.recent.prefix { $0.revision <= context.node.store.compactRevision }
        guard unknown > 0 || !compacted.isEmpty else {
            state.job?.revision = end.revision
            return run(TimerStep(timer: job.name, state: state, kind: .repair), of: job, repairing: end)
        }
        let last = compacted.last?.revision ?? end.revision - 1
        let text =
            "\(unknown + UInt64(compacted.count)) missed ends up to revision \(last) are no longer known, or compacted"
        state.cursor = []
        state.job?.revision = last
        state.job?.findings = [JobState.Finding(key: [], text: text)]
        state.job?.findingCount &+= 1
        record(state, of: job, kind: .abandon)
    }

    /// Records which jobs belong to a plugin that is not enforced now.
    private func markOutdatedJobs(_ table: TimerTable) {
        for (name, last) in table.states where last.job?.isOutdated == false && !running.contains(name) {
            if gate.plugins.set[String(name.prefix { $0 != "/" })]?.mode == .enforce { continue }
            var state = last.following
            state.job?.isOutdated = true
            running.insert(name)
            path.propose(Command.step(TimerStep(timer: name, state: state), under: gate.activation)) { [self] _ in
                running.remove(name)
            }
        }
    }

    // MARK: Steps

    /// Takes a step without the script, such as the beginning of a job, or the time from which a timer counts.
    private func record(
        _ state: TimerState, of script: Script, kind: TimerStep.Kind = .advance, if reads: [TrackedRead] = []
    ) {
        running.insert(script.name)
        let step = TimerStep(timer: script.name, state: state, kind: kind)
        path.propose(Command.step(step, if: reads, under: gate.activation)) { [self] in finished(script, $0) }
    }

    private func run(_ step: TimerStep, of script: Script, repairing missed: MissedEnds.End? = nil) {
        running.insert(script.name)
        let call = ScriptCall(
            step: script.function, of: script.plugin.id, step.state, missed: missed)
        let scriptRequest = ScriptRequest(call, step: step)
        scriptRequest.repairsEach = missed != nil
        let client = OriginalClient(.withoutClient(Method.call.id, on: context.loop), as: call.timerIdentity)
        let admission = Admission(Request(client.call, path), .call, AdmissionCheck.ownHooks, for: client)
        admission.script = scriptRequest
        admission.run(UnsafeRawBufferPointer(start: nil, count: 0)) { [self] request, rejection, _ in
            let trail = request.trail
            if let rejection {
                request.conclude(rejection)
                return finished(script, trail?.shown(rejection) ?? rejection, trail)
            }
            request.propose(.txn, [], origin: .plugin) { [self] in
                if case .failure(let status) = $0 { return finished(script, status, trail) }
                if scriptRequest.isCutOff {
                    script.plugin.stepFailed(script.function, script.hook, scriptRequest.cutOffReason)
                }
                finished(script, nil)
            }
        }
    }

    /// A step that has failed is still due, so it runs again after a pause.
    private func finished(_ script: Script, _ failure: RPCStatus?, _ trail: AuditTrail? = nil) {
        let name = script.name
        running.remove(name)
        defer { wake(in: .zero) }
        // Another member has run the step, or other plugins will.
        guard let failure, ![.timerStepTaken, .pluginsChanged].contains(failure.reason) else {
            return failures[name] = nil
        }
        let last = context.status.replicated.timers.withLock { $0[name] }
        var pauses = failures[name]?.pauses ?? Self.pauses
        let pause = pauses.next()
        failures[name] = (pauses, .now + pause, last?.job?.run)
        guard !failure.isOfCluster else {
            return script.plugin.logBounded(
                .warning, "step is tried again", [(script.hook.name, name), ("reason", failure.message)])
        }
        script.plugin.stepFailed(
            script.function, script.hook, failure.message, record: trail?.record, id: trail?.requestID ?? "")
        // The operator who waits for a job may ask any member.
        guard var state = last?.following, state.job != nil, state.cursor != nil else { return }
        // A policy that rejects a write of the step may not name the key.
        let cursor = HookScope.shown(state.cursor ?? [])
        state.job?.failure = failure.message + (cursor.isEmpty ? "" : " (at the cursor \"\(cursor)\")")
        path.propose(Command.step(TimerStep(timer: name, state: state), under: gate.activation)) { _ in }
    }
}

extension PolicyGate {
    /// What a run of this job builds.
    func derivation(builtBy job: String) -> Derivation? {
        plugins.set.derivations.first { $0.job == job }
    }
}

// moonraftpb.Plugins/RunJob. It only changes the replicated state of the job. The leader runs the steps (TimerService.swift).

/// An administrator begins or cancels a run of a job.
enum JobCall {
    /// The leader can take a step between the check and the entry.
    private static let maxAttempts = 3

    static func serve(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let wanted: Moonraftpb_PluginRunJobRequest = try decodeMessage(message)
        let arguments = Array(wanted.arguments.utf8)
        guard arguments.count <= JobState.maxArgumentBytes,
            arguments.isEmpty || (try? JSONValue.parse(arguments)) != nil
        else {
            throw RPCStatus(
                .invalidArgument, "moonraft: the arguments must be JSON of at most \(JobState.maxArgumentBytes) bytes")
        }
        if wanted.cancel { request.trail?.describe(nil, [("cancel", .boolean(true))]) }
        request.whenReadable(serializable: false) { try change(request, wanted, attempts: maxAttempts) }
    }

    private static func change(_ request: Request, _ wanted: Moonraftpb_PluginRunJobRequest, attempts: Int) throws {
        let context = request.context
        let (plugin, gate) = try find(wanted.name, request)
        let table = context.status.replicated.timers.withLock { $0 }
        let last = table[wanted.name]
        var response = Moonraftpb_PluginRunJobResponse()
        response.header = context.generatedHeader()
        response.wasRunning = last?.job != nil && last?.cursor != nil
        response.run = last?.job?.run ?? 0
        guard response.wasRunning == wanted.cancel else { return request.respond(response.encoded) }

        let step: TimerStep
        var conditions: [TrackedRead] = []
        if wanted.cancel, let last {
            step = TimerStep(timer: wanted.name, state: last.following, kind: .cancel)
        } else {
            let derivation = gate.derivation(builtBy: wanted.name)
            // Such a run could neither keep the claim to its prefix, nor tell its own keys from those of clients.
            if derivation == nil, plugin.derivations.contains(where: { $0.job == wanted.name }) {
                throw RPCStatus(
                    .failedPrecondition, plugin: plugin.id,
                    "the job builds a derived prefix, so it runs only while the plugin is enforced")
            }
            conditions = derivation?.claimConditions(in: table, context.node.store) ?? []
            if let obstacle = derivation?.obstacle(in: table, context.node.store) {
                throw RPCStatus(.failedPrecondition, plugin: plugin.id, obstacle.text)
            }
            let state = TimerState.beginningJob(
                after: last, version: plugin.version, arguments: Array(wanted.arguments.utf8),
                building: derivation, revision: context.node.store.currentRevision,
                now: timeSince1970().wholeMilliseconds)
            step = TimerStep(timer: wanted.name, state: state)
        }
        response.run = step.state.job?.run ?? 0
        request.path.propose(Command.step(step, if: conditions, under: gate.activation)) { [response] failure in
            guard let failure else { return request.respond(response.encoded) }
            guard failure.reason == .timerStepTaken, attempts > 1 else { return request.reject(failure) }
            do { try change(request, wanted, attempts: attempts - 1) } catch { request.reject(RPCStatus(error)) }
        }
    }

    private static func find(_ name: String, _ request: Request) throws(RPCStatus) -> (LoadedPlugin, PolicyGate) {
        request.path.gate?.refreshIfReloaded()
        if request.path.gate?.isOutdated == true { throw .pluginsMissing }
        let plugins = request.path.gate?.plugins.set.plugins ?? []
        let jobs = plugins.flatMap { plugin in
            plugin.jobs.keys.sorted().map { (name: "\(plugin.id)/\($0)", plugin: plugin) }
        }
        guard let gate = request.path.gate, let job = jobs.first(where: { $0.name == name }) else {
            let known = jobs.isEmpty ? "no plugin has one" : "there are " + jobs.map(\.name).joined(separator: ", ")
            throw RPCStatus(.notFound, "moonraft: there is no job \"\(HookScope.shown(Array(name.utf8)))\"; \(known)")
        }
        return (job.plugin, gate)
    }
}
