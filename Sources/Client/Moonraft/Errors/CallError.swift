import MoonraftBase

/// The failure of a call in gRPC's terms. The public API turns it into one of its own errors.
package struct CallError: Error, Sendable, CustomStringConvertible {
    package enum Origin: Sendable {
        /// The request has left the client. The status is the server's, or describes a lost connection or a timeout.
        case sent
        /// The request has not left the client.
        case unsent
        /// No endpoint accepted a connection.
        case connect
        /// The same, and TLS was the reason at every endpoint.
        case tls
        /// The client was closed before the request left it.
        case closed
    }

    package let code: StatusCode
    package let message: String
    package var origin = Origin.sent
    /// From Moonraft's trailer, or from etcd's message; nil for a failure of gRPC or a proxy.
    package private(set) var reason: ErrorReason?
    /// Whether the server has said that the request changed nothing. It also says so with reasons of later releases.
    private var hadNoEffect = false
    /// The binding that has rejected the request.
    private var plugin: String?
    package var requestID: String?
    /// The endpoint that has sent this status; nil for a failure of the client or of the connection.
    package var endpoint: Endpoint?
    /// For a missed deadline: the failure of the attempt before, with its endpoint.
    package var cause: String?
    /// Whether credentials that used to work have failed, and are within their grace period.
    var isWithinGracePeriod = false

    package init(_ code: StatusCode, _ message: String, origin: Origin = .sent) {
        self.code = code
        self.message = message
        self.origin = origin
        reason = ErrorReason(etcdMessage: message)
    }

    /// The failure that a server has sent.
    ///
    /// - Parameter trailer: returns the first value of a name in the trailing metadata.
    init(_ code: StatusCode, _ message: String, trailer: (String) -> String?) {
        self.init(code, message)
        if let name = trailer(Trailer.reason) { reason = ErrorReason(rawValue: name) }
        hadNoEffect = trailer(Trailer.hadNoEffect) == "true"
        plugin = trailer(Trailer.plugin)
        requestID = trailer(Trailer.requestID)
    }

    /// These two have the messages of etcd's Go client.
    package static func deadlineExceeded(_ origin: Origin) -> CallError {
        CallError(.deadlineExceeded, "context deadline exceeded", origin: origin)
    }

    static func cancelled(_ origin: Origin) -> CallError { CallError(.cancelled, "context canceled", origin: origin) }

    /// The reason why a wait has ended early.
    static var interruptedWait: CallError { Task.isCancelled ? cancelled(.unsent) : deadlineExceeded(.unsent) }

    static var noFreeStream: CallError {
        var error = CallError(.unavailable, "too many calls and watches are open", origin: .unsent)
        error.reason = .overloaded
        return error
    }

    static let closed = CallError(.cancelled, "the client is closed", origin: .closed)

    /// The text that gRPC's Go library prints: `rpc error: code = NotFound desc = …`.
    package var description: String {
        let word = code == .cancelled ? "canceled" : "\(code)"
        return
            "rpc error: code = \(code == .ok ? "OK" : word.prefix(1).uppercased() + word.dropFirst()) desc = \(message)"
    }

    // MARK: Kinds

    /// What a failure says about the request and about the member.
    package enum Kind: Sendable {
        /// The request was not sent.
        case unsent
        /// The server did not accept the token, and did nothing.
        case tokenRejected
        /// The member has no leader, and did nothing.
        case noLeader
        /// The member serves no such request for now, and did nothing. Another one may.
        case wrongMember
        /// The cluster is behind with its work, and did nothing.
        case overloaded
        /// The result was lost.
        case interrupted
        /// The server has evaluated the request and rejected it.
        case rejected
    }

    package var kind: Kind {
        guard origin == .sent else { return .unsent }
        switch reason {
        case .invalidToken: return .tokenRejected
        case .noLeader: return .noLeader
        case .memberNotServing, .awaitingMigration: return .wrongMember
        case .overloaded, .pluginsChanged: return .overloaded
        case .interrupted: return .interrupted
        case .some: return .rejected
        case nil: break
        }
        if hadNoEffect { return code == .unavailable ? .wrongMember : .rejected }
        if StreamFailure(message) == .refused { return .wrongMember }
        switch code {
        case .deadlineExceeded, .cancelled: return .interrupted
        // gRPC or a proxy cannot know what the server has done.
        case .unavailable, .internal: return isEtcdMessage(message) ? .rejected : .interrupted
        case .unknown: return StreamFailure(message) == .malformed ? .interrupted : .rejected
        default: return .rejected
        }
    }

    /// Whether the same request may succeed later.
    package var isTransient: Bool { isWithinGracePeriod || isUnavailable }

    private var isUnavailable: Bool {
        switch kind {
        case .unsent: origin == .connect || origin == .tls || code == .deadlineExceeded || code == .unavailable
        case .noLeader, .wrongMember, .overloaded, .interrupted: true
        case .tokenRejected: false
        case .rejected: code == .unavailable && reason != .policy
        }
    }

    // MARK: Public errors

    /// - Parameter isWrite: whether the request can change something.
    package func publicError(isWrite: Bool) -> any Error {
        if Task.isCancelled, code == .cancelled { return CancellationError() }
        if let plugin { return PolicyRejection(message, plugin: plugin, status: code, requestID: requestID) }
        let isFromServer = isEtcdMessage(message)
        let text = code == .deadlineExceeded && !isFromServer ? "the request has timed out" : message
        var error = MoonraftError(publicCode(isWrite: isWrite), cause.map { "\(text) (\($0))" } ?? text)
        error.status = origin == .sent && (kind != .interrupted || isFromServer) ? code : nil
        error.requestID = requestID
        error.callError = self
        return error
    }

    package func publicCode(isWrite: Bool) -> MoonraftError.Code {
        if origin == .closed { return .closed }
        if origin == .tls { return .tls }
        if kind == .interrupted, isWrite { return .outcomeUnknown }
        if isUnavailable { return .unavailable }
        return switch (reason, code) {
        case (.compacted, _): .compacted
        case (.futureRevision, _): .futureRevision
        case (.noSpace, _): .noSpace
        case (.alreadyExists, _): .alreadyExists
        case (.invalidToken, _), (.authenticationFailed, _), (nil, .unauthenticated): .unauthenticated
        case (.permissionDenied, _), (nil, .permissionDenied): .permissionDenied
        case (.notFound, _), (nil, .notFound): .notFound
        case (.messageTooLarge, _), (nil, .invalidArgument): .invalidArgument
        case (_, .unimplemented): .unsupported
        default: .rejected
        }
    }
}

/// How a stream has ended without a status from the server. grpc-swift says this only in the text of a status that it
/// makes up.
enum StreamFailure {
    /// The server has reset the stream before it began to work on it.
    case refused
    case reset
    case closed
    /// The response has no valid status, such as the error page of a proxy.
    case malformed

    init?(_ message: String) {
        if message.contains("RST_STREAM") {
            self = message.contains("received RST_STREAM frame (0x7") ? .refused : .reset
        } else if message.hasPrefix("Stream unexpectedly closed") {
            self = .closed
        } else if message.hasPrefix("Unexpected non-200") || message.contains("grpc-status") {
            self = .malformed
        } else {
            return nil
        }
    }
}
