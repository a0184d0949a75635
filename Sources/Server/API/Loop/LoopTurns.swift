// Runs the replica's turns on an event loop.

import NIOCore
import Node

/// Schedules the replica's turn at the end of the loop's round, after all ready sockets have been read. One turn then
/// handles all their requests. Confined to the loop.
package final class LoopTurns: TurnScheduler, @unchecked Sendable {
    // Unchecked: a sendable closure captures it, but that closure runs on the loop like everything else here.
    private let loop: any EventLoop
    private let node: Node
    private var isScheduled = false

    package init(_ loop: any EventLoop, node: Node) {
        self.loop = loop
        self.node = node
    }

    package func scheduleTurn() {
        if isScheduled { return }
        isScheduled = true
        loop.execute { [self] in
            isScheduled = false
            node.runTurns()
        }
    }
}
