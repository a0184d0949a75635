// The path of a request, from its message to its response.

import MoonraftBase
import MoonraftKVCodec
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import NIOCore

/// A client's request.
///
/// A service decodes the message, queries the node and encodes the response. It ends the request exactly once: with
/// ``respond``, with ``reject``, or by throwing. This sends the response, completes the audit record and reports a slow
/// request. The call itself measures its duration.
package struct Request {
    package let call: ServerCall
    package unowned(unsafe) let path: RequestPath
    /// Completes the audit record. Nil if no audit plugin wants the result.
    package var trail: AuditTrail?
    /// What plugins require for the write and add to it. Nil if there is nothing.
    var changes: PluginChanges?
    /// Whether the request has already waited for a read index. If so, a linearizable read needs no further wait.
    var hasReadIndex = false
    /// The user who makes the request. Nil while authentication is off.
    package var user: SignedInUser?
    /// The caller as hooks see it, if admission has needed that.
    var identity: CallerIdentity?
    /// The last part of its id, if hooks have evaluated it.
    var number: UInt64?
    /// The activation of the cluster's plugins that evaluate the request. A later one means that it must be evaluated
    /// again.
    var activation: UInt64
    /// The client's message, if plugins have changed it.
    var original: [UInt8]?

    init(_ call: ServerCall, _ path: RequestPath) {
        self.call = call
        self.path = path
        path.gate?.refreshIfReloaded()
        activation = path.gate?.activation ?? 0
    }

    package var context: LoopContext { path.context }

    /// Whether the plugins have been replaced since they evaluated the request.
    var isEvaluatedByOldPlugins: Bool {
        path.gate.map { $0.engine.required.load(ordering: .acquiring) > activation } ?? false
    }

    /// Starts again from the client's message, because the cluster has activated other plugins. The request has had no
    /// effect.
    ///
    /// - Parameter message: the request as it was executed.
    func evaluateAgain(_ message: UnsafeRawBufferPointer, at position: LogPosition = LogPosition()) {
        let status = RPCStatus(ApplyError.pluginsChanged)
        guard call.isOpen else { return reject(status, at: position) }
        conclude(status, at: position)
        // The warnings of the old plugins do not count any more.
        call.dropTrailers()
        path.gate?.engine.evaluatedAgain.add(1, ordering: .relaxed)
        if let original {
            original.withUnsafeBytes { path.serveAgain(call, $0) }
        } else {
            path.serveAgain(call, message)
        }
    }

    /// The user, for log entries.
    package var caller: Caller? { user?.caller }

    /// The user whose share of the key index a write takes. Without logins everybody is an administrator, and there are no shares.
    var indexUser: String? { path.requiresLogin ? call.flow.client.name : nil }

    // MARK: Permissions

    /// Checks the user again after a wait: its permissions may have changed since the request arrived.
    ///
    /// - Returns: why the request must not be served; nil if it may.
    func rejection(_ method: Method, _ message: UnsafeRawBufferPointer) -> RPCStatus? {
        guard let user, path.access.needsUser(method) else { return nil }
        guard let now = path.access.user(user.caller) else { return .invalidToken }
        return now.rejection(method, message)
    }

    /// Call it between reading keys and responding. Throws if the user may not see the data that was read.
    package func checkRead(_ method: Method, _ message: UnsafeRawBufferPointer) throws(RPCStatus) {
        try path.access.checkRead(call, method, message, by: caller)
    }

    /// Reports that the state machine rejected the user: because of a lease, or because its permissions have just
    /// changed.
    func reportRejection() {
        guard let user else { return }
        path.logDenial(call, Method(call), user.name, rule: Self.leaseRule)
    }

    /// Reports the preconditions of plugins that did not hold at apply, and warns the client of those that are only advisory.
    ///
    /// - Returns: the error of the plugin that forbids the write; nil if the write was applied.
    func reportUnmetPreconditions(_ unmet: [Int]) -> RPCStatus? {
        guard let changes, let outcome = changes.preconditions?.failed(unmet, changes.request, changes.identity) else {
            return nil
        }
        path.gate?.engine.decisions.note(outcome.decisions, changes.request, changes.identity)
        trail?.decidedAtApply(outcome.decisions, isDenied: outcome.denial != nil)
        context.observer.warn(call, outcome.warnings)
        return outcome.denial
    }

    static let leaseRule = "the user lacks permission for a key of the lease, or its permissions have just changed"

    // MARK: Reads

    /// Runs `body` as soon as a linearizable read is allowed. That is at once if the leader need not be asked.
    ///
    /// - Parameters:
    ///   - about: describes the request if it fails after a long wait.
    ///   - message: the request, if plugins must evaluate it again because they were replaced during the wait.
    package func whenReadable(
        serializable: Bool, about: @escaping () -> SlowRequest = { SlowRequest() }, again message: [UInt8]? = nil,
        _ body: @escaping () throws -> Void
    ) {
        let read = PendingRead(self, about, again: message, body)
        if context.isReadable(serializable: serializable || hasReadIndex) { return read.run() }
        read.confirm()
    }

    // MARK: End

    /// The position of a write in the log, for its audit record. All fields are 0 for a read.
    package struct LogPosition {
        var revision: Int64 = 0
        var index: UInt64 = 0
        var term: UInt64 = 0
    }

    /// Ends the request with an error.
    ///
    /// - Parameter about: describes the request; evaluated only if it was slow.
    package func reject(
        _ status: RPCStatus, at position: LogPosition = LogPosition(),
        about: @autoclosure () -> SlowRequest = SlowRequest()
    ) {
        // An entry that was applied may have had an effect, so its client must not be told to repeat it.
        let status = position.index == 0 ? context.shown(status) : status
        call.finish(trail?.shown(status, on: call) ?? status)
        end(status, position, about())
    }

    /// Ends a stream with an error. A stream may have been open for any time, so this reports no slow request.
    package func rejectStream(_ status: RPCStatus) {
        let status = context.shown(status)
        call.finish(trail?.shown(status, on: call) ?? status)
        conclude(status)
    }

    /// Ends the request with a header and the fields that follow it.
    func respond(
        revision: Int64, term: UInt64, body: [UInt8] = [], at position: LogPosition = LogPosition(),
        about: @autoclosure () -> SlowRequest = SlowRequest()
    ) {
        let wasOpen = beginResponse()
        context.respond(call, revision: revision, term: term, body: body, isApplied: position.index != 0)
        end(outcome(wasOpen), position, about())
    }

    /// Ends the request with a complete message.
    package func respond(_ message: [UInt8], about: @autoclosure () -> SlowRequest = SlowRequest()) {
        respond(about: about()) { call.respond(message) }
    }

    /// Ends the request with a response that `send` passes to the call, or begins to pass.
    func respond(about: @autoclosure () -> SlowRequest, send: () -> Void) {
        let wasOpen = beginResponse()
        send()
        end(outcome(wasOpen), LogPosition(), about())
    }

    /// Ends the request with a response that `body` builds. If `body` throws, the request stays open.
    func respond<Failure: Error>(
        about: @autoclosure () -> SlowRequest, build body: (inout ByteWriter) throws(Failure) -> Int64
    ) throws(Failure) {
        let wasOpen = beginResponse()
        try context.respond(call, build: body)
        end(outcome(wasOpen), LogPosition(), about())
    }

    /// Ends one evaluation of the request, but not its call: withdraws the pending writes of its scripts, and completes the audit record.
    func conclude(_ status: @autoclosure () -> RPCStatus, at position: LogPosition = LogPosition()) {
        changes?.writeSet?.finish(isApplied: status().code == .ok)
        trail?.completed(status(), revision: position.revision, index: position.index, term: position.term)
    }

    /// Returns whether the call is still open.
    private func beginResponse() -> Bool {
        // If no hook is bound to its keys, nothing has looked at the token of the request yet.
        if call.isFromUnauthenticatedClient, Method(call).usesKeys { _ = call.proveIdentity() }
        return call.isOpen
    }

    /// The result for the audit record. The server can refuse to send a response, for example if the client does not
    /// read. If the call had already ended, its status says nothing about the request.
    private func outcome(_ wasOpen: Bool) -> RPCStatus { wasOpen && call.code != .ok ? call.status : .ok }

    private func end(
        _ status: @autoclosure () -> RPCStatus, _ position: LogPosition, _ about: @autoclosure () -> SlowRequest
    ) {
        // The policy lets this client write without authentication, so it gets ordinary limits. A public read is not
        // enough.
        if call.isFromUnauthenticatedClient, position.index != 0, status().code == .ok, Method(call).writesKeys {
            call.trustConnection()
        }
        conclude(status(), at: position)
        context.observer.finished(call, about())
    }
}

/// A request that waits until a linearizable read is allowed.
final class PendingRead: ResponseWaiter, @unchecked Sendable {
    // Unchecked: the event loop of the request is the owner.
    private let request: Request
    let loopIndex: Int
    private let about: () -> SlowRequest
    private let body: () throws -> Void
    /// The request, if the plugins must evaluate it again after they have changed.
    private let message: [UInt8]?
    private let since: Instant

    init(
        _ request: Request, _ about: @escaping () -> SlowRequest, again message: [UInt8]?,
        _ body: @escaping () throws -> Void
    ) {
        self.message = message
        self.request = request
        self.about = about
        self.body = body
        since = request.call.now
        loopIndex = request.context.loop.index
    }

    func run() {
        request.context.loop.assertOwner()
        do { try body() } catch { request.reject(RPCStatus(error), about: about()) }
    }

    /// Asks for a read index.
    func confirm() {
        if !request.context.node.confirmRead(self, request.context.turns) { confirmLater() }
    }

    private func confirmLater() {
        request.context.progress.retry(waitingSince: request.call.arrivedAt) { [self] error in
            if let error { return request.reject(RPCStatus(error), about: about()) }
            request.call.isWanted() ? confirm() : request.reject(.abandoned, about: about())
        }
    }

    private func resume() {
        // A member that was behind has just learned of other plugins.
        guard let message, request.isEvaluatedByOldPlugins else { return run() }
        message.withUnsafeBytes { request.evaluateAgain($0) }
    }

    func replicaResponded(_ response: Result<UInt64, NodeError>) {
        if case .failure(.tooManyRequests) = response { return confirmLater() }
        request.call.spent(.readIndex, from: since, to: request.call.now)
        switch response {
        case .success: request.call.schedule(resume)
        case .failure(let error): request.reject(RPCStatus(error), about: about())
        }
    }
}
