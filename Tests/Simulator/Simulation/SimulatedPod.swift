import MoonraftReplica

/// A name, an address and a volume, which one member after the other uses.
final class SimulatedPod {
    static let count = 5

    let index: Int
    /// The size in this pod's copy of the configuration.
    var size: Int
    /// A size that stays in its copy by mistake.
    var wrongSize: Int?
    /// Nil while the pod waits to join.
    var member: SimulatedMember?
    /// The data of its last member, while the pod waits to join again.
    var former: Remains?
    /// The data of earlier members, the latest at the end.
    var setAside: [Remains] = []
    /// Nil unless a waiting process runs.
    var formation: Formation?

    init(index: Int, size: Int) {
        self.index = index
        self.size = size
    }

    static func entry(_ index: Int) -> WantedMembers.Entry { .init(name: "p\(index)", peerURLs: ["http://p\(index)"]) }

    var entry: WantedMembers.Entry { Self.entry(index) }
    var wanted: WantedMembers { WantedMembers((0..<size).map(Self.entry), spares: (size..<Self.count).map(Self.entry)) }
    var address: Address { Address(index + 1) }
    var hasData: Bool { member != nil || former != nil }

    func loseVolume() {
        member = nil
        former = nil
        setAside = []
        formation = nil
    }
}
