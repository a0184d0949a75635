import Synchronization

/// The users and roles that belong to the data in the store. Any thread may read them.
///
/// The state machine updates them before readers of the store can see a later write. So a reader that looks here after
/// its read finds every revocation that precedes its data in the log. The node's own copy does not guarantee this: it
/// is published together with the tokens, after the entries of a turn have been applied.
package final class AppliedAuth: Sendable {
    private let revision = Atomic<UInt64>(0)
    private let state = Mutex(AuthState())

    /// The users and roles if authentication is on and they have changed; otherwise nil, which costs one atomic load.
    ///
    /// - Parameter checked: the `AuthState.activeRevision` at which a request was authorized.
    package func changed(since checked: UInt64) -> AuthState? {
        if revision.load(ordering: .acquiring) == checked { return nil }
        return state.withLock { $0.isEnabled ? $0 : nil }
    }

    package func update(_ auth: AuthState) {
        if revision.load(ordering: .relaxed) == auth.activeRevision { return }
        state.withLock { $0 = auth }
        revision.store(auth.activeRevision, ordering: .releasing)
    }
}
