#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// Why a request or a recipe failed.
///
/// The client throws two other errors: ``PolicyRejection`` if a plugin rejects a request, and `CancellationError` if the
/// task is cancelled. A write whose task was cancelled may still take effect.
///
/// A `Code` is a pattern in a `catch` clause: `catch MoonraftError.Code.outcomeUnknown { … }`.
public struct MoonraftError: Error, Sendable, CustomStringConvertible {
    /// What a caller can react to. Later versions may add codes.
    public struct Code: Sendable, Hashable, CustomStringConvertible {
        /// The name of the code.
        public let description: String

        private init(_ name: String) { description = name }

        /// No member served the request in time. **It had no effect,** so it is safe to send it again.
        public static let unavailable = Code("unavailable")
        /// A write was sent, but its result did not arrive. **It may have taken effect, or may still do so.**
        public static let outcomeUnknown = Code("outcomeUnknown")
        /// The client and all members reject each other's certificates, or do not agree on whether to use TLS.
        public static let tls = Code("tls")
        /// The credentials are wrong or missing.
        public static let unauthenticated = Code("unauthenticated")
        /// The user's roles, or a plugin's `authz` hook, do not allow the request.
        public static let permissionDenied = Code("permissionDenied")
        /// The request or the configuration is malformed, or too large.
        public static let invalidArgument = Code("invalidArgument")
        /// A lease, user, role, member or procedure does not exist.
        public static let notFound = Code("notFound")
        /// A user, role or member exists already.
        public static let alreadyExists = Code("alreadyExists")
        /// The cluster no longer has the history of that revision.
        public static let compacted = Code("compacted")
        /// The cluster has not reached that revision.
        public static let futureRevision = Code("futureRevision")
        /// The cluster no longer has the history that the client has seen. It was restored or replaced.
        public static let historyChanged = Code("historyChanged")
        /// The database has reached its quota.
        public static let noSpace = Code("noSpace")
        /// The lease of a scope has ended or may end at any moment, or the key of a lock is gone.
        public static let leaseLost = Code("leaseLost")
        /// Somebody else held the lock until the timeout.
        public static let lockUnavailable = Code("lockUnavailable")
        /// Other writers changed the keys of a transaction in each of its attempts.
        public static let conflict = Code("conflict")
        /// The value of a key is not the JSON of the type that was asked for.
        public static let undecodable = Code("undecodable")
        /// The server does not have this call. etcd has no plugins and no procedures.
        public static let unsupported = Code("unsupported")
        /// The client was closed, or the scope of a sequence has ended.
        public static let closed = Code("closed")
        /// The server rejected the request for another reason. See the message and the status.
        public static let rejected = Code("rejected")

        /// Makes a code a pattern in a `catch` clause.
        public static func ~= (code: Code, error: any Error) -> Bool { (error as? MoonraftError)?.code == code }
    }

    /// The kind of the failure.
    public let code: Code
    /// The server's text, or the client's description of the cause.
    public let message: String
    /// The status that the server sent; nil if the client found the problem.
    public package(set) var status: StatusCode?
    /// The id of the request in Moonraft's audit records, if it has one.
    public package(set) var requestID: String?
    /// The failure in gRPC's terms, for a command line client that prints them.
    package var callError: CallError?
    /// For a watch that fails with `compacted`: the revision up to which the history is gone.
    public package(set) var compactRevision: Revision?

    /// Creates an error, for example in a test's stand-in for the client.
    public init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }

    /// The code and the message.
    public var description: String { "\(code): \(message)" }

    /// Whether the cluster may serve the same request later.
    var isTransient: Bool {
        code == .unavailable || code == .outcomeUnknown || code == .tls || callError?.isWithinGracePeriod == true
    }
}

extension MoonraftError: LocalizedError {
    /// The same as the description.
    public var errorDescription: String? { description }
}

/// The status codes of gRPC, with their numbers on the wire.
public enum StatusCode: Int, Sendable {
    case ok, cancelled, unknown, invalidArgument, deadlineExceeded, notFound, alreadyExists, permissionDenied
    case resourceExhausted, failedPrecondition, aborted, outOfRange, unimplemented, `internal`, unavailable, dataLoss
    case unauthenticated
}

/// A plugin of Moonraft rejected the request, which had no effect.
///
/// An `authz` hook does not reveal its reason, so its denial is a ``MoonraftError`` with the code `permissionDenied`.
public struct PolicyRejection: Error, Sendable, Hashable, CustomStringConvertible {
    /// The id of the plugin's binding.
    public let plugin: String
    /// The plugin's own text.
    public let message: String
    /// The id with which `moonraft audit query` finds the request; nil unless a plugin audits it.
    public let requestID: String?
    /// The status that the plugin chose.
    public let status: StatusCode

    /// Makes a rejection, for example for a fake ``KeyValueStore``.
    public init(plugin: String, message: String, status: StatusCode = .permissionDenied, requestID: String? = nil) {
        self.plugin = plugin
        self.message = message
        self.requestID = requestID
        self.status = status
    }

    /// - Parameter text: the message of the status, which repeats the plugin and the request id for other clients.
    init(_ text: String, plugin: String, status: StatusCode, requestID: String?) {
        let own = text.trimmingPrefix("plugin \(plugin): ")
        let suffix = requestID.map { " [id \($0)]" } ?? ""
        let message = String(own.dropLast(own.hasSuffix(suffix) ? suffix.count : 0))
        self.init(plugin: plugin, message: message, status: status, requestID: requestID)
    }

    /// The text that other clients show.
    public var description: String {
        "plugin \(plugin): \(message)" + (requestID.map { " [id \($0)]" } ?? "")
    }
}

extension PolicyRejection: LocalizedError {
    /// The same as the description.
    public var errorDescription: String? { description }
}
