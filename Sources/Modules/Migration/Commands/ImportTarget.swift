import Moonraft
import MoonraftFormats
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftStateMachine
import MoonraftWire
import NIOCore
import SwiftProtobuf

/// The Moonraft cluster into which data is imported.
final class ImportTarget {
    /// How much of a step's lists is sent at once. The new cluster syncs its log for each step, and longer syncs would
    /// stall other processes that use the same disk. Servers accept messages of 1.5 MiB by default.
    static let batchBytes = 256 << 10

    private let client: ClusterChannel
    private let source: UInt64
    /// Steps of earlier runs no longer count once this one has begun.
    private let run = UInt64.random(in: 1...UInt64.max)
    /// How long a step may take.
    var timeout = Duration.seconds(30)
    /// The newest record that the cluster has.
    private(set) var last = MoonraftMVCC.Revision(main: 0, sub: 0)
    private(set) var keyCount: Int64 = 0
    /// The cluster whose data is being imported; 0 for none.
    private(set) var currentSource: UInt64 = 0
    /// Whether the data is a state that etcd has had.
    private(set) var isComplete = false
    /// Whether clients may read the data while it is complete.
    private(set) var isReadable = false
    /// 0 if the history has never been compacted.
    private(set) var compactRevision: Int64 = 0
    private(set) var accountsVersion = SourceAccounts.Version(revision: 0, isEnabled: false)

    init(_ client: ClusterChannel, source: UInt64) {
        self.client = client
        self.source = source
    }

    /// Sends a step with its lists, which are encoded fields 3 to 5.
    private func send(_ step: ImportStep, _ lists: [UInt8] = [], during linkRun: UInt64? = nil) async throws(CallError)
    {
        var writer = ByteWriter(capacity: lists.count + 64)
        writer.raw(step.proto.encoded)
        writer.raw(lists)
        let response: ByteBuffer
        do {
            response = try await client.call(
                .importData, ByteBuffer(bytes: writer.bytes), .once(timeout).during(linkRun)
            ).response
        } catch {
            guard error.isTooLarge else { throw error }
            throw CallError(
                .invalidArgument,
                "etcd has a value or a role that is too large for the new cluster. Give its members a "
                    + "limits.max-request-bytes of at least \(writer.count), and run the command again")
        }
        guard let position = try? Format_ImportPosition(serializedBytes: Array(response.readableBytesView)) else {
            throw CallError(.internal, "the response to a step of the import is malformed")
        }
        last = MoonraftMVCC.Revision(main: position.main, sub: position.sub)
        currentSource = position.source
        keyCount = position.keyCount
        isComplete = position.isComplete
        isReadable = position.isReadable
        compactRevision = position.compactRevision
        accountsVersion = SourceAccounts.Version(revision: position.authRevision, isEnabled: position.isAuthEnabled)
    }

    private func step(_ action: ImportStep.Action) -> ImportStep {
        ImportStep(action: action, source: source, run: run)
    }

    func ask() async throws(CallError) { try await send(step(.ask)) }

    /// - Parameter isReadable: whether clients may read the copy. If an earlier run has allowed that, it stays so.
    func begin(isReadable: Bool = false) async throws(CallError) {
        var step = step(.begin)
        step.isReadable = isReadable
        try await send(step)
    }

    /// Ends all writes of clients, and makes the cluster a read-only copy that continues from its own data. ``finish()``
    /// undoes it. Afterwards `last.main` is the cluster's revision.
    ///
    /// - Parameter linkRun: the step does nothing if it arrives after ``LinkStatus`` has left this run.
    func freeze(during linkRun: UInt64) async throws(CallError) { try await send(step(.freeze), during: linkRun) }

    /// Changes nothing, and fails if another run has superseded this one.
    func confirm() async throws(CallError) { try await send(step(.leases)) }

    func compact(to revision: Int64) async throws(CallError) {
        var step = step(.compact)
        step.revision = revision
        try await send(step)
    }

    /// - Parameters:
    ///   - revision: etcd's revision after these records; 0 for that of the last one.
    ///   - isComplete: whether the data is then a state that etcd has had.
    func add(_ records: [UInt8], revision: Int64 = 0, isComplete: Bool) async throws(CallError) {
        var step = step(.records)
        step.previous = last
        step.revision = revision
        step.isComplete = isComplete
        try await send(step, records)
    }

    /// Deletes the keys whose newest records lie in the interval of the list, and are not listed.
    func retain(_ list: Format_ImportStep.Retained, deletingAt revision: Int64) async throws(CallError) {
        var step = step(.retain)
        step.revision = revision
        try await send(step, Format_ImportStep.with { $0.retained = list }.encoded)
    }

    /// Declares that all records of a snapshot have arrived.
    func completeSnapshot() async throws(CallError) {
        var step = step(.records)
        step.isComplete = true
        step.forgetsTimes = true
        try await send(step)
    }

    /// Sends all users and roles, in place of those that were sent before. If authentication is on in etcd, the next step
    /// needs a user with role root.
    ///
    /// - Parameter keepsAuth: whether authentication stays on between the steps. Otherwise anybody could take over the import then.
    func replace(_ accounts: SourceAccounts, keepsAuth: Bool = false) async throws(CallError) {
        var first = step(.accounts)
        first.enablesAuth = keepsAuth
        try await send(first, \.accounts, accounts.records, replaces: true) { [isComplete] in
            $0.enablesAuth = accounts.version.isEnabled
            $0.isComplete = isComplete
        }
    }

    /// Sends all leases, in place of those that were sent before.
    func replace(leases: LeaseTTLs) async throws(CallError) { try await send(leases, replaces: true) }

    func add(leases: LeaseTTLs) async throws(CallError) { try await send(leases, replaces: false) }

    /// Each lease gets its full TTL. etcd acknowledges renewals even while it rejects writes, so any remaining time that it has
    /// reported may be too short by now.
    private func send(_ leases: LeaseTTLs, replaces: Bool) async throws(CallError) {
        let records = leases.map { id, ttl in
            Format_Lease.with {
                $0.id = id
                $0.ttl = ttl
            }
        }
        try await send(step(.leases), \.leases, records, replaces: replaces)
    }

    private func send<Item: SwiftProtobuf.Message>(
        _ first: ImportStep, _ field: WritableKeyPath<Format_ImportStep, [Item]>, _ items: [Item],
        replaces: Bool, last finish: (inout ImportStep) -> Void = { _ in }
    ) async throws(CallError) {
        var step = first
        step.isFirst = replaces
        // An append through the key path would copy the whole list each time.
        var list: [Item] = []
        func encodedList() -> [UInt8] { Format_ImportStep.with { $0[keyPath: field] = list }.encoded }
        var bytes = 0
        for item in items {
            let size = item.encoded.count
            if bytes > 0, bytes + size > Self.batchBytes {
                try await send(step, encodedList())
                step.isFirst = false
                list = []
                bytes = 0
            }
            list.append(item)
            bytes += size
        }
        finish(&step)
        try await send(step, encodedList())
    }

    /// Opens the cluster to its clients.
    func finish() async throws(CallError) { try await send(step(.finish)) }

    /// The quota of the member that responds, in bytes; nil for none.
    func quota() async throws(CallError) -> UInt64? {
        let bytes = try await EtcdSource(client).status().dbSizeQuota
        return bytes > 0 ? UInt64(bytes) : nil
    }
}

/// Records waiting to be sent. It splits them into steps between revisions, because clients cannot read a copy that has
/// only a part of one.
struct RecordBatch {
    struct Step {
        /// Encoded fields 3 of an `ImportStep`.
        let records: [UInt8]
        let count: Int
        let endsRevision: Bool
    }

    /// A larger revision needs several steps. Servers accept messages of 1.5 MiB by default. A single record is never split.
    private static let maxStepBytes = 1 << 20

    private var full: [Step] = []
    private var writer = ByteWriter(capacity: ImportTarget.batchBytes)
    private var count = 0
    /// The newest revision, and what precedes it in `writer`.
    private var last: (revision: UInt64, bytes: Int, count: Int) = (0, 0, 0)

    var isFull: Bool { !full.isEmpty }

    /// - Parameter key: as in etcd's bucket `key`.
    mutating func add(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        let size = dataFieldSize(key.count) + dataFieldSize(value.count)
        if key.bigEndianNumber != last.revision { last = (key.bigEndianNumber, writer.count, count) }
        if writer.count + dataFieldSize(size) > ImportTarget.batchBytes { cutBeforeLastRevision() }
        if writer.count + dataFieldSize(size) > Self.maxStepBytes { cut(writer.count, count, endsRevision: false) }
        writer.tag(3, 2)
        writer.varint(UInt64(size))
        writer.data(1, key)
        writer.data(2, value)
        count += 1
    }

    /// - Parameter includingLastRevision: false if more records of the newest revision may follow.
    mutating func takeSteps(includingLastRevision: Bool) -> [Step] {
        if includingLastRevision {
            cut(writer.count, count, endsRevision: true)
        } else if full.isEmpty {
            cutBeforeLastRevision()
        }
        return exchange(&full, with: [])
    }

    private mutating func cutBeforeLastRevision() { cut(last.bytes, last.count, endsRevision: true) }

    private mutating func cut(_ bytes: Int, _ records: Int, endsRevision: Bool) {
        guard records > 0 else { return }
        full.append(Step(records: Array(writer.bytes[..<bytes]), count: records, endsRevision: endsRevision))
        writer.bytes.removeFirst(bytes)
        count -= records
        last = (last.revision, 0, 0)
    }
}
