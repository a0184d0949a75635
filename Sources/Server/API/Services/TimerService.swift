// Runs the timers of plugins while this member is the leader. The schedule is replicated state, and each step advances
// it in the entry that has its writes (StateMachine/Additions/TimerState.swift). So nothing here needs to survive a
// change of leader.

import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import NIOCore

/// The timers of a member. Confined to its first event loop.
final class TimerService {
    /// How soon it notices a new leader or new plugins.
    private static let maxSleep = TimeAmount.seconds(1)
    /// The pauses after failed steps.
    private static let pauses = Backoff(first: .seconds(1), max: .seconds(60))
    private static let checks: [AdmissionCheck] = [
        .plugins, .identity, .script, .admitMutate, .admitValidate, .conflicts, .audit,
    ]

    private let path: RequestPath
    private let gate: PolicyGate
    private var context: LoopContext { path.context }
    /// The timers with a step in progress, by name.
    private var running: Set<String> = []
    private var failures: [String: (pauses: Backoff, until: Instant)] = [:]
    /// The plugins under which these have failed.
    private var generation: UInt64 = 0
    private var sleep: Scheduled<Void>?

    init(_ path: RequestPath, _ gate: PolicyGate) {
        self.path = path
        self.gate = gate
        wake(in: Self.maxSleep)
    }

    private func wake(in delay: TimeAmount) {
        sleep?.cancel()
        let loop = context.loop
        sleep = loop.eventLoop.assumeIsolated().scheduleTask(in: delay) { [weak self] in loop.batch { self?.check() } }
    }

    /// Starts the steps that are due.
    private func check() {
        var delay = Self.maxSleep
        defer { if !context.isStopping { wake(in: delay) } }
        guard context.status.leader.load(ordering: .relaxed) == context.node.memberID.rawValue, !context.isStopping,
            context.status.serving == .yes
        else { return }
        gate.refreshIfReloaded()
        if generation != gate.generation {
            generation = gate.generation
            failures = [:]
        }
        let now = timeSince1970().wholeMilliseconds
        for plugin in gate.plugins.set.plugins {
            for (function, schedule) in plugin.timers {
                let name = "\(plugin.id)/\(function)"
                if running.contains(name) || failures[name].map({ $0.until > .now }) == true { continue }
                switch schedule.action(after: context.status.timers.withLock { $0[name] }, now: now) {
                case .wait(let time): delay = min(delay, .milliseconds(min(time - now, 1000)))
                case .begin(let state): begin(TimerStep(timer: name, state: state), plugin)
                case .run(let state, let cursor):
                    let call = ScriptCall(
                        timer: function, of: plugin.id, startedAt: Double(state.startedAt) / 1000,
                        step: Int64(clamping: state.steps), cursor: cursor)
                    run(ScriptRequest(call, step: TimerStep(timer: name, state: state)), plugin)
                }
            }
        }
    }

    /// Records from when on a timer counts, without running it.
    private func begin(_ step: TimerStep, _ plugin: LoadedPlugin) {
        running.insert(step.timer)
        var additions = Additions()
        additions.timer = step
        let command = Command.evaluated(Command.encode(kind: .txn, origin: .plugin, body: []), under: gate.activation)
        let waiter = PendingQuery(loopIndex: context.loop.index) { [self] response in
            switch response {
            case .applied(let result, _, _): finished(step.timer, plugin, result.error.map(RPCStatus.init))
            case .rejected(let error): finished(step.timer, plugin, RPCStatus(error))
            default: preconditionFailure("a command got the response \(response)")
            }
        }
        if let error = context.offer(Command.adding(additions.encoded, to: command), waiter) {
            finished(step.timer, plugin, RPCStatus(error))
        }
    }

    private func run(_ script: ScriptRequest, _ plugin: LoadedPlugin) {
        let name = script.call.name
        running.insert(name)
        let client = OriginalClient(.withoutClient(Method.call.id, on: context.loop), as: script.call.timerIdentity)
        let admission = Admission(Request(client.call, path), .call, Self.checks, for: client)
        admission.script = script
        admission.run(UnsafeRawBufferPointer(start: nil, count: 0)) { [self] request, rejection, _ in
            if let rejection {
                request.trail?.completed(rejection)
                return finished(name, plugin, rejection)
            }
            path.propose(.txn, [], for: client, nil, request.trail, request.activation, origin: .plugin) { [self] in
                if case .failure(let status) = $0 { return finished(name, plugin, status) }
                if script.result != nil && script.timerStep?.state.cursor == nil {
                    plugin.logTimer(name, "its run is ended after \(ScriptCall.maxSteps) steps")
                }
                finished(name, plugin, nil)
            }
        }
    }

    /// A step that has failed is still due, so it runs again after a pause.
    private func finished(_ name: String, _ plugin: LoadedPlugin, _ failure: RPCStatus?) {
        running.remove(name)
        // Another member has run the step, or other plugins will.
        let isOvertaken = [.timerStepTaken, .pluginsChanged].contains(failure?.reason)
        if let failure, !isOvertaken {
            var pauses = failures[name]?.pauses ?? Self.pauses
            let pause = pauses.next()
            failures[name] = (pauses, .now + pause)
            plugin.logTimer(name, failure.message)
        } else {
            failures[name] = nil
        }
        wake(in: .zero)
    }
}
