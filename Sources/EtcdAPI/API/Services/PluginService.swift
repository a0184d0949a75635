// moonraftpb.Plugins: the plugins that all members share, and those of this member. Only administrators get here
// (RequestPath+Administrators.swift), because a plugin sees all requests and its configuration can hold secrets.

import FoundationEssentials
import MoonraftBase
import MoonraftNode
import MoonraftRPC
import MoonraftStateMachine
import MoonraftText
import MoonraftThreads
import MoonraftWire
import SwiftProtobuf

/// The Plugins service of one event loop.
final class PluginService {
    private let context: LoopContext
    /// Nil on a member that cannot run plugins.
    private let admin: PluginAdministration?
    /// Reloads that run or wait for another one. Each of them occupies a thread.
    private var pendingReloads = 0
    static let maxPendingReloads = 4

    init(_ context: LoopContext, _ admin: PluginAdministration?) {
        self.context = context
        self.admin = admin
    }

    // MARK: This member

    var canReload: Bool { admin != nil }

    func status(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Google_Protobuf_Empty = try decodeMessage(message)
        request.respond(Google_Protobuf_StringValue(try admin?.list() ?? "[]").encoded)
    }

    func reload(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Google_Protobuf_Empty = try decodeMessage(message)
        guard pendingReloads < Self.maxPendingReloads else {
            return request.path.reject(request, .tooManyRequests, message)
        }
        pendingReloads += 1
        let back = LoopContinuation(on: context.loop) { [self] (problem: String?) in
            pendingReloads -= 1
            let json = problem.map { "{\"ok\":false,\"error\":\($0.quotedForJSON)}" } ?? "{\"ok\":true}"
            request.respond(Google_Protobuf_StringValue(json).encoded)
        }
        guard let admin else { return back.body("no plugin is bound") }
        let loop = context.loop
        let caller = request.administrator
        // Loading waits for the plugin thread, so it must not block the event loop.
        OwnedThread(name: "reload") {
            let problem = admin.reload(caller)
            loop.eventLoop.execute { loop.batch { back.body(problem) } }
        }.detach()
    }

    // MARK: The cluster

    func putPiece(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let chunk: Moonraftpb_PluginPutPieceRequest = try decodeMessage(message)
        request.propose(
            Command.pluginChunk(
                [UInt8](chunk.data), Int(chunk.index), of: Int(chunk.count), digest: chunk.digest,
                caller: request.caller))
    }

    func putSet(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let new: Moonraftpb_PluginPutSetRequest = try decodeMessage(message)
        guard new.set.message.utf8.count <= PluginState.maxMessageBytes else {
            throw RPCStatus(
                .invalidArgument, "moonraft: the message has more than \(PluginState.maxMessageBytes) bytes")
        }
        let set = PluginSetRecord(
            bindings: new.set.bindings,
            packages: new.set.packages.map(PluginPackageRecord.init(proto:)),
            created: timeSince1970().wholeSeconds,
            author: request.author, message: new.set.message)
        request.propose(
            Command.pluginSet(set, base: new.anyBase ? nil : new.base, caller: request.caller),
            requester: request.requester)
    }

    func activate(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let target = try PluginState.Target(proto: decodeMessage(message))
        if case .previous = target { return rollBack(request) }
        if case .head = target { return activateLast(request) }
        request.propose(Command.pluginActivate(target, caller: request.caller), requester: request.requester)
    }

    /// Whoever has pushed a set means that one, and has not seen what somebody else has pushed since.
    private func activateLast(_ request: Request) {
        request.whenReadable(serializable: false) { [context] in
            let plugins = context.node.status.replicated.plugins.withLock { $0 }
            let waiting = plugins.sortedSets.filter { $0.number > plugins.active && $0.number <= plugins.head }
            if let own = waiting.last(where: { $0.author == request.author }), own.number != plugins.head {
                throw RPCStatus(
                    .failedPrecondition,
                    "moonraft: somebody else has pushed set \(plugins.head) after your set \(own.number); "
                        + "compare them with `moonctl plugin diff \(own.number) \(plugins.head)`, and activate one by its number"
                )
            }
            let target: PluginState.Target = plugins.head == 0 ? .head : .set(plugins.head)
            request.propose(Command.pluginActivate(target, caller: request.caller), requester: request.requester)
        }
    }

    /// An operator does not expect a rollback to remove all policies. The state machine must still apply such entries
    /// of old logs, so the check comes before the proposal.
    private func rollBack(_ request: Request) {
        request.whenReadable(serializable: false) { [context] in
            let (active, before) = context.node.status.replicated.plugins.withLock { ($0.active, $0.history.last) }
            if before == 0 {
                throw RPCStatus(
                    .failedPrecondition,
                    "moonraft: no set was active before set \(active), so a rollback would remove all shared "
                        + "plugins; if you want that, use `moonctl plugin deactivate`")
            }
            request.propose(Command.pluginActivate(.previous, caller: request.caller), requester: request.requester)
        }
    }

    func list(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Moonraftpb_PluginListRequest = try decodeMessage(message)
        request.whenReadable(serializable: false) { [context] in
            let plugins = context.node.status.replicated.plugins.withLock { $0 }
            var response = Moonraftpb_PluginListResponse()
            response.header = context.generatedHeader()
            response.sets = plugins.sortedSets.map(\.proto)
            response.head = plugins.head
            response.active = plugins.active
            response.activation = plugins.activation
            response.previous = plugins.history.last ?? 0
            if let pending = plugins.pending { response.pending = pending.proto }
            response.ended = plugins.outcomes.map(\.proto)
            response.packages = plugins.packages.filter(\.value.isComplete).keys.sorted()
            request.respond(response.encoded)
        }
    }

    func getPiece(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let wanted: Moonraftpb_PluginGetPieceRequest = try decodeMessage(message)
        request.whenReadable(serializable: false) { [context] in
            let package = context.node.status.replicated.plugins.withLock { $0.packages[wanted.digest] }
            guard let package, package.isComplete, package.chunks.indices.contains(Int(wanted.index)) else {
                throw ApplyError.pluginPackageMissing
            }
            var response = Moonraftpb_PluginGetPieceResponse()
            response.header = context.generatedHeader()
            response.count = UInt32(package.chunks.count)
            response.data = Data(package.chunks[Int(wanted.index)] ?? [])
            request.respond(response.encoded)
        }
    }
}
