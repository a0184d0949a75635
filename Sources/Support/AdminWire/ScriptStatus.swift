// The part of `GET /plugins` about scripts that write. A member encodes it as JSON, and `moonctl` decodes it.

/// A procedure, a timer or a job. Times are RFC 3339. The counts, `lastConflictKey` and the failure are those of one
/// member; the rest of a timer or a job is the same on all members.
package struct ScriptStatus: Codable, Sendable {
    /// `procedure`, `timer` or `job`.
    package var kind: String
    package var name: String
    package var help: String
    /// Calls of a procedure, or steps.
    package var calls: UInt64?
    package var rejections: UInt64?
    package var failures: UInt64?
    package var conflicts: UInt64?
    package var lastConflictKey: String?
    /// When a call last succeeded on this member, or when a run last came to its end.
    package var lastSuccess: String?
    /// When and why a step of a timer last failed; nil if a run has come to its end since.
    package var lastFailure: String?
    package var failure: String?
    /// When the last run began, and under which version of the plugin.
    package var lastRun: String?
    package var version: String?
    /// When the next run of a timer begins.
    package var due: String?
    /// Nil for a job that has never run.
    package var run: JobRunStatus?

    package init(kind: String, name: String, help: String) {
        self.kind = kind
        self.name = name
        self.help = help
    }

    private enum CodingKeys: String, CodingKey {
        case kind, name, help, calls, rejections, failures, failure, conflicts, version, due, run
        case lastConflictKey = "last_conflict_key"
        case lastSuccess = "last_success"
        case lastFailure = "last_failure"
        case lastRun = "last_run"
    }
}

/// The last run of a job.
package struct JobRunStatus: Codable, Sendable {
    package enum State: String, Codable, Sendable { case running, done, cancelled }

    package struct Finding: Codable, Sendable {
        package var key: String
        package var text: String

        package init(key: String, text: String) {
            self.key = key
            self.text = text
        }
    }

    package var number: UInt64
    package var state: State
    package var steps: UInt64
    /// The keys before its cursor, and all keys below its prefixes. Nil unless it runs, and its manifest names prefixes.
    package var done: UInt64?
    package var total: UInt64?
    /// Why its next step has failed, or why the member has cancelled it.
    package var failure: String?
    /// The first ones, and the number of all.
    package var findings: [Finding] = []
    package var reported: UInt64 = 0

    package init(number: UInt64, state: State, steps: UInt64) {
        self.number = number
        self.state = state
        self.steps = steps
    }
}

/// What is to be said about the hooks of a plugin, besides their counts.
package struct HookStatus: Codable, Sendable {
    /// A prefix that the plugin derives.
    package struct Derived: Codable, Sendable {
        package let prefix: String
        /// `building`, `ready` or `stale`.
        package let state: String
        /// `BINDING/NAME`.
        package let job: String

        package init(prefix: String, state: String, job: String) {
            self.prefix = prefix
            self.state = state
            self.job = job
        }
    }

    /// The last rejection that mode `warn` has suppressed within an hour, on this member.
    package var warning: String?
    package var conflicts: UInt64 = 0
    package var lastConflictKey: String?
    /// How often keys have ended without the plugin's writes since its last repair, and the latest revisions of that.
    package var missed: UInt64 = 0
    package var missedRevisions: [Int64] = []
    package var derived: [Derived]?

    package init() {}

    private enum CodingKeys: String, CodingKey {
        case warning, conflicts, missed, derived
        case lastConflictKey = "last_conflict_key"
        case missedRevisions = "missed_revisions"
    }
}
