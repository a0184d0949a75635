// v3lockpb.Lock.Unlock, and v3electionpb.Election without Campaign and Observe. These calls do not wait.

import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftStateMachine

/// The short calls of the Lock and Election services of one event loop.
final class ElectionService {
    private let queues: ConcurrencyContext
    private var path: RequestPath { queues.path }
    private var context: LoopContext { queues.context }

    init(_ queues: ConcurrencyContext) { self.queues = queues }

    /// The LeaderKey message: {1 name, 2 key, 3 create revision, 4 lease}.
    private struct LeaderKey {
        var key: [UInt8] = []
        var revision: Int64 = 0
        var lease: Int64 = 0

        init(_ message: UnsafeRawBufferPointer) throws(DecodeError) {
            var reader = ProtoReader(message)
            while let tag = try reader.next() {
                switch tag.field {
                case 2: key = [UInt8](try reader.slice(tag))
                case 3: revision = try reader.int64(tag)
                case 4: lease = try reader.int64(tag)
                default: try reader.skip(tag)
                }
            }
        }
    }

    /// The fields of all requests here. Field 1 is a leader, a key or a name; field 2 is a value.
    private struct Fields {
        var first: UnsafeRawBufferPointer?
        var value: [UInt8] = []

        init(_ message: UnsafeRawBufferPointer) throws(DecodeError) {
            var reader = ProtoReader(message)
            while let tag = try reader.next() {
                switch tag.field {
                case 1: first = try reader.slice(tag)
                case 2: value = [UInt8](try reader.slice(tag))
                default: try reader.skip(tag)
                }
            }
        }
    }

    // MARK: Calls

    func unlock(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        guard let key = try Fields(message).first, !key.isEmpty else {
            throw RPCStatus(.unknown, "etcdserver: key is not provided")
        }
        var delete = ByteWriter(capacity: 16 + key.count)
        delete.data(1, key)
        path.carryOut(.deleteRange, .deleteRange, delete.bytes, for: OriginalClient(request.call, path)) {
            [context] outcome in
            switch outcome {
            case .failure(let status): request.reject(status)
            case .success(let result): request.respond(revision: result.revision, term: context.term)
            }
        }
    }

    func proclaim(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let fields = try Fields(message)
        guard let leader = try fields.first.map(LeaderKey.init) else { throw RPCStatus.missingLeaderKey }
        let client = OriginalClient(request.call, path)
        path.withLease(leader.lease, for: client) { [self] lease in
            switch lease {
            case .failure(let status): request.reject(status)
            case .success(let lease):
                // The client may have cancelled while the lease was granted.
                guard request.call.isOpen else { return request.reject(.abandoned) }
                let txn = ConcurrencyTxn.proclaim(
                    key: leader.key, madeAt: leader.revision, value: fields.value, lease: lease)
                run(txn, request, client) { $0 ? nil : .notLeader }
            }
        }
    }

    /// If the leader has already lost its key, this changes nothing and is not an error.
    func resign(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        guard let leader = try Fields(message).first.map(LeaderKey.init) else { throw RPCStatus.missingLeaderKey }
        let txn = ConcurrencyTxn.leave(key: leader.key, madeAt: leader.revision)
        run(txn, request, OriginalClient(request.call, path)) { _ in nil }
    }

    func leader(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let name = try Fields(message).first.map { [UInt8]($0) } ?? []
        guard name.count <= ConcurrencyReads.maxNameBytes else { throw RPCStatus.nameTooLong }
        ConcurrencyRange.head(of: name + [UInt8(ascii: "/")]).withUnsafeBytes { range in
            request.admit(.range, range) { [self] request, range in read(request, [UInt8](range)) }
        }
    }

    private func read(_ request: Request, _ range: [UInt8]) {
        request.whenReadable(serializable: false) { [context, queues] in
            queues.reads.first(range, while: { request.call.isOpen }) { outcome in
                switch outcome {
                case .failure(let status): request.reject(status)
                case .success((let found?, let revision)):
                    if let status = range.withUnsafeBytes({ request.rejection(.range, $0) }) {
                        return request.reject(status)
                    }
                    var body = ByteWriter(capacity: 16 + found.record.count)
                    body.message(2, found.record)
                    request.respond(revision: revision, term: context.term, body: body.bytes)
                case .success:
                    // The audit record describes the read, which succeeded.
                    var request = request
                    request.trail?.completed(.ok)
                    request.trail = nil
                    request.reject(.noElectionLeader)
                }
            }
        }
    }

    /// Runs a transaction and responds with a header, or with the error that `problem` returns. `problem` gets whether
    /// the compares succeeded.
    private func run(
        _ txn: [UInt8], _ request: Request, _ client: OriginalClient, _ problem: @escaping (Bool) -> RPCStatus?
    ) {
        path.carryOut(.txn, .txn, txn, for: client) { [context] outcome in
            switch outcome {
            case .failure(let status): request.reject(status)
            case .success(let result):
                if let status = problem(ConcurrencyTxn.succeeded(result.body)) { return request.reject(status) }
                request.respond(revision: result.revision, term: context.term)
            }
        }
    }
}
