import MoonraftStateMachine

/// What happens to the old data of a process that joins its cluster again. That data may be the last copy of some writes.
package enum SetAside: Equatable, Sendable {
    /// The directory never received any data.
    case discard
    /// The directory has every entry of the copy that was set aside before, and takes its place.
    case replaceEarlier
    /// Nothing proves that one has all that the other has.
    case keepBoth

    /// - Parameters:
    ///   - present: the lineage of the data directory; nil if it is damaged or unknown.
    ///   - earlier: the same for the copy that was set aside before; also nil if it is of another cluster.
    package init(present: LineageSummary?, earlier: LineageSummary?) {
        if present?.appliedIndex == 0 {
            self = .discard
        } else if let present, let earlier, present.contains(earlier) {
            self = .replaceEarlier
        } else {
            self = .keepBoth
        }
    }
}
