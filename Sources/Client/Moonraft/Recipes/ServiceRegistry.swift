/// One process that provides a service.
///
/// It is stored at `SERVICE/ADDRESS` in the JSON form of etcd's Go client (client/v3/naming/endpoints), so gRPC clients
/// in Go can resolve the service.
public struct ServiceInstance: Sendable, Hashable {
    /// Where the instance listens, usually `host:port`.
    public var address: String
    /// Empty if another client has stored something other than an object of strings.
    public var metadata: [String: String]

    /// Describes an instance. ``MoonraftClient/withRegistration(of:in:ttl:_:)`` registers it.
    public init(address: String, metadata: [String: String] = [:]) {
        self.address = address
        self.metadata = metadata
    }

    fileprivate struct Record: Codable {
        enum CodingKeys: String, CodingKey {
            case operation = "Op"
            case address = "Addr"
            case metadata = "Metadata"
        }

        var operation = 0
        let address: String
        let metadata: [String: String]?
    }
}

extension ServiceInstance.Record {
    init(from decoder: any Decoder) throws {
        let members = try decoder.container(keyedBy: CodingKeys.self)
        address = try members.decode(String.self, forKey: .address)
        metadata = try? members.decode([String: String].self, forKey: .metadata)
    }
}

extension MoonraftClient {
    /// Registers an instance of a service while `body` runs. The body begins once the instance is registered.
    ///
    /// If the registration expires or somebody deletes it, the client registers the instance again, and the body goes
    /// on. Only a final error cancels the body, such as a lost permission.
    ///
    /// - Parameter ttl: how long the instance stays registered after this process has died.
    public func withRegistration<Output: Sendable>(
        of instance: ServiceInstance, in service: Key, ttl: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable () async throws -> Output
    ) async throws -> Output {
        let key = service + "/\(instance.address)"
        let value = try Value.json(ServiceInstance.Record(address: instance.address, metadata: instance.metadata))
        let registered = OneShot<Void>()
        return try await supervise {
            guard await registered.wait() != nil else { throw CancellationError() }
            return try await body()
        } by: { [self] in
            var backoff = JitteredBackoff()
            while true {
                do {
                    try await withLease(ttl: ttl) { lease in
                        let result = try await self.transaction {
                            Put(key, value, lease: lease.id)
                            Get(key)
                        }
                        registered.resolve(())
                        guard let created = result[key]?.createRevision else { return }
                        try await self.waitUntilDeleted(key, created: created, after: result.revision)
                    }
                } catch let error as MoonraftError {
                    let isPassing = error.code == .leaseLost || error.code == .notFound || error.isTransient
                    guard isPassing, registered.value != nil else { throw error }
                }
                channel.logger.info("registering an instance again", metadata: ["key": "\(key)"])
                try await backoff.sleep()
            }
        }
    }

    /// The registered instances of a service, sorted by address.
    public func instances(of service: Key) async throws -> [ServiceInstance] {
        try await list(.prefix(service + "/")).collect().keyValues.instances
    }

    /// Follows the instances of a service while `body` runs. The sequence has each new list, sorted by address.
    public func withInstanceUpdates<Output>(
        of service: Key, isolation: isolated (any Actor)? = #isolation,
        @_implicitSelfCapture _ body: @escaping (Updates<[ServiceInstance]>) async throws -> Output
    ) async throws -> Output {
        try await withCache(of: .prefix(service + "/")) { cache in
            try await body(Updates(of: cache) { $0.keyValues.values.instances })
        }
    }
}

extension Sequence<KeyValue> {
    /// Leaves out the values that are no records, as etcd's Go client does.
    fileprivate var instances: [ServiceInstance] {
        compactMap { try? $0.value.decode(ServiceInstance.Record.self) }
            .map { ServiceInstance(address: $0.address, metadata: $0.metadata ?? [:]) }
            .sorted { $0.address < $1.address }
    }
}
