// Dry runs have Lua VMs of their own. A flag for one request could suppress the host's side effects, but not those on a
// script's variables.

import CMoonraftLua
import MoonraftStateMachine

/// The state of the running hook: the request, the caller, and the hook's warnings and annotations. One ``HookChain``
/// or ``EventHooks`` owns it, and the host functions of its VMs use it.
package final class HookScope {
    let view: OpaquePointer
    let environment: PluginEnvironment
    weak var storeView: (any PluginStoreView)?
    /// Called on any thread when a sink that was full has capacity again.
    let onSinkCapacity: (@Sendable () -> Void)?
    /// Whether its hooks only evaluate dry runs. They then change nothing outside their VM, and are not counted.
    let isDryRun: Bool
    /// Whether a dry run counts from zero, so that no limit is reached.
    package var ignoresCounts = false

    /// Of the request whose hook is running.
    package internal(set) var state = HookState()
    /// The state that the running hook keeps if it must run again.
    package var replay = HookReplay()
    /// The result of the last `incr`.
    var sum: Int64 = 0
    package var notes = HookNotes()

    package var request = PluginRequest(rpc: .range)
    /// Of `request`, once the running hook has read the store.
    private var operations: OperationIndex?
    /// Valid during `authn` only.
    package var password: [UInt8]?
    package var token: [UInt8]?
    /// A key set that could not verify the credential, and is being refreshed.
    var pendingKeys: FollowedKeys?
    package var metadata: [(name: String, value: String)] = []
    /// Whether an `authn` hook runs. ``identity`` is then that of an earlier request.
    var isAuthenticating = false
    /// Valid during `audit` only.
    package var record: AuditRecord?

    /// Values of the events that the running `on_event` hook has received.
    var eventValues: [[UInt8]] = []

    /// The bytes of all added writes of the request.
    var addedBytes = 0

    /// Whether the reads of the running hook are tracked.
    var tracksReads = false
    /// The writes of earlier scripts that the running hook sees, because it writes the same keys.
    var visibleWrites: [PluginOp] = []
    var rules = RuleScope()
    /// Asks the `authz` hooks of the set, in other VMs; nil if it has none.
    var authorizes: ((PluginRequest, PluginIdentity) throws(HostError) -> Bool?)?
    /// In those other VMs: the scope of the hook that has asked.
    weak var asker: HookScope?
    /// The procedure, timer or job that runs, and the string that it has returned.
    var script: ScriptCall?
    var scriptResult: [UInt8]?
    /// Whether a setter has changed an operation.
    var isChanged = false
    /// Whether the values of the request are unknown, as in the audit records of most levels, and whether the hook has
    /// asked for one. Only a replay sets the first.
    package var hidesValues = false
    package var hasReadHiddenValue = false
    /// What the functions that the running hook has called depend on; nil unless a ``HookVerdict`` needs it.
    var circumstances: Circumstances?

    /// Size of the keys and values of the request's operations.
    private(set) var requestBytes = 0
    private var extraBytes = 0

    private var viewIdentity: PluginIdentity?
    package private(set) var identity = PluginIdentity()

    package init(
        environment: PluginEnvironment, storeView: (any PluginStoreView)?, isDryRun: Bool = false,
        onSinkCapacity: (@Sendable () -> Void)? = nil
    ) {
        RecordField.declaration
        guard let view = moonraft_view_create() else { preconditionFailure("out of memory for a view") }
        self.view = view
        self.environment = environment
        self.storeView = storeView
        self.onSinkCapacity = onSinkCapacity
        self.isDryRun = isDryRun
    }

    deinit { moonraft_view_destroy(view) }

    /// Copies `request` and `identity` into the view. The identity is not copied if the previous request had the same
    /// one.
    func show(_ identity: PluginIdentity) { show(identity, request) }

    /// The same for a request that is not ``request``. That is enough as long as no script runs.
    func show(_ identity: PluginIdentity, _ request: PluginRequest) {
        if viewIdentity === identity {
            moonraft_view_rewind(view)
        } else {
            moonraft_view_reset(view)
            setText(MOONRAFT_TEXT_USER, identity.user)
            setText(MOONRAFT_TEXT_PEER, identity.peer)
            setText(MOONRAFT_TEXT_SOURCE, identity.source.rawValue)
            moonraft_view_clear_roles(view)
            for var role in identity.roles {
                role.withUTF8 { moonraft_view_add_role(view, $0.baseAddress, $0.count) }
            }
            moonraft_view_mark(view)
            viewIdentity = identity
            self.identity = identity
        }
        show(request)
    }

    private func show(_ request: PluginRequest) {
        RequestField.show(request, in: view)
        let hasAllKeys =
            request.endsLease || (request.ops.count > PluginRequest.maxLeaseKeys && request.ops.last?.kind == .leaseKey)
        extraBytes = hasAllKeys ? min(request.ops.count * Self.bytesForEachEndingKey, Self.maxBytesForEndingKeys) : 0
        show(request.ops)
    }

    /// What each key of an ending lease adds to the size from which the budgets follow. A script must be able to read all of
    /// them, because nobody can make a lease end in parts. The same holds for `authz` after it has rejected their range.
    private static let bytesForEachEndingKey = 2048
    /// Keeps the time of one call below the five seconds for which an expiry may wait.
    private static let maxBytesForEndingKeys = 32 << 20

    func showOps() { show(request.ops) }

    private func show(_ ops: [PluginOp]) {
        operations = nil
        moonraft_view_clear_ops(view)
        requestBytes = extraBytes
        ops.withUnsafeBufferPointer { ops in
            guard let first = ops.baseAddress, !ops.isEmpty else { return }
            for i in ops.indices { show(first + i) }
            if first.pointee.kind == .range { set(MOONRAFT_INT_REVISION, first.pointee.revision) }
        }
    }

    /// Takes a pointer, because a copy would retain each part of the operation.
    private func show(_ op: UnsafePointer<PluginOp>) {
        requestBytes += op.pointee.key.count + op.pointee.value.count
        var header = Self.header(op)
        defer {
            if var author = op.pointee.author?.id {
                author.withUTF8 { moonraft_view_set_author(view, $0.baseAddress, $0.count) }
            }
        }
        op.pointee.key.withUnsafeBufferPointer { key in
            op.pointee.rangeEnd.withUnsafeBufferPointer { end in
                if op.pointee.path.isEmpty {
                    return moonraft_view_add_op(
                        view, &header, nil, 0, key.baseAddress, key.count, end.baseAddress, end.count)
                }
                var path = op.pointee.path
                path.withUTF8 { path in
                    moonraft_view_add_op(
                        view, &header, path.baseAddress, path.count, key.baseAddress, key.count, end.baseAddress,
                        end.count)
                }
            }
        }
    }

    /// Copies one changed operation into the view.
    func updateOp(_ index: Int) {
        operations?.noteEdit(at: index)
        let op = request.ops[index]
        var header = withUnsafePointer(to: op) { Self.header($0) }
        op.key.withUnsafeBufferPointer { key in
            op.rangeEnd.withUnsafeBufferPointer { end in
                moonraft_view_update_op(
                    view, Int32(index), &header, key.baseAddress, key.count, end.baseAddress, end.count)
            }
        }
    }

    private static func header(_ op: UnsafePointer<PluginOp>) -> moonraft_op {
        let kind = op.pointee.kind
        let target = op.pointee.target
        var flags = 0
        if op.pointee.previousKV { flags |= MOONRAFT_FLAG_PREV_KV }
        if op.pointee.ignoreValue { flags |= MOONRAFT_FLAG_IGNORE_VALUE }
        if op.pointee.ignoreLease { flags |= MOONRAFT_FLAG_IGNORE_LEASE }
        if op.pointee.keysOnly { flags |= MOONRAFT_FLAG_KEYS_ONLY }
        if op.pointee.countOnly { flags |= MOONRAFT_FLAG_COUNT_ONLY }
        if op.pointee.serializable { flags |= MOONRAFT_FLAG_SERIALIZABLE }
        if op.pointee.isSkipped { flags |= MOONRAFT_FLAG_SKIPPED }
        if kind.hasValue(target) { flags |= MOONRAFT_FLAG_HAS_VALUE }
        return moonraft_op(
            kind: kind.rawValue, target: target.rawValue, result: op.pointee.result.rawValue, flags: UInt8(flags),
            value_size: UInt64(op.pointee.value.count), lease: op.pointee.lease, limit: op.pointee.limit,
            revision: op.pointee.revision, number: kind == .put ? op.pointee.ttl : op.pointee.number)
    }

    func setText(_ field: Int, _ text: String) {
        var text = text
        text.withUTF8 { moonraft_view_set_text(view, field.int32, $0.baseAddress, $0.count) }
    }

    package func set(_ field: Int, _ value: Int64) { moonraft_view_set_integer(view, field.int32, value) }

    func clearNotes() {
        operations = nil
        replay.clear()
        notes.clear()
    }

    /// The error of a function for a limit that the script has reached.
    ///
    /// - Parameter detail: only for the script and the log.
    func refuse(_ reason: String, detail: String? = nil) -> HostError {
        notes.refusal = reason
        return HostError(detail.map { "\(reason): \($0)" } ?? reason)
    }

    /// The same for a limit that a smaller request would not reach.
    func refuse(size reason: String) -> HostError {
        refuse(rules.judgesLargeDelete ? "\(reason); \(ChangeFinder.adviceToSplit)" : reason)
    }

    /// The writes of its request that a read sees.
    enum VisibleWrites {
        case none
        /// Those of the running hook, and ``visibleWrites``.
        case own
        /// Also those of the client and of other plugins, as for a rule.
        case all
    }

    /// The store as the running hook reads it.
    func trackedStore(_ view: any PluginStoreView, for plugin: LoadedPlugin, seeing writes: VisibleWrites)
        -> TrackedStore
    {
        if tracksReads && state.reads == nil { state.reads = ReadSet(revision: view.revision) }
        let operations = operations ?? OperationIndex()
        self.operations = operations
        var store = TrackedStore(
            store: view, reads: tracksReads ? state.reads : nil, reader: plugin.mode == .enforce ? plugin.id : nil,
            pending: tracksReads ? state.pending : nil, ops: request.ops, operations: operations)
        if writes == .none { return store }
        if writes == .all {
            if rules.requestWrites == nil { rules.requestWrites = RequestWrites(rules.forcedWrites + request.ops) }
            store.requestWrites = rules.requestWrites
        }
        store.ownWrites = visibleWrites.isEmpty ? notes.added : visibleWrites + notes.added
        if visibleWrites.isEmpty && notes.added.count >= WriteIndex.minWrites {
            notes.addedIndex.update(notes.added[...])
            store.ownIndex = notes.addedIndex
        }
        return store
    }

    /// Call this after other code has changed the view. The next request then copies its identity again.
    func forgetIdentity() { viewIdentity = nil }
}
