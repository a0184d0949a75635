/// The clients of one event loop. Only that loop may use it.
final class ClientTable {
    /// The member itself: its timers, and the delivery of events.
    let member = Client(name: "member")

    var weights: ClientWeights {
        didSet {
            for client in clients.values {
                if let user = client.user { client.weight = weights.weight(of: user, client.roles) }
            }
        }
    }
    private var clients: [String: Client] = [:]
    private var purgeThreshold = ClientTable.minPurgeThreshold

    private static let minPurgeThreshold = 64

    init(_ weights: ClientWeights) { self.weights = weights }

    func client(at address: PeerAddress) -> Client { client(named: "address:\(address.host)", user: nil) }

    func client(user: String, roles: [String]) -> Client {
        let client = client(named: "user:\(user)", user: user)
        client.roles = roles
        client.weight = weights.weight(of: user, roles)
        return client
    }

    private func client(named name: String, user: String?) -> Client {
        if let known = clients[name] { return known }
        if clients.count >= purgeThreshold { forgetUnused() }
        let client = Client(name: name, user: user)
        clients[name] = client
        return client
    }

    /// The clients that use anything. Only their watchers stay counted.
    func collectUse() -> [(name: String, use: ClientUse)] {
        clients.values.compactMap { client in
            var use = exchange(&client.use, with: ClientUse())
            client.use.watchers = use.watchers
            use.memoryBytes = client.memory.total
            return use == ClientUse() ? nil : (client.name, use)
        }
    }

    private func forgetUnused() {
        for name in Array(clients.keys) {
            var client = clients.removeValue(forKey: name)
            if !isKnownUniquelyReferenced(&client) { clients[name] = client }
        }
        purgeThreshold = max(Self.minPurgeThreshold, 2 * clients.count)
    }
}

/// What one client uses of the resources of a member, on one event loop.
package struct ClientUse: Equatable, Sendable {
    // What it holds now. The loop adds connections and memory when it collects the use.
    package var connections = 0
    package var memoryBytes = 0
    package var watchers = 0

    // What it has done since the last collection.
    package var writtenBytes = 0
    /// Without those that it has revoked.
    package var grantedLeases = 0
    package var deletedKeys = 0

    package init() {}
}

/// Tells the server whether its clients must log in. It is a `ClientIdentifier` too, unless no client can log in.
package protocol LoginPolicy: AnyObject {
    /// Whether any authentication is enabled. If not, all clients get the ordinary limits.
    var requiresLogin: Bool { get }
}
