/// The requests that wait for a rebuild.
struct Defragmentation {
    /// Completed after the next rebuild.
    var waiting: [any ResponseWaiter] = []
    /// Completed after the running rebuild; nil when none is running.
    var underWay: [any ResponseWaiter]?
}
