// The settings that limit requests and connections.

import MoonraftAPIOptions
import MoonraftRPC

package struct LimitsSection: SettingsSection {
    package let summary = "Bounds of requests and of the node's queues."

    package let maxRequestBytes = Setting.size(
        "limits.max-request-bytes", sets: \APIOptions.maxRequestBytes, in: (1 << 10)...(512 << 20),
        flag: "max-request-bytes",
        """
        Largest write request, as it is stored in the log. Large requests delay all others. A member stops if its \
        storage.wal-segment-size is too small for a request that another member accepted, so raise that on every \
        member first.
        """
    ).belonging(to: .cluster, .restart)
    package let maxTransactionOperations = Setting.integer(
        "limits.max-txn-ops", default: APIOptions().maxTxnOps, in: 1...1_000_000, unit: "operations",
        flag: "max-txn-ops",
        """
        Maximum number of compares, and of operations in one branch, of a transaction. A transaction is applied in \
        one step.
        """
    ).belonging(to: .cluster, .live)
    package let maxTransactionSteps = Setting.integer(
        "limits.max-txn-steps", default: APIOptions().maxTxnSteps, in: 1...1_000_000_000, unit: "steps",
        """
        Work that a transaction which writes may cause on every member. Comparing a key is one step, returning one about \
        17, and so is each KiB. The default takes about 15 ms. Deleting keys does not count.
        """
    ).belonging(to: .cluster, .live)
    package let memoryBytes = Setting.size(
        "limits.memory", default: 0, in: 0...(16 << 40),
        """
        Memory of the member, from which it sizes all queues and buffers. 0 means the limit of its cgroup, or else \
        the memory of the machine. Less than 64MiB counts as 64MiB.
        """)
    package let maxResponseBytes = Setting.size(
        "limits.max-response-bytes", sets: \APIOptions.maxResponseBytes, in: (1 << 20)...Int(Int32.max),
        """
        Largest response. The default is gRPC's maximum. A large range is sent in parts, so it needs little memory.
        """)
    package let eventBusQueue = Setting.integer(
        "limits.event-bus-queue", sets: \APIOptions.eventQueueLength, in: 16...10_000_000, unit: "events",
        """
        Events that may wait for one subscriber. Beyond this limit the subscriber gets a gap marker and reads \
        history instead.
        """)
    package let connections = Setting.integer(
        "limits.connections", default: 0, in: 0...10_000_000, unit: "connections",
        """
        Maximum number of client connections. 0 means 4 for each MiB of the memory budget, at least 512, but at \
        most the process's limit of open files minus 150, which the node reserves for its own files.
        """)
}

package struct FairnessSection: SettingsSection {
    static let weightRange = 0.01...100.0

    /// Nil if the element is malformed, or its weight is out of range.
    static func weight(_ element: String) -> (name: String, weight: Double)? {
        guard let separator = element.lastIndex(of: "="), separator != element.startIndex,
            let weight = Double(element[separator...].dropFirst()), weightRange.contains(weight)
        else { return nil }
        return (String(element[..<separator]), weight)
    }

    /// One of the lists, by name. Loading has checked them.
    package static func weights(_ elements: [String]) -> [String: Double] {
        Dictionary(elements.compactMap(weight)) { _, last in last }
    }

    package let summary = "The shares of clients while the member is overloaded."

    package let userWeights = Setting.strings(
        "fairness.user-weights",
        """
        Weights of users or of names in certificates, from 0.01 to 100, such as ["kube-apiserver=8"]. All others have \
        the weight 1.
        """
    ).belonging(to: .cluster, .live).normalized(normalized)
    package let roleWeights = Setting.strings(
        "fairness.role-weights",
        """
        Weights of the users who have a role, such as ["batch=0.25"]. The highest one counts, unless the user has its own.
        """
    ).belonging(to: .cluster, .live).normalized(normalized)
    package let prefixWeights = Setting.strings(
        "fairness.prefix-weights",
        """
        Weights of requests by their keys, such as ["/registry/leases/=4", "/registry/events/=0.25"]. The longest \
        prefix counts. It multiplies the weight of the client.
        """
    ).belonging(to: .cluster, .live).normalized(normalized)

    private static func normalized(_ elements: [String]) -> [String] {
        weights(elements).map { name, weight in name + "=" + (Int(exactly: weight)?.description ?? weight.description) }
            .sorted()
    }
}

package struct TransportSection: SettingsSection {
    package let summary = "HTTP/2 and sockets: what one connection may cost."

    package let eventLoops = Setting.integer(
        "transport.event-loops", default: 0, in: 0...64, unit: "threads",
        """
        Threads that serve connections. 0 means the number of cores minus one, at least one and at most four.
        """)
    package let maxConcurrentStreams = Setting.integer(
        "transport.max-concurrent-streams", sets: \ConnectionLimits.maxConcurrentStreams,
        in: 1...Int(UInt32.max),
        unit: "streams", flag: "max-concurrent-streams",
        """
        Calls that may be open on one connection. etcd allows any number; this bounds the memory one client can take.
        """)
    package let unreadBytes = Setting.size(
        "transport.unread-bytes", sets: \ConnectionLimits.unreadBytes, in: (1 << 20)...(16 << 30),
        """
        Response bytes that one connection may leave unread. Large reads wait while half of this limit is used. \
        Beyond the limit, other responses of 4 KiB or more are dropped until the client reads.
        """)
    package let headerListBytes = Setting.size(
        "transport.header-list-size", sets: \ConnectionLimits.headerListBytes, in: (4 << 10)...(16 << 20),
        """
        Decoded size of the headers of one request. The default allows large tokens but no compression bomb.
        """)
    package let requestTimeout = Setting.duration(
        "transport.request-timeout", sets: \ConnectionLimits.requestTimeout,
        in: .milliseconds(100)...(.seconds(3600)),
        """
        Time in which a request must arrive completely once it has begun.
        """)
    package let idleTimeout = Setting.duration(
        "transport.idle-timeout", sets: \ConnectionLimits.idleTimeout, in: .zero...(.seconds(86_400)),
        """
        Time without any call after which a connection is closed gracefully. 0s means never, as in etcd.
        """)
    package let drainTimeout = Setting.duration(
        "transport.drain-timeout", sets: \ConnectionLimits.drainTimeout, in: .zero...(.seconds(600)),
        """
        Time that open calls have to finish when the node stops.
        """)
}

package struct KeepaliveSection: SettingsSection {
    package let summary = "Liveness probes on client connections."

    package let minimumTime = Setting.duration(
        "keepalive.min-time", sets: \KeepaliveLimits.minimumTime, in: .zero...(.seconds(86_400)),
        flag: "grpc-keepalive-min-time",
        """
        Shortest time between two pings of a client. A client that pings more often is disconnected with \
        "too_many_pings".
        """)
    package let interval = Setting.duration(
        "keepalive.interval", sets: \KeepaliveLimits.interval, in: .zero...(.seconds(604_800)),
        flag: "grpc-keepalive-interval",
        """
        Time without activity after which the node pings a client, to find dead connections. 0s means never.
        """)
    package let timeout = Setting.duration(
        "keepalive.timeout", sets: \KeepaliveLimits.timeout, in: .zero...(.seconds(86_400)),
        flag: "grpc-keepalive-timeout",
        """
        Time a client has to acknowledge a ping before its connection is closed. 0s means that it is not closed.
        """)
}
