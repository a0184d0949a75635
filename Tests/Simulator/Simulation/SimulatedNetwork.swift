// The network between machines. It decides whether and when a message arrives.

/// The state of all links. Each direction is a separate link.
struct SimulatedNetwork {
    private struct Link {
        /// The number of faults that block the link. Healing one fault then does not undo another.
        var cuts = 0
        /// Messages sent while the link is blocked arrive after this time.
        var cloggedUntil: Nanoseconds = 0
        /// When the last message arrives; used when order is kept.
        var lastArrival: Nanoseconds = 0
    }

    private struct Route: Hashable {
        var from: Address
        var to: Address
    }

    /// Only looked up, never iterated.
    private var links: [Route: Link] = [:]
    private var random: SimulationRandom
    private let knobs: Knobs
    /// After the final healing, no message is lost.
    private var isReliable = false

    init(knobs: Knobs, random: SimulationRandom) {
        self.knobs = knobs
        self.random = random
    }

    /// When a message that is sent now arrives: never, once or twice.
    mutating func arrivals(from: Address, to: Address, now: Nanoseconds) -> [Nanoseconds] {
        let route = Route(from: from, to: to)
        var link = links[route] ?? Link()
        defer { links[route] = link }
        if link.cuts > 0 { return [] }
        if !isReliable, random.chance(knobs.lossPerMille) { return [] }
        var arrivals = [now + delay()]
        if !isReliable, random.chance(knobs.duplicatePerMille) { arrivals.append(now + delay() * 3) }
        if link.cloggedUntil > now {
            arrivals = arrivals.map { max($0, link.cloggedUntil + $0 - now) }
        }
        if !knobs.reorders || isReliable {
            arrivals[0] = max(arrivals[0], link.lastArrival)
            link.lastArrival = arrivals[0]
        }
        return arrivals
    }

    private mutating func delay() -> Nanoseconds {
        !isReliable && random.chance(knobs.slowPerMille)
            ? random.within(knobs.slowDelay) : random.within(knobs.delay)
    }

    func isCut(from: Address, to: Address) -> Bool {
        (links[Route(from: from, to: to)]?.cuts ?? 0) > 0
    }

    mutating func cut(from: Address, to: Address) { links[Route(from: from, to: to), default: Link()].cuts += 1 }

    mutating func heal(from: Address, to: Address) {
        let route = Route(from: from, to: to)
        guard var link = links[route], link.cuts > 0 else { return }
        link.cuts -= 1
        links[route] = link
    }

    mutating func clog(from: Address, to: Address, until time: Nanoseconds) {
        links[Route(from: from, to: to), default: Link()].cloggedUntil = time
    }

    /// From now on, no link fails.
    mutating func healForGood() {
        links = [:]
        isReliable = true
    }
}
