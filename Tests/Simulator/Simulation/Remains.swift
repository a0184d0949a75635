import MoonraftRaftCore
import MoonraftStateMachine

/// The data directory of a member that has ended for good.
struct Remains {
    var clusterID: UInt64
    /// What the member has recorded about it; nil if it is damaged or unusable.
    var lineage: LineageSummary?
    /// What it really holds.
    var appliedIndex: LogIndex
    var past: Past
}
