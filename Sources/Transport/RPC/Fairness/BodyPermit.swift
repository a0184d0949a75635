import NIOCore

/// The memory of one large request. Its body is not read before the permit is granted, so the client waits in flow control.
///
/// The memory is released with the last reference, because a cancelled request may still wait in some queue.
final class BodyPermit {
    let bytes: Int
    private let loop: ServerLoop
    private var permit: FairSemaphore.Permit?

    /// - Parameter granted: called later on the loop, unless the permit ``isGranted`` at once or has been dropped by then.
    init(_ bytes: Int, for client: Client, on loop: ServerLoop, granted: @escaping () -> Void) {
        self.bytes = bytes
        self.loop = loop
        let flow = Flow(client: client, requestClass: .normal, isLarge: true)
        permit = loop.bodies.acquire(bytes, for: flow)
        if isGranted { return }
        let since = loop.now
        loop.bodies.wait(for: bytes, in: flow, now: since) { [weak self] permit in
            guard let permit else { return }
            guard let self else { return loop.bodies.release(permit) }
            self.permit = permit
            loop.noteDelay(of: flow, for: .memory, since: since)
            granted()
        }
    }

    var isGranted: Bool { permit != nil }

    deinit {
        guard let permit, !loop.hasClosed else { return }
        loop.eventLoop.execute { [loop] in loop.batch { loop.bodies.release(permit) } }
    }
}
