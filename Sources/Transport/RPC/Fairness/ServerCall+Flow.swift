// Charges the time and the memory of a call to its client.
//
// Memory is divided by dynamic thresholds (Choudhury and Hahne, 1998): a client may hold a multiple of what is still free.
// So a lone client can use most of a pool, and some of it always remains for clients that hold little.

import MoonraftBase
import NIOCore
import Synchronization

extension ServerCall {
    /// The approximate memory of a call and of the objects that serve it.
    private static let overheadBytes = 1536
    /// A client may hold this multiple of the free memory for calls, times the weight of the call's class.
    private static let memoryThreshold = 4.0

    /// A stream that must wait for its turn may send this much more than its window, so that it has messages ready then.
    private static let burstBytes = 1 << 20

    /// The queues in which this call waits.
    package var flow: Flow {
        // One connection can carry the calls of several users.
        if !isIdentified, !isFromUnauthenticatedClient, loop.loginPolicy?.requiresLogin == true {
            isIdentified = true
            _ = (loop.loginPolicy as? any ClientIdentifier)?.identifies(self)
        }
        return Flow(client: client, requestClass: requestClass, isLarge: isLarge)
    }

    /// Charges the call to a user. So are its connection and later calls on it, until one of them has another user.
    package func identify(user: String, roles: [String]) {
        isIdentified = true
        if client.user == user, client.roles == roles { return }
        let identified = loop.clients.client(user: user, roles: roles)
        client.callBytes.subtract(heldBytes, ordering: .relaxed)
        client.bufferedBytes -= outputCharge
        if connection != nil {
            client.streams -= 1
            identified.streams += 1
        }
        client = identified
        client.callBytes.add(heldBytes, ordering: .relaxed)
        client.bufferedBytes += outputCharge
        (connection?.share ?? carriedShare)?.client = identified
    }

    /// Whether the call is still worth any work. Ends it if its deadline has passed.
    package func isWanted() -> Bool {
        if isOpen, let deadline, deadline <= loop.now { finish(.deadlineExceeded) }
        return isOpen
    }

    /// The events of a watch are charged in steps of this size, because each costs little else.
    static let maxUnchargedBytes = 4096

    /// Adds to the load of the call's user, address and prefix.
    func charge(_ work: Load) {
        var load = work
        load.bytes &+= UInt64(exchange(&unchargedBytes, with: 0))
        let accounts = loop.accounts
        if client.user != nil { accounts.charge(load, to: client.account) }
        if let share = connection?.share ?? carriedShare { accounts.charge(load, to: share.address.account) }
        if let prefixAccount { accounts.charge(load, to: prefixAccount) }
    }

    // MARK: Time

    /// Continues a request after a wait: at once, or under overload when its flow has its turn.
    package func schedule(_ work: @escaping () -> Void) {
        if loop.scheduler.mayRun { return chargingTime(work) }
        loop.scheduler.add(to: flow) { [self] in chargingTime(work) }
    }

    /// Reports that the call was rejected for the sake of other clients.
    package func noteRejection(for resource: Throttling.Resource) {
        loop.configuration.throttled?(Throttling(flow: flow, resource: resource))
    }

    /// Stops the delivery of a stream's messages until its flow has its turn.
    func yieldInput() {
        pauseReceiving()
        if !stream.isWidened, !stream.isHalfClosed, loop.configuration.initialWindowBytes < Self.burstBytes {
            stream.isWidened = true
            connection?.openWindow(of: self, by: Self.burstBytes)
        }
        if isInputScheduled { return }
        isInputScheduled = true
        loop.scheduler.add(to: flow) { [self] in
            isInputScheduled = false
            resumeReceiving()
        }
    }

    // MARK: The memory of requests

    /// Charges a request message until nothing refers to the call any more. So the queues in which calls wait cannot fill
    /// up, and a client gains nothing if it cancels its calls.
    ///
    /// - Returns: false if the client holds too much already. Reject the call then.
    package func hold(messageBytes: Int) -> Bool {
        if messageBytes > RPCServerConfiguration.largeMessageBytes { isLarge = true }
        // The HTTP request that carries a large message has its permit.
        if isLarge, isCarried { return hold(RPCServerConfiguration.largeMessageBytes) }
        guard let permit = bodyPermit, permit.isGranted else { return hold(messageBytes + Self.overheadBytes) }
        releaseHeldBytes()
        // A compressed message has grown.
        return messageBytes <= permit.bytes || hold(messageBytes - permit.bytes)
    }

    private func hold(_ bytes: Int) -> Bool {
        let free = loop.configuration.maxCallBytesPerLoop - loop.callBytes.load(ordering: .relaxed)
        // The client's own small and critical requests still fit when its large ones do not.
        let threshold = Self.memoryThreshold * (isLarge ? 0.5 : max(1, requestClass.weight))
        let own = client.callBytes.load(ordering: .relaxed)
        guard own <= loop.configuration.assuredBytesPerClient || Double(own) <= threshold * Double(free) else {
            noteRejection(for: .memory)
            return false
        }
        heldBytes += bytes
        loop.callBytes.add(bytes, ordering: .relaxed)
        client.callBytes.add(bytes, ordering: .relaxed)
        return true
    }

    func releaseHeldBytes() {
        if heldBytes == 0 { return }
        loop.callBytes.subtract(heldBytes, ordering: .relaxed)
        client.callBytes.subtract(heldBytes, ordering: .relaxed)
        heldBytes = 0
    }

    /// Opens the window of the stream for the whole of a large request, once there is memory for it.
    func awaitBody(bytes: Int) {
        guard bodyPermit == nil, isOpen, connection != nil, proveIdentity() else { return }
        isLarge = true
        // The client sends one window without asking.
        guard hold(min(bytes, loop.configuration.initialWindowBytes)) else { return finish(.tooMuchMemory) }
        // A wait keeps the call and so its charge. That bounds the queue, however many calls are cancelled.
        bodyPermit = BodyPermit(bytes, for: flow.client, on: loop) { [self] in openWindow(bytes) }
        if bodyPermit?.isGranted == true { openWindow(bytes) }
    }

    private func openWindow(_ bytes: Int) {
        guard isOpen, let connection, !stream.isHalfClosed else { return }
        assembly.reserveCapacity(bytes)
        connection.openWindow(of: self, by: bytes)
    }

    // MARK: The memory of responses

    /// Whether the client has read enough of its responses, on all its connections, to get another one on this call.
    package var clientHasRoom: Bool { loop.hasRoom(for: client, isIdle: output.count == 0) }

    /// Calls `body` once when ``clientHasRoom`` is true again, unless the call closes first. It replaces an earlier body.
    package func whenClientHasRoom(_ body: @escaping () -> Void) {
        if isOpen { loop.waitForRoom(self, until: { [self] in clientHasRoom }, then: body) }
    }
}

extension RPCStatus {
    /// etcd's error for an overloaded member, which its clients know.
    package static let tooMuchMemory = RPCStatus(.unknown, "etcdserver: too many requests")
}
