/// Decides what follows a failed attempt of one call.
struct RetryState {
    struct Decision: Equatable {
        var retries = false
        /// Whether later attempts and calls use the next endpoint.
        var leavesMember = false
        var discardsToken = false
        /// Whether the token may be the cause, although no member has rejected it.
        var suspectsToken = false
    }

    /// How many tokens the server may reject in one call. Each change of a user or role ends all JWTs of etcd 3.5.
    static let maxLogins = 3

    let effect: Method.Effect
    let endpointCount: Int
    let waitsForConnection: Bool
    let canLogIn: Bool
    private var logins = 0
    private var wrongMembers = 0

    init(effect: Method.Effect, endpointCount: Int, waitsForConnection: Bool, canLogIn: Bool) {
        self.effect = effect
        self.endpointCount = endpointCount
        self.waitsForConnection = waitsForConnection
        self.canLogIn = canLogIn
    }

    /// - Parameter hadToken: false if the client has sent none, because authentication was off at its last login.
    mutating func failed(with error: CallError, hadToken: Bool = true) -> Decision {
        // Since authentication was enabled, the member takes the name in the client's certificate for the user.
        if error.reason == .permissionDenied, canLogIn, !hadToken, logins == 0 {
            logins += 1
            return Decision(retries: true, discardsToken: true)
        }
        switch error.kind {
        case .unsent:
            let isLost = error.origin == .unsent && error.code == .unavailable
            return Decision(retries: isLost || error.origin == .connect && waitsForConnection)
        case .tokenRejected:
            logins += 1
            return Decision(retries: canLogIn && logins <= Self.maxLogins, discardsToken: canLogIn)
        case .noLeader:
            return Decision(retries: true, leavesMember: true)
        case .wrongMember:
            wrongMembers += 1
            return Decision(retries: waitsForConnection || wrongMembers < endpointCount, leavesMember: true)
        case .overloaded:
            return Decision(retries: true)
        case .interrupted:
            // Unless a stream was reset, an internal error would only happen again.
            let isLasting = error.code == .internal && StreamFailure(error.message) != .reset
            // A restored etcd holds a call until its log has reached the index in the token, which may be never.
            let isSuspect = error.code == .deadlineExceeded && canLogIn && hadToken
            return Decision(retries: effect != .write && !isLasting, leavesMember: true, suspectsToken: isSuspect)
        case .rejected:
            return Decision()
        }
    }
}
