import MoonraftStateMachine

/// Tells a member's own data directory from the copy of another member's, such as a cloned volume.
enum DirectoryOwner {
    /// Whether the directory of `stored` must not run with these settings. A member may change its name or its peer URLs.
    /// It may change both at once only if it has moved: the new ones are no other member's, and the settings list the
    /// cluster without the old ones. A member that is alone needs no list.
    ///
    /// - Parameters:
    ///   - others: the other members that the directory knows.
    ///   - own: the name and peer URLs in the settings.
    ///   - listed: all members that the settings name.
    static func isCopy(_ stored: Member, others: [Member], runningAs own: Member, listed: [WantedMembers.Entry]) -> Bool
    {
        func isSame(_ member: Member, _ name: String, _ peerURLs: [String]) -> Bool {
            name == member.name || peerURLs.contains(where: member.peerURLs.contains)
        }
        if isSame(stored, own.name, own.peerURLs) { return false }
        return others.contains { isSame($0, own.name, own.peerURLs) }
            || listed.contains { isSame(stored, $0.name, $0.peerURLs) } || (!others.isEmpty && listed.count <= 1)
    }
}
