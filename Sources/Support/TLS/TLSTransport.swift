import NIOCore
import Synchronization

/// What the connections of one kind need for TLS. See `makeHandler`.
package struct TLSTransport: Sendable {
    package let side: TLSContext.Side
    /// Nil computes handshakes on the event loop, which suits a client with a few connections.
    package let threads: HandshakeThreads?
    /// The context for the next connection. Called on a handshake thread.
    package let context: @Sendable () -> TLSContext
    /// For a client: the name or address for which the server's certificate must be valid.
    package var host: String?
    /// Further checks of the peer's verified certificate. Runs on a handshake thread, where it may wait for DNS.
    /// Returns the reason to reject the certificate.
    package var check: (@Sendable (borrowing TLSPeerCertificate) -> String?)?
    /// If it is set, an open connection ends when its peer's certificate is revoked or no longer trusted.
    package var sessions: TrustedSessions?
    /// Called on the event loop when the handshake is complete, before the protocol gets its first bytes.
    package var opened: (@Sendable (TLSPeer) -> Void)?
    /// Called on the event loop when TLS ends the connection. The peer may already have disconnected.
    package var rejected: (@Sendable (TLSRejection) -> Void)?

    package init(
        _ side: TLSContext.Side, on threads: HandshakeThreads?, context: @escaping @Sendable () -> TLSContext
    ) {
        self.side = side
        self.threads = threads
        self.context = context
    }
}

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
