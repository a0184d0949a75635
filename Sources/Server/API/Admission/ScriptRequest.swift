import MoonraftPluginRuntime
import MoonraftStateMachine

/// A call of a procedure, or a step of a timer, on its way through admission. Confined to the request's loop.
final class ScriptRequest {
    let call: ScriptCall
    /// For a timer: its state after this step, apart from the cursor that the step returns.
    private let step: TimerStep?
    /// What the last evaluation has returned: JSON from a procedure, a cursor from a timer.
    var result: [UInt8]?
    /// The revision that it has read; nil if it has read nothing.
    var revision: Int64?

    init(_ call: ScriptCall, step: TimerStep? = nil) {
        self.call = call
        self.step = step
    }

    /// The state of the timer once the entry of the last evaluation is applied.
    var timerStep: TimerStep? {
        guard var step else { return nil }
        step.state.cursor = step.state.steps < ScriptCall.maxSteps ? result : nil
        return step
    }
}
