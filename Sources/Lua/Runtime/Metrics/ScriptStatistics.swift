import Synchronization

/// What one procedure, timer or job has done on this member. The hooks of a plugin share one for their conflicts. Any thread.
package final class ScriptStatistics: Sendable {
    package enum Outcome {
        case success
        /// A procedure or a policy has said no.
        case rejection
        case failure
    }

    package struct Counts: Sendable {
        /// Calls or steps that have ended, however often each was evaluated.
        package var calls: UInt64 = 0
        package var rejections: UInt64 = 0
        package var failures: UInt64 = 0
        /// Entries that had no effect, because keys had changed since they were read.
        package var conflicts: UInt64 = 0
        /// Seconds since 1970.
        package var lastSuccess: Double?
        /// Of a timer or a job.
        package var lastFailure: (time: Double, reason: String)?
        package var lastConflictKey: [UInt8]?
    }

    private let state = Mutex(Counts())

    package var counts: Counts { state.withLock { $0 } }

    /// - Parameter now: seconds since 1970.
    package func note(_ outcome: Outcome, now: Double) {
        state.withLock { counts in
            counts.calls &+= 1
            switch outcome {
            case .success: counts.lastSuccess = now
            case .rejection: counts.rejections &+= 1
            case .failure: counts.failures &+= 1
            }
        }
    }

    func noteFailure(_ reason: String, now: Double) { state.withLock { $0.lastFailure = (now, reason) } }

    package func noteConflict(at key: [UInt8]) {
        state.withLock { counts in
            counts.conflicts &+= 1
            counts.lastConflictKey = key
        }
    }
}
