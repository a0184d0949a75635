import FoundationEssentials
import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftInspectionMessages
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftModuleKit
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftSettings
import MoonraftStateMachine
import MoonraftThreads
import MoonraftWire
import SwiftProtobuf
import Synchronization

/// The history of keys, and the usage of a prefix.
final class KeyService: Sendable {
    /// Usage requests of one event loop that wait for the range thread or run on it.
    static let maxMeasurements = 4
    static let maxUsageNodes = 100_000.0

    private let member: MemberHandle
    /// By event loop.
    private let measurements = Mutex([Int: Int]())

    init(_ member: MemberHandle) { self.member = member }

    /// Admits a request as a range without values. `body` gets that range as the plugins have left it.
    private func admitRange(
        _ request: Request, key: [UInt8], rangeEnd: [UInt8], isSerializable: Bool,
        _ body: @escaping (Request, Etcdserverpb_RangeRequest) throws -> Void
    ) throws {
        let range = Etcdserverpb_RangeRequest.with {
            $0.key = Data(key)
            $0.rangeEnd = Data(rangeEnd)
            $0.keysOnly = true
            $0.serializable = isSerializable
        }
        try range.encoded.withUnsafeBytes { message in
            if let error = request.context.validationError(.range, message) { throw error }
            request.admit(.range, message) { request, message in
                let range: Etcdserverpb_RangeRequest = try decodeMessage(message)
                request.whenReadable(serializable: isSerializable) { try body(request, range) }
            }
        }
    }

    /// Responds unless the user has lost the permission to read the range meanwhile.
    private func respond(_ request: Request, _ response: some Message, about range: Etcdserverpb_RangeRequest) {
        do {
            try range.encoded.withUnsafeBytes { try request.checkRead(.range, $0) }
            request.respond(response.encoded)
        } catch {
            request.reject(RPCStatus(error))
        }
    }

    // MARK: History

    func history(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let wanted: Moonraftpb_HistoryRequest = try decodeMessage(message)
        try admitRange(request, key: Array(wanted.key), rangeEnd: Array(wanted.rangeEnd), isSerializable: false) {
            [self] request, range in
            let times = member.store.times
            if wanted.time > 0 { return respond(request, point(at: wanted.time, times, for: request), about: range) }
            request.path.decide(for: request.call) { [self] in
                seesAuthors(request)
            } then: { [self] showsAuthors in
                guard showsAuthors || !wanted.hasUser else { return request.reject(.authorsAreHidden) }
                var search = HistorySearch(wanted)
                search.wanted.key = range.key
                search.wanted.rangeEnd = range.rangeEnd
                search.showsAuthors = showsAuthors
                run(search, times, for: request, about: range)
            }
        }
    }

    private func seesAuthors(_ request: Request) -> Bool {
        let authorRoles = Set(member.settings.configuration[HistorySection()].authorRoles)
        if authorRoles.contains("*") || request.isFromAdministrator { return true }
        let identity = try? request.path.gate?.identity(admitted: request.call, request.user).get()
        return !authorRoles.isDisjoint(with: identity?.roles ?? [])
    }

    private func run(
        _ search: HistorySearch, _ times: RevisionTimes, for request: Request, about range: Etcdserverpb_RangeRequest
    ) {
        member.store.rangeThread.read(request.context, for: request.call.flow) { store, reader in
            try search.page(of: store, times, reader: reader)
        } then: { [self] result in
            switch result {
            case .success(var response):
                response.header = request.context.generatedHeader()
                respond(request, response, about: range)
            case .failure(let status): request.reject(status)
            }
        }
    }

    /// The revision of a time.
    private func point(at second: Int64, _ times: RevisionTimes, for request: Request) -> Moonraftpb_HistoryResponse {
        let store = member.store.keys
        var response = Moonraftpb_HistoryResponse()
        response.header = request.context.generatedHeader()
        response.compactRevision = max(0, store.compactRevision)
        do {
            if let found = try times.point(at: second, current: response.header.revision, now: secondsSince1970()) {
                response.point.revision = found.revision
                response.point.time = found.second
            }
        } catch {
            response.isAmbiguous = true
        }
        let table = member.store.timers
        for derivation in request.path.gate?.engine.holder.current.derivations ?? [] {
            for prefix in derivation.prefixes where prefix != derivation.obstacle(in: table, store)?.key {
                response.derivedPrefixes[String(decoding: prefix, as: UTF8.self)] = derivation.plugin
            }
        }
        return response
    }

    // MARK: Usage

    func usage(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let wanted: Moonraftpb_UsageRequest = try decodeMessage(message)
        let depth = wanted.depth == 0 ? 3 : Int(wanted.depth)
        let limit = wanted.limit == 0 ? 10 : Int(wanted.limit)
        let nodes = (0..<min(depth, 64)).reduce(1.0) { product, _ in product * Double(max(limit, 2)) }
        guard nodes <= Self.maxUsageNodes else {
            throw RPCStatus(
                .invalidArgument,
                "moonraft: the tree could have more than \(Int(Self.maxUsageNodes)) nodes; lower its depth or limit"
            )
        }
        guard wanted.separator.count <= 1 else {
            throw RPCStatus(.invalidArgument, "moonraft: the separator must be one byte")
        }
        let prefix = Array(wanted.prefix)
        let (key, end) = prefix.isEmpty ? ([0], [0]) : (prefix, KeyRange.prefixEnd(prefix))
        // An operator needs this most when the cluster is in trouble, so it does not wait for a leader.
        try admitRange(request, key: key, rangeEnd: end, isSerializable: true) { [self] request, range in
            let context = request.context
            try measurements.withLock { running in
                guard running[context.loop.index, default: 0] < Self.maxMeasurements else {
                    throw RPCStatus.tooManyRequests
                }
                running[context.loop.index, default: 0] += 1
            }
            let secrets = request.path.gate?.secrets
            // The names of objects come from values.
            request.path.decide(for: request.call) {
                request.mayReadValues(Array(range.key), Array(range.rangeEnd))
            } then: { [self] namesObjects in
                let root = Array(range.key) == key ? prefix : Array(range.key)
                member.store.rangeThread.read(context, for: request.call.flow) { store, reader in
                    var tree = UsageTree(
                        prefix: root, separator: wanted.separator.first, depth: depth, limit: limit)
                    store.measure(key: Array(range.key), rangeEnd: Array(range.rangeEnd), into: &tree)
                    var objects = ObjectNames(store: store, reader: reader, secrets: secrets, isEnabled: namesObjects)
                    return objects.response(for: tree.finish())
                } then: { [self] result in
                    measurements.withLock { $0[context.loop.index, default: 0] -= 1 }
                    switch result {
                    case .success(let response): respond(request, completed(response, context), about: range)
                    case .failure(let status): request.reject(status)
                    }
                }
            }
        }
    }

    private func completed(_ tree: Moonraftpb_UsageResponse, _ context: LoopContext) -> Moonraftpb_UsageResponse {
        var response = tree
        response.header = context.generatedHeader()
        response.compactRevision = max(0, member.store.keys.compactRevision)
        response.dbSize = Int64(clamping: member.status.databaseBytes)
        response.dbSizeInUse = Int64(clamping: member.status.databaseBytesInUse)
        response.dbSizeQuota = context.options.quotaBytes ?? 0
        return response
    }
}

extension RPCStatus {
    fileprivate static let authorsAreHidden = RPCStatus(
        .permissionDenied, "moonraft: only administrators and the roles in history.author-roles can search by author")
}
