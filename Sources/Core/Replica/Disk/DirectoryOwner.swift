import MoonraftStateMachine

/// Tells a member's own data directory from the copy of another member's, such as a cloned volume.
enum DirectoryOwner {
    /// Whether the directory of `stored` must not run with these settings. A member may change its name or its peer URLs.
    /// It may change both at once only if the old ones cannot be another member's: the settings do not name them, and the
    /// member is alone or its settings list the cluster.
    ///
    /// - Parameters:
    ///   - own: the name and peer URLs in the settings.
    ///   - listed: all members that the settings name.
    static func isCopy(_ stored: Member, isAlone: Bool, runningAs own: Member, listed: [WantedMembers.Entry]) -> Bool {
        func matches(_ name: String, _ peerURLs: [String]) -> Bool {
            name == stored.name || peerURLs.contains(where: stored.peerURLs.contains)
        }
        if matches(own.name, own.peerURLs) { return false }
        return listed.contains { matches($0.name, $0.peerURLs) } || (!isAlone && listed.count <= 1)
    }
}
