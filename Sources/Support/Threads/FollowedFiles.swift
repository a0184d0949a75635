import Glibc
import MoonraftBase
import Synchronization

/// The last good value of files that may be replaced while the process runs. Any thread.
///
/// The files are loaded again when one of them has changed. Finding that out takes a few microseconds.
package final class FollowedFiles<Value: Sendable, Failure: Error>: OutsideInput {
    private struct Broken {
        let error: Failure
        let since: Instant
        let pauses: Backoff
        let nextAttempt: Instant
    }

    private struct Attempt {
        let stamps: [FileStamp?]
        var broken: Broken?
    }

    package let paths: [String]
    private let name: String
    private let isOptional: Bool
    /// For files that have not changed, because the cause of a failure may lie elsewhere.
    private let pauses: Backoff
    private let load: @Sendable () throws(Failure) -> Value
    private let replaced: @Sendable (Value) -> Void
    /// Held while the files are loaded.
    private let lastAttempt = Mutex<Attempt?>(nil)
    private let published = Mutex<(value: Value?, failure: Failure?)>((nil, nil))

    /// It reads nothing yet.
    ///
    /// - Parameters:
    ///   - name: what the files hold, in the plural.
    ///   - isOptional: whether it is no problem if they have never been usable.
    ///   - settlingTime: a failure is reported if it lasts this long. A certificate and its key change one after the other.
    ///   - replaced: gets each value but the first.
    package init(
        _ name: String, at paths: [String], isOptional: Bool = false, settlingTime: Duration = .seconds(2),
        load: @escaping @Sendable () throws(Failure) -> Value, replaced: @escaping @Sendable (Value) -> Void = { _ in }
    ) {
        self.name = name
        self.paths = paths
        self.isOptional = isOptional
        self.load = load
        self.replaced = replaced
        pauses = Backoff(first: settlingTime, max: settlingTime * 15)
        OutsideInputs.add(self)
    }

    /// The value in use. It reads no file, so an event loop may call it.
    package var current: Value? { published.withLock { $0.value } }

    /// Why the newest files are not in use; nil if they are.
    package var failure: Failure? { published.withLock { $0.failure } }

    /// Loads the files if they have changed.
    ///
    /// - Throws: only if they have never been usable.
    package func newest() throws(Failure) -> Value {
        // While another thread loads them, the value in use is good enough.
        if lastAttempt.withLockIfAvailable({ refresh(&$0) }) == nil, current == nil {
            lastAttempt.withLock { refresh(&$0) }
        }
        switch published.withLock({ $0 }) {
        case (let value?, _): return value
        case (nil, let failure?): throw failure
        case (nil, nil): preconditionFailure("the \(name) have neither been loaded nor failed")
        }
    }

    package func poll() -> [InputProblem] {
        let broken = lastAttempt.withLock { attempt in
            refresh(&attempt)
            return attempt?.broken
        }
        guard let broken, .now - broken.since >= pauses.first, !isOptional || current != nil else { return [] }
        // Meaning (error): A [file that the member reloads](../operating/configuration.md#files-that-change) cannot be used. Fix what `reason` names.
        let consequence = current == nil ? "\(name) cannot be read" : "\(name) not replaced; the old ones stay"
        return [InputProblem(consequence, reason: "\(broken.error)")]
    }

    private func refresh(_ attempt: inout Attempt?) {
        let stamps = paths.map(FileStamp.init)
        if let attempt, attempt.stamps == stamps, .now < attempt.broken?.nextAttempt ?? .distantFuture { return }
        do {
            let value = try load()
            attempt = Attempt(stamps: stamps)
            if published.withLock({ exchange(&$0, with: (value, nil)).value != nil }) { replaced(value) }
        } catch {
            var pauses = attempt?.broken?.pauses ?? pauses
            let nextAttempt = Instant.now + pauses.next()
            let broken = Broken(
                error: error, since: attempt?.broken?.since ?? .now, pauses: pauses, nextAttempt: nextAttempt)
            attempt = Attempt(stamps: stamps, broken: broken)
            published.withLock { $0.failure = error }
        }
    }
}

/// Detects that a file has changed since it was read, without reading it.
package struct FileStamp: Equatable, Sendable {
    private let numbers: [Int]

    /// Nil if there is no such file.
    package init?(_ path: String) {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        numbers = [
            Int(truncatingIfNeeded: status.st_dev), Int(truncatingIfNeeded: status.st_ino), Int(status.st_size),
            status.st_mtim.tv_sec, status.st_mtim.tv_nsec, status.st_ctim.tv_sec, status.st_ctim.tv_nsec,
        ]
    }
}

// What a process reads from outside while it runs: docs/operating/configuration.md.
//
// Inputs are spread over the core and the modules, and come and go with plugins and settings. Each lists itself here, so that none
// can be left out of the polling, the log and the diagnosis.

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
