// The units between which an overloaded member divides its resources, as in Kubernetes' API Priority and Fairness.

import MoonraftBase
import NIOCore

/// A user, or an address without one, with all its connections to one event loop.
///
/// Unchecked: the event loop is the owner of the variables.
package final class Client: @unchecked Sendable {
    /// For metrics and the log: `user:alice` or `address:192.0.2.1`.
    package let name: String
    /// The same for this client on every event loop: a hash of its name. Two clients with one hash would have one share.
    fileprivate let identity: Int
    /// Nil for an address.
    package let user: String?
    let account: LoadAccount
    /// The roles from which `weight` follows.
    var roles: [String] = []
    var weight = 1.0
    /// What its connections hold of the ``MemoryPool``.
    var memory = MemoryUsage() { didSet { owner.assertCurrent() } }
    /// Set while one of its connections gets no memory because its others hold too much.
    var starvation = Starvation()
    package var use = ClientUse()
    private let owner = ThreadOwner()

    init(name: String, user: String? = nil) {
        self.name = name
        self.user = user
        identity = name.hashValue
        account = LoadAccount(
            user == nil ? .address : .user, Array(name.utf8.drop { $0 != UInt8(ascii: ":") }.dropFirst()))
    }
}

/// The requests of one client in one class. They are served in order. Large requests are a flow of their own, so that small
/// ones can pass them. The flows of a client on different event loops are equal, so the member's queues treat them as one.
package struct Flow: Hashable, Sendable {
    package let client: Client
    package let requestClass: RequestClass
    package let isLarge: Bool
    package let weight: Double

    /// Only the client's event loop may make a flow. Any thread may use it.
    init(client: Client, requestClass: RequestClass, isLarge: Bool = false) {
        self.client = client
        self.requestClass = requestClass
        self.isLarge = isLarge
        weight = client.weight * requestClass.weight
    }

    /// The flow of a sender that has not proved an identity. All such flows have the same weight.
    package init(sender: String) { self.init(client: Client(name: "sender:\(sender)"), requestClass: .normal) }

    package static func == (left: Flow, right: Flow) -> Bool {
        left.client.identity == right.client.identity && left.requestClass === right.requestClass
            && left.isLarge == right.isLarge
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(client.identity ^ Int(bitPattern: ObjectIdentifier(requestClass)))
    }
}

/// The weights that an operator gives to clients. All others have the weight 1.
package struct ClientWeights: Sendable {
    package var users: [String: Double] = [:]
    package var roles: [String: Double] = [:]

    package init() {}

    /// The user's own weight, or else the highest of its roles.
    func weight(of user: String, _ userRoles: [String]) -> Double {
        users[user] ?? userRoles.compactMap { roles[$0] }.max() ?? 1
    }
}

/// A request was delayed or rejected, so that other clients get their share.
package struct Throttling: Sendable {
    /// What was scarce.
    package enum Resource: String, CaseIterable, Sendable {
        /// The time of an event loop.
        case time
        case memory
        /// Capacity for entries on their way through the log.
        case log
        /// The thread for long reads.
        case reads
        /// The work that one request may cause.
        case work
    }

    package var flow: Flow
    package var resource: Resource
    /// Nil if the request was rejected.
    package var delay: Duration?
}

// Charges the time and the load of a call to its client.

extension ServerCall {
    /// A stream that must wait for its turn may send this much more than its window, so that it has messages ready then.
    private static let burstBytes = 1 << 20

    /// The queues in which this call waits.
    package var flow: Flow {
        identifyIfNeeded()
        return Flow(client: client, requestClass: requestClass, isLarge: isLarge)
    }

    /// Checks the call's own credentials, because one connection can carry the calls of several users.
    @inline(__always)
    func identifyIfNeeded() {
        guard !isIdentified, !isFromUnauthenticatedClient, loop.loginPolicy?.requiresLogin == true else { return }
        isIdentified = true
        _ = (loop.loginPolicy as? any ClientIdentifier)?.identifies(self)
    }

    /// Charges the call to a user. So are its connection and later calls on it, until one of them has another user.
    package func identify(user: String, roles: [String]) {
        isIdentified = true
        if client.user == user, client.roles == roles { return }
        client = loop.clients.client(user: user, roles: roles)
        memory.account?.client = client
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
        if let share = connection?.share ?? gateway.share { accounts.charge(load, to: share.address.account) }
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
        if !stream.isWidened, connection?.backPressure.isThrottled == false, !stream.isHalfClosed,
            loop.configuration.initialWindowBytes < Self.burstBytes
        {
            stream.isWidened = true
            connection?.openWindow(of: self, by: Self.burstBytes)
        }
        if input.isScheduled { return }
        input.isScheduled = true
        loop.scheduler.add(to: flow) { [self] in
            input.isScheduled = false
            resumeReceiving()
        }
    }
}
