import MoonraftRPC

/// Memory that the clients of one event loop hold for a long time. A client may hold four times what is still free, so it can
/// use most of the limit, and some always remains for the others.
struct MemoryShares {
    private let limit: Int
    private var total = 0
    private var held: [ObjectIdentifier: (client: Client, bytes: Int)] = [:]

    init(limit: Int) { self.limit = limit }

    func hasRoom(for client: Client) -> Bool {
        (held[ObjectIdentifier(client)]?.bytes ?? 0) / 4 <= max(0, limit - total)
    }

    /// - Parameter bytes: negative to release them.
    mutating func add(_ bytes: Int, for client: Client) {
        let own = (held[ObjectIdentifier(client)]?.bytes ?? 0) + bytes
        held[ObjectIdentifier(client)] = own == 0 ? nil : (client, own)
        total += bytes
    }
}
