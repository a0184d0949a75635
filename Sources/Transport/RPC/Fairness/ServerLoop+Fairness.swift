// The memory of unread responses, which all clients of a loop share, and reports about clients that wait.

import NIOCore

extension ServerLoop {
    struct RoomWaiter {
        let hasRoom: () -> Bool
        let resume: () -> Void
    }

    /// Shorter waits occur without overload too.
    private static let minReportedDelay = TimeAmount.milliseconds(20)

    /// The flow of the work that the member does for all its clients.
    package var ownFlow: Flow { Flow(client: clients.member, requestClass: .high) }

    /// Reports the end of a wait, if it was long.
    package func noteDelay(of flow: Flow, for resource: Throttling.Resource, since: NIODeadline) {
        guard now - since >= Self.minReportedDelay, flow.client !== clients.member else { return }
        configuration.throttled?(Throttling(flow: flow, resource: resource, delay: Duration(now - since)))
    }

    /// Whether a client may get another large response. It may fill two thirds of the pool.
    ///
    /// - Parameter isIdle: whether the receiver has read everything. It may then use most of the last third too, so that a few
    ///   stalled streams of a client do not stop its others.
    func hasRoom(for client: Client, isIdle: Bool) -> Bool {
        let free = configuration.maxBufferedBytesPerLoop - bufferedBytes
        return client.bufferedBytes <= max(configuration.assuredBytesPerClient, (isIdle ? 16 : 2) * free)
    }

    func chargeOutput(_ change: Int, to client: Client) {
        client.bufferedBytes += change
        bufferedBytes += change
        guard change < 0, !roomWaiters.isEmpty, !isRoomCheckScheduled else { return }
        isRoomCheckScheduled = true
        eventLoop.execute { [self] in batch(resumeRoomWaiters) }
    }

    /// - Parameter owner: has at most one wait, and must end it with ``stopWaitingForRoom(_:)`` before it goes.
    func waitForRoom(_ owner: AnyObject, until hasRoom: @escaping () -> Bool, then resume: @escaping () -> Void) {
        roomWaiters[ObjectIdentifier(owner)] = RoomWaiter(hasRoom: hasRoom, resume: resume)
    }

    @inline(__always)
    func stopWaitingForRoom(_ owner: AnyObject) {
        if !roomWaiters.isEmpty { roomWaiters[ObjectIdentifier(owner)] = nil }
    }

    private func resumeRoomWaiters() {
        isRoomCheckScheduled = false
        for (owner, waiter) in roomWaiters where waiter.hasRoom() { roomWaiters.removeValue(forKey: owner)?.resume() }
    }
}
