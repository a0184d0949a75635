// Finds out who sends a costly request before that request is decoded (ARCHITECTURE.md, "Strangers").

import RPC
import StateMachine

extension RequestPath: ClientIdentifier {
    @inline(__always)
    var requiresLogin: Bool { access.isOn || gate?.plugins.set.hasAuthn == true }

    func identifies(_ call: ServerCall) -> Bool {
        if case .identified = credentials(call, isCurrent: false) { true } else { false }
    }

    private enum Credentials {
        case identified
        /// Only plugins authenticate, and they decide what a client without credentials may do.
        case anonymous
        case rejected(RPCStatus)
        /// This member must be up to date to tell.
        case undecided
    }

    private func credentials(_ call: ServerCall, isCurrent: Bool) -> Credentials {
        if access.isOn {
            switch access.user(of: call, isCurrent: isCurrent) {
            case .success: return .identified
            case .failure(let status): return .rejected(status)
            case nil: return .undecided
            }
        }
        guard let gate, gate.checksCredentials else { return .anonymous }
        switch gate.identity(call) {
        case .known(let identity): return identity.user.isEmpty ? .anonymous : .identified
        case .refused(let status): return .rejected(status)
        case .unread(let token):
            switch gate.identity(token, hasReadPoint: isCurrent) {
            case .success: return .identified
            case .failure(let status): return .rejected(status)
            case nil: return .undecided
            }
        }
    }

    /// Calls `body` with a message unless it is costly and its caller has no login. The call is then rejected.
    func screen(
        _ call: ServerCall, _ message: UnsafeRawBufferPointer, _ cost: DecodingCost,
        _ body: @escaping (UnsafeRawBufferPointer) -> Void
    ) {
        if cost == .low { return body(message) }
        let known = credentials(call, isCurrent: context.isReadable(serializable: false))
        guard case .undecided = known else {
            if passes(call, known, cost) { body(message) }
            return
        }
        context.hold(message) { [self] error, message in
            guard call.isOpen else { return }
            let known = error.map { .rejected(RPCStatus($0)) } ?? credentials(call, isCurrent: true)
            if passes(call, known, cost) { body(message) }
        }
    }

    /// The same for a message of a stream, which cannot wait. Returns false if the call has been rejected.
    func screenAtOnce(_ call: ServerCall, _ cost: DecodingCost) -> Bool {
        cost == .low || passes(call, credentials(call, isCurrent: context.isReadable(serializable: false)), cost)
    }

    private func passes(_ call: ServerCall, _ credentials: Credentials, _ cost: DecodingCost) -> Bool {
        var status: RPCStatus
        switch credentials {
        case .identified:
            call.trustConnection()
            return true
        case .anonymous, .undecided:
            // The usual checks decide. They only copy a long value.
            if cost == .long || !call.isFromStranger { return true }
            status = .tooManyFields
        case .rejected(let reason): status = reason
        }
        guard let method = Method(call) else { return false }
        if !method.needsUser { status = .requestTooLarge }
        let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
        report(call, method, nil, rule: status.message)
        refuse(Request(call, self), status, nothing)
        return false
    }
}

extension RPCStatus {
    static let tooManyFields = RPCStatus(
        .permissionDenied, "moonraft: the request is too large for a client without a login")
}
