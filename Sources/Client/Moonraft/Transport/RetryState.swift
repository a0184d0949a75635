/// Decides what follows a failed attempt of one call.
struct RetryState {
    struct Decision: Equatable {
        var retries = false
        /// Whether later attempts and calls use the next endpoint.
        var leavesMember = false
        var discardsToken = false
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

    mutating func failed(with error: CallError) -> Decision {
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
            return Decision(retries: effect != .write && !isLasting, leavesMember: true)
        case .rejected:
            return Decision()
        }
    }
}
