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
    package var requestID: String?
    /// For a missed deadline: the failure of the attempt before, with its endpoint.
    package var cause: String?

    package init(_ code: StatusCode, _ message: String, origin: Origin = .sent) {
        self.code = code
        self.message = message
        self.origin = origin
    }

    /// These two have the messages of etcd's Go client.
    package static func deadlineExceeded(_ origin: Origin) -> CallError {
        CallError(.deadlineExceeded, "context deadline exceeded", origin: origin)
    }

    static func cancelled(_ origin: Origin) -> CallError { CallError(.cancelled, "context canceled", origin: origin) }

    /// The reason why a wait has ended early.
    static var interruptedWait: CallError { Task.isCancelled ? cancelled(.unsent) : deadlineExceeded(.unsent) }

    static let noFreeStream = CallError(.unavailable, "too many calls and watches are open", origin: .unsent)

    static let closed = CallError(.cancelled, "the client is closed", origin: .closed)

    /// The text that gRPC's Go library prints: `rpc error: code = NotFound desc = …`.
    package var description: String {
        let word = code == .cancelled ? "canceled" : "\(code)"
        return
            "rpc error: code = \(code == .ok ? "OK" : word.prefix(1).uppercased() + word.dropFirst()) desc = \(message)"
    }

    // MARK: Kinds

    /// What a failure says about the request and about the member. etcd's messages decide, as in its Go client
    /// (api/v3rpc/rpctypes/error.go), because its versions use different codes for the same error.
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

    package static let awaitsMigration = "waits for a migration"

    package var kind: Kind {
        guard origin == .sent else { return .unsent }
        // The text of a plugin can contain anything.
        if message.hasPrefix("plugin ") { return .rejected }
        func has(_ phrases: String...) -> Bool { phrases.contains { message.contains($0) } }
        if has("invalid auth token", "revision of auth store is old", "revision in header is old", "user name is empty")
        {
            return .tokenRejected
        }
        if has("etcdserver: no leader", "raft proposal dropped", "waits for a majority") { return .noLeader }
        if has("not supported for learner", "is repairing its database", Self.awaitsMigration)
            || has("has not loaded the plugins", "another cluster counts this member", "received RST_STREAM frame (0x7")
        {
            return .wrongMember
        }
        if has("etcdserver: too many requests") { return .overloaded }
        if has("etcdserver: request timed out", "etcdserver: leader changed", "etcdserver: server stopped") {
            return .interrupted
        }
        switch code {
        case .deadlineExceeded, .cancelled: return .interrupted
        case .unavailable, .internal: return isServerMessage ? .rejected : .interrupted
        case .unknown:
            return has("context deadline exceeded", "context canceled", "raft: stopped", "request cancelled")
                || isMalformed ? .interrupted : .rejected
        default: return .rejected
        }
    }

    /// Whether the same request may succeed later.
    package var isTransient: Bool {
        switch kind {
        case .unsent: origin == .connect || origin == .tls || code == .deadlineExceeded || code == .unavailable
        case .noLeader, .wrongMember, .overloaded, .interrupted: true
        case .tokenRejected: false
        case .rejected: code == .unavailable && !message.hasPrefix("plugin ")
        }
    }

    /// grpc-swift's texts for a response without a valid status, such as the error page of a proxy.
    private var isMalformed: Bool { message.hasPrefix("Unexpected non-200") || message.contains("grpc-status") }

    /// Otherwise it comes from gRPC or a proxy, which cannot know what the server has done.
    private var isServerMessage: Bool { message.hasPrefix("etcdserver: ") || message.hasPrefix("moonraft: ") }

    // MARK: Public errors

    /// - Parameter isWrite: whether the request can change something.
    package func publicError(isWrite: Bool) -> any Error {
        if Task.isCancelled, code == .cancelled { return CancellationError() }
        if origin == .sent, let rejection = PolicyRejection(message, status: code, requestID: requestID) {
            return rejection
        }
        let text = code == .deadlineExceeded && !isServerMessage ? "the request has timed out" : message
        var error = MoonraftError(publicCode(isWrite: isWrite), cause.map { "\(text) (\($0))" } ?? text)
        error.status = origin == .sent && (kind != .interrupted || isServerMessage) ? code : nil
        (error.requestID, error.callError) = (requestID, self)
        return error
    }

    package func publicCode(isWrite: Bool) -> MoonraftError.Code {
        if origin == .closed { return .closed }
        if origin == .tls { return .tls }
        if kind == .interrupted, isWrite { return .outcomeUnknown }
        if isTransient { return .unavailable }
        if kind == .tokenRejected { return .unauthenticated }
        let known: [(suffix: String, code: MoonraftError.Code)] = [
            ("has been compacted", .compacted), ("is a future revision", .futureRevision),
            ("database space exceeded", .noSpace), ("invalid user ID or password", .unauthenticated),
            ("permission denied", .permissionDenied), (" not found", .notFound), ("already exists", .alreadyExists),
            ("already exist", .alreadyExists),
        ]
        if let found = known.first(where: { message.hasSuffix($0.suffix) }) { return found.code }
        // gRPC itself rejects a message that is much too large.
        if code == .resourceExhausted, message.contains("larger than max") { return .invalidArgument }
        return switch code {
        case .invalidArgument: .invalidArgument
        case .unauthenticated: .unauthenticated
        case .permissionDenied: .permissionDenied
        case .notFound: .notFound
        case .unimplemented: .unsupported
        default: .rejected
        }
    }
}
