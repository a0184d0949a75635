import MoonraftNode
import MoonraftPluginRuntime

extension PolicyStoreView {
    /// The store of a running member, for one thread.
    package convenience init(_ node: Node, _ times: WriteTimes) throws {
        self.init(store: node.store, reader: try node.makeReader(), written: times.written)
        timers = { [status = node.status] in status.replicated.timers.withLock { $0 } }
    }
}
