import Synchronization

/// The open sessions of one set of credentials. They verify their peers again when the authorities or the revocation lists
/// change. Any thread.
package final class TrustedSessions: Sendable {
    struct Review: Sendable {
        let run: @Sendable (TLSContext) -> Void
    }

    private struct State {
        var material: TLSMaterial?
        var reviews: [ObjectIdentifier: Review] = [:]
    }

    private let state = Mutex(State())

    /// - Returns: the newest context, which may have replaced that of the session during its handshake.
    func add(_ session: ObjectIdentifier, _ review: Review) -> TLSContext? {
        state.withLock { state in
            state.reviews[session] = review
            return state.material?.context
        }
    }

    func remove(_ session: ObjectIdentifier) { state.withLock { $0.reviews[session] = nil } }

    func use(_ material: TLSMaterial) {
        let new = material.options
        let due = state.withLock { state -> [Review] in
            let old = state.material?.options
            state.material = material
            let isSameTrust = old?.authorities == new.authorities && old?.revocations == new.revocations
            return isSameTrust ? [] : Array(state.reviews.values)
        }
        for review in due { review.run(material.context) }
    }
}
