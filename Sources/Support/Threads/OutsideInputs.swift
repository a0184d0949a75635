// What a process reads from outside while it runs: docs/operating/configuration.md.
//
// Inputs are spread over the core and the modules, and come and go with plugins and settings. Each lists itself here, so that none
// can be left out of the polling, the log and the diagnosis.

import Synchronization

/// Why an input cannot be used as it is now.
package struct InputProblem: Hashable, Sendable {
    /// What the member does about it, as the message of a log line.
    package let consequence: String
    /// Names the file or the host.
    package let reason: String

    package init(_ consequence: String, reason: String) {
        self.consequence = consequence
        self.reason = reason
    }
}

package protocol OutsideInput: AnyObject, Sendable {
    /// Takes over what has changed, and returns what is wrong. It may block.
    func poll() -> [InputProblem]
}

/// The inputs of this process. Any thread.
package enum OutsideInputs {
    private struct Entry { weak var input: (any OutsideInput)? }

    private static let entries = Mutex([Entry]())

    /// The input is listed for as long as it exists.
    package static func add(_ input: any OutsideInput) {
        entries.withLock { $0 = $0.filter { $0.input != nil } + [Entry(input: input)] }
    }

    package static func poll() -> Set<InputProblem> {
        Set(entries.withLock { $0 }.flatMap { $0.input?.poll() ?? [] })
    }
}
