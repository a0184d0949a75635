// `moonraft version`: the version, and the formats that decide which releases can read and understand each other.

import CBuild
import Node
import Peering
import StateMachine
import Storage

enum VersionVerb {
    /// etcd's clients decide by the second version. Scripts read this line too.
    static var line: String { "moonraft \(ProductVersion.moonraft), etcd API \(ProductVersion.server)" }

    static var text: String {
        """
        \(line)
        commit            \(String(cString: moonraft_commit()))
        oldest peer       \(ProductVersion.lowestPeer)
        peer protocol     \(PeerTransport.protocolVersion)
        commands          format \(Command.formatVersion), newest \(Command.Kind.newest)
        data folder       log \(WAL.formatVersion), database \(Backend.formatVersion)
        snapshots         database \(Backend.formatVersion)
        """
    }
}
