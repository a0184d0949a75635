// `moonraft version`: the version, and the formats that decide which releases can read and understand each other.

import ArgumentParser
import CMoonraftBuild
import MoonraftBase
import MoonraftNode
import MoonraftPeering
import MoonraftStateMachine
import MoonraftStorage

struct VersionCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "version", abstract: "Print the version, the commit and the formats.")

    func run() {
        print(Self.text)
        if let notice = DebugBuild.notice { print(notice) }
    }

    /// etcd's clients use the second version for compatibility checks. Scripts read this line too.
    static var line: String { "moonraft \(ProductVersion.moonraft), etcd API \(ProductVersion.server)" }

    private static var text: String {
        """
        \(line)
        commit            \(String(cString: moonraft_commit()))
        peer protocol     \(PeerTransport.protocolVersion)
        commands          format \(Command.formatVersion)
        feature levels    \(FeatureLevel.oldest) to \(FeatureLevel.newest)
        data directory    log \(WAL.formatVersion), database \(Backend.formatVersions.upperBound)
        snapshots         database \(Backend.formatVersions.upperBound)
        """
    }
}
