import MoonraftStateMachine

/// Tells a member's own data directory from the copy of another member's, such as a cloned volume.
enum DirectoryOwner {
    /// Whether the directory of `stored` must not run with these settings. A member may change its name or its peer URLs,
    /// but not both at once. Only a member that is alone may, unless its settings say that the old ones are another's.
    ///
    /// - Parameters:
    ///   - own: the name and peer URLs in the settings.
    ///   - listed: all members that the settings name.
    static func isCopy(_ stored: Member, isAlone: Bool, runningAs own: Member, listed: [WantedMembers.Entry]) -> Bool {
        func matches(_ name: String, _ peerURLs: [String]) -> Bool {
            name == stored.name || peerURLs.contains(where: stored.peerURLs.contains)
        }
        if matches(own.name, own.peerURLs) { return false }
        return !isAlone || listed.contains { matches($0.name, $0.peerURLs) }
    }
}
