/// Why a call has failed, in a form that programs can compare (docs/generated/errors.md).
///
/// Moonraft sends the raw value in a trailer. A raw value never changes, whereas our messages may. etcd sends no reason, so
/// its messages are translated (ErrorReason+Etcd.swift). `make docs` copies the comments in this file into that page.
package enum ErrorReason: String, CaseIterable, Sendable {
    // The same request may succeed later, or on another member.
    /// The token is missing, expired or outdated. Log in again and repeat the request.
    case invalidToken = "INVALID_TOKEN"
    /// The member knows no leader, or the cluster is still forming or has just been restored. Repeat it, on another
    /// member.
    case noLeader = "NO_LEADER"
    /// The member is a learner, repairs itself, has a stalled disk or another lineage, lacks the cluster's plugins,
    /// cannot reach the provider that checks credentials, or has left its cluster. Repeat it on another member.
    case memberNotServing = "MEMBER_NOT_SERVING"
    /// The cluster waits for data from etcd. Wait for the cut-over.
    case awaitingMigration = "AWAITING_MIGRATION"
    /// The cluster imports data from etcd. Wait for the cut-over.
    case importing = "IMPORTING"
    /// The cluster is a read-only copy of etcd. Send the request to etcd, or ask for a serializable read.
    case readOnly = "READ_ONLY"
    /// Too many requests are waiting. Repeat it after a pause.
    case overloaded = "OVERLOADED"
    /// Other plugins became active during the request. Repeat it.
    case pluginsChanged = "PLUGINS_CHANGED"
    /// It timed out, the leader changed, the member stopped, or the response of an applied write could not be sent. A
    /// write may have been applied. Repeat a read. Check before you repeat a write.
    case interrupted = "INTERRUPTED"

    // The request was evaluated and rejected.
    /// A plugin rejected it, or failed. Read the message.
    case policy = "POLICY"
    /// Roles or an `authz` hook do not allow it.
    case permissionDenied = "PERMISSION_DENIED"
    /// The name or the password is wrong.
    case authenticationFailed = "AUTHENTICATION_FAILED"
    /// Authentication is off.
    case authNotEnabled = "AUTH_NOT_ENABLED"
    /// Authentication cannot be switched on, because the user `root` lacks the role `root`.
    case rootRoleMissing = "ROOT_ROLE_MISSING"
    /// The key, lease, member, user or role does not exist.
    case notFound = "NOT_FOUND"
    /// The lease, member, user or role exists already.
    case alreadyExists = "ALREADY_EXISTS"
    /// A compaction has removed that revision.
    case compacted = "COMPACTED"
    /// The store has not reached that revision.
    case futureRevision = "FUTURE_REVISION"
    /// The learner is still catching up. Repeat the promotion later.
    case learnerNotReady = "LEARNER_NOT_READY"
    /// A step of a migration has arrived, but no data is being imported from that cluster.
    case notImporting = "NOT_IMPORTING"
    /// The data of this etcd cluster has already been imported.
    case importOver = "IMPORT_OVER"
    /// Another command has taken over the migration.
    case importTakenOver = "IMPORT_TAKEN_OVER"
    /// Another member has run this step of a timer. Clients never get it.
    case timerStepTaken = "TIMER_STEP_TAKEN"
    /// The request or the response exceeds a limit of gRPC. If it is the response, a write may have been applied. Check
    /// before you repeat a write.
    case messageTooLarge = "MESSAGE_TOO_LARGE"
    /// The request would need more work or memory than a single request may use.
    case tooCostly = "TOO_COSTLY"
    /// The database or the key index has reached its quota, or the user its share of the index, or the disk is full.
    /// The write may have been applied. Check before you repeat it.
    case noSpace = "NO_SPACE"
    /// A stored record is damaged, and there is no other member to repair it from. A write may have been applied. Check
    /// before you repeat a write.
    case damagedRecord = "DAMAGED_RECORD"

    /// Whether a request that fails for this reason has certainly changed nothing.
    package var hadNoEffect: Bool {
        switch self {
        // The write that fills the quota is applied. So is one whose response is too large or cannot be read.
        case .interrupted, .noSpace, .messageTooLarge, .damagedRecord: false
        case .invalidToken, .noLeader, .memberNotServing, .awaitingMigration, .importing, .overloaded, .pluginsChanged,
            .policy, .permissionDenied, .authenticationFailed, .authNotEnabled, .rootRoleMissing, .notFound,
            .alreadyExists, .compacted, .futureRevision, .learnerNotReady, .notImporting, .importOver, .timerStepTaken,
            .tooCostly, .readOnly, .importTakenOver:
            true
        }
    }
}

/// The names of the trailing metadata that Moonraft adds to etcd's.
package enum Trailer {
    /// The reason. It is absent if the code says enough. Later releases may add reasons.
    package static let reason = "moonraft-reason"
    /// "true" if the failed request has certainly changed nothing. It is sent only with a reason, and a client can use
    /// it with a reason that it does not know. If it is absent, a write may have been applied.
    package static let hadNoEffect = "moonraft-no-effect"
    /// The id of the binding that rejected the request, percent-encoded.
    package static let plugin = "moonraft-plugin"
    /// The id with which `moonctl audit --id` finds the request, if it has one.
    package static let requestID = "moonraft-request-id"
    /// One for each warning of a plugin, percent-encoded. It is also sent with calls that succeed.
    package static let warning = "moonraft-plugin-warning"
}
