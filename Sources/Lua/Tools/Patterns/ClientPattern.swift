/// A sequence of requests about one key that real clients send, and what they need to see. ``all`` is the table.
package struct ClientPattern: Sendable {
    package let name: String
    /// The programs that send it, with the versions whose source it is taken from.
    let clients: String
    /// What the client relies on, as a sentence.
    let needs: String
    var key = Key.sample
    /// The value, if the client chooses it and not its user.
    var value: String?
    let steps: [Step]

    /// The key, after the prefix.
    enum Key {
        /// The name that the user has chosen.
        case sample
        /// That name, a slash, and the lease in hexadecimal: a place in the queue of a lock or an election.
        case queued
        case named(String)
    }

    enum Step {
        /// The request must be allowed. A transaction must take its branch `success`.
        case send(Request)
        /// The transaction must be allowed, take its branch `failure`, and leave the key as it is.
        case lose(Request)
        /// Like `send`, but the request must also pass when the client has reached a limit.
        case release(Request)
        /// A `get` that must return the bytes that the client has written.
        case readBack

        var request: Request {
            switch self {
            case .send(let request), .lose(let request), .release(let request): request
            case .readBack: .get
            }
        }

        var isRelease: Bool { if case .release = self { true } else { false } }
    }

    /// A call, or an operation in a transaction. A put has the newest lease of the client, if it has one.
    indirect enum Request {
        case grant, keepAlive, revoke
        case put
        /// A put of another value.
        case change
        case delete
        case get
        /// Reads all keys in the directory of the key.
        case list
        /// Reads the oldest key in that directory.
        case first
        /// Watches that directory.
        case watch
        case txn(if: Compare?, then: [Request], else: [Request] = [])
    }

    /// The raw values are the notation in reports and documents.
    enum Compare: String {
        case notCreated = "create_revision = 0"
        case noVersion = "version = 0"
        case notModified = "mod_revision = 0"
        case ownCreation = "create_revision = own"
        case currentRevision = "mod_revision = current"
        case staleRevision = "mod_revision = stale"
        case ownValue = "value = own"
    }
}

extension ClientPattern.Request: CustomStringConvertible {
    var description: String {
        switch self {
        case .grant: return "grant"
        case .keepAlive: return "keep alive"
        case .revoke: return "revoke"
        case .put, .change: return "put"
        case .delete: return "delete"
        case .get: return "get"
        case .list: return "list"
        case .first: return "get first"
        case .watch: return "watch"
        case .txn(let compare, let success, let failure):
            func branch(_ ops: [Self]) -> String { ops.map(\.description).joined(separator: ", ") }
            let condition = compare.map { "if \($0.rawValue) then " } ?? ""
            return "txn(\(condition)\(branch(success))\(failure.isEmpty ? "" : " else \(branch(failure))"))"
        }
    }
}

// What real clients send. `make docs` writes this table into docs/generated/client-patterns.md.
//
// Each row names the source files that it is taken from. Reads that cannot change the outcome are left out.
// Every pattern also requires that a key keeps the lease that its client has given it, and gets none otherwise.

extension ClientPattern {
    private static let goClient = "etcd's Go client 3.7.1"
    private static let kubernetes = "Kubernetes 1.34.3"
    private static let patroni = "Patroni 4.1.6"
    private static let pythonClients = "python-etcd3 0.12.0, etcd3gw 2.8.0"

    package static let all = writes + locks

    private static func creating(_ name: String, _ compare: Compare, clients: String) -> ClientPattern {
        let create = Request.txn(if: compare, then: [.put])
        return ClientPattern(
            name: name, clients: clients,
            needs: "The first create succeeds. The second one gets `succeeded = false` and no error.",
            steps: [.send(create), .lose(create)])
    }

    // Kubernetes: `Create`, `GuaranteedUpdate` and `conditionalDelete` in pkg/storage/etcd3/store.go of k8s.io/apiserver, which
    // call client/v3/kubernetes/client.go of etcd.
    private static let createObject = Request.txn(if: .notModified, then: [.put])
    private static let updateObject = Request.txn(if: .currentRevision, then: [.change], else: [.get])

    private static let writes = [
        ClientPattern(
            name: "plain", clients: "etcdctl 3.7.1",
            needs: "A key can be written, overwritten, read and deleted.",
            steps: [.send(.put), .send(.change), .send(.get), .send(.list), .send(.delete)]),
        // `put_if_not_exists` in etcd3/client.py, `create` in etcd3gw/client.py, `initialize` in patroni/dcs/etcd3.py.
        creating("create-by-create-revision", .notCreated, clients: "\(pythonClients), \(patroni)"),
        // `putNewKV` in client/v3/experimental/recipes/key.go.
        creating("create-by-version", .noVersion, clients: "the recipes of \(goClient)"),
        creating("create-by-mod-revision", .notModified, clients: kubernetes),
        ClientPattern(
            name: "guarded-update", clients: kubernetes,
            needs:
                "An update of the current revision succeeds. A stale one gets `succeeded = false`, so that the client retries.",
            steps: [
                .send(createObject), .send(.get), .send(updateObject),
                .lose(.txn(if: .staleRevision, then: [.put], else: [.get])),
            ]),
        ClientPattern(
            name: "guarded-delete", clients: kubernetes,
            needs: "A stale delete gets `succeeded = false`. A delete of the current revision removes the key.",
            steps: [
                .send(createObject), .send(.get), .lose(.txn(if: .staleRevision, then: [.delete], else: [.get])),
                .send(.txn(if: .currentRevision, then: [.delete], else: [.get])),
            ]),
        ClientPattern(
            name: "unchanged-update", clients: kubernetes,
            needs:
                "The stored bytes equal the client's own encoding. Otherwise it writes, and a controller may never stop.",
            steps: [.send(createObject), .readBack]),
        // `replace` in etcd3/client.py and etcd3gw/client.py.
        ClientPattern(
            name: "replace-by-value", clients: pythonClients,
            needs: "A compare with the value that the client has written succeeds.",
            steps: [.send(.put), .send(.txn(if: .ownValue, then: [.change]))]),
    ]

    private static let enterQueue = Request.txn(if: .notCreated, then: [.put, .first], else: [.get, .first])
    private static let takeKey = Request.txn(if: .notCreated, then: [.put], else: [.get])
    private static let takeLeaderKey = Request.txn(if: .notCreated, then: [.put])
    private static let deleteOwnKey = Request.txn(if: .ownValue, then: [.delete])

    private static let locks = [
        // client/v3/concurrency/mutex.go and session.go.
        ClientPattern(
            name: "lock", clients: "`etcdctl lock` and the Mutex of \(goClient); the Lock service",
            needs: "The key has the client's lease, and its release is never rejected.", key: .queued, value: "",
            steps: [
                .send(.grant), .send(enterQueue), .lose(enterQueue), .send(.keepAlive), .release(.delete),
                .release(.revoke),
            ]),
        // etcd3/locks.py and etcd3gw/lock.py. The first sends the UUID as 16 bytes.
        ClientPattern(
            name: "lock-by-value", clients: pythonClients,
            needs: "The key has the client's lease and UUID, a second try loses, and the release is never rejected.",
            value: "0e2f4a6c-1b3d-11ef-8a5c-0242ac120002",
            steps: [.send(.grant), .send(takeKey), .lose(takeKey), .send(.keepAlive), .release(deleteOwnKey)]),
        // client/v3/concurrency/election.go.
        ClientPattern(
            name: "campaign",
            clients: "`etcdctl elect` and the Election of \(goClient). The Election service enters as in `lock`",
            needs: "The key has the client's lease. The leader can proclaim a new value, and can always resign.",
            key: .queued,
            steps: [
                .send(.grant), .send(takeKey), .send(.first), .send(.keepAlive),
                .send(.txn(if: .ownCreation, then: [.change])), .release(.txn(if: .ownCreation, then: [.delete])),
                .release(.revoke),
            ]),
        // client/v3/naming/endpoints/endpoints_impl.go.
        ClientPattern(
            name: "registration", clients: "the endpoint manager of \(goClient)",
            needs: "The key has the client's lease, others find it, and the client can always remove it.",
            steps: [
                .send(.grant), .send(.txn(if: nil, then: [.put])), .send(.keepAlive), .send(.list), .send(.watch),
                .release(.txn(if: nil, then: [.delete])),
            ]),
        // Any user of a session: `Close` in client/v3/concurrency/session.go.
        ClientPattern(
            name: "session", clients: "a key on a Session of \(goClient)",
            needs: "The key has the client's lease, and a revocation, which is never rejected, deletes it.",
            steps: [.send(.grant), .send(.put), .send(.keepAlive), .release(.revoke)]),
        // `attempt_to_acquire_leader`, `_update_leader` and `_delete_leader` in patroni/dcs/etcd3.py.
        ClientPattern(
            name: "patroni-leader", clients: patroni,
            needs: "The key has the leader's name and lease. After a restart the leader moves it to a new lease. "
                + "It can always step down.",
            key: .named("leader"), value: "node1",
            steps: [
                .send(.grant), .send(takeLeaderKey), .lose(takeLeaderKey), .send(.keepAlive), .send(.grant),
                .send(.txn(if: .ownValue, then: [.put], else: [takeLeaderKey])), .release(deleteOwnKey),
            ]),
    ]
}
