// The identity of a client. A plugin may still have to determine it.

import MoonraftBase
import MoonraftPluginRuntime

/// The client's identity, as far as it is known without waiting.
enum CallerIdentity {
    case known(PluginIdentity)
    case rejected(RPCStatus)
    /// The request must first wait for a read index: the hook reads the store, or this member may not know the login yet.
    case unread(PendingToken)
}

/// A token that waits for a read index. Its identity is determined once for all requests of the client.
final class PendingToken {
    let request: AuthnRequest
    /// Nil until a plugin has checked the token.
    var identity: Result<PluginIdentity, RPCStatus>?

    init(_ request: AuthnRequest) { self.request = request }
}
