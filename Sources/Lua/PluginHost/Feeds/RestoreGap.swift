import MoonraftStateMachine

/// Tells feeds that a restore or a forced new cluster may have taken changes back. A pure value.
///
/// Feeds then go back to revision 1, and a feed at that position gets a gap instead of the history that the cluster began with.
/// Positions are saved and shared with the next leader, so the gap is repeated until the receiver has it.
struct RestoreGap {
    /// Whether the cluster may have taken changes back.
    let exists: Bool
    /// Whether this is the member's first run since then.
    let isNew: Bool
    /// The last revision that comes from a backup; nil if the cluster was not restored.
    private let restored: Int64?

    /// - Parameter summary: of the member's data when it started.
    init(_ summary: LineageSummary) {
        let lineage = summary.identity
        // A forced cluster that has kept its revision has no first one.
        exists =
            lineage.cause == .restore || (lineage.cause == .force && (lineage.isPending || lineage.firstRevision > 0))
        isNew = exists && lineage.isPending
        restored = lineage.cause != .restore ? nil : isNew ? summary.revision : lineage.firstRevision
    }

    /// Nil until a forced cluster has raised its revision.
    ///
    /// - Parameter present: the member's lineage now.
    func revisions(_ present: Lineage) -> ClosedRange<Int64>? {
        (restored ?? (present.isPending ? nil : present.firstRevision)).map { 1...max(1, $0) }
    }
}
