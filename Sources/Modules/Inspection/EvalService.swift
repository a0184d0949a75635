// moonraftpb.Inspection/Eval: runs an administrator's Lua code against this member's store.

import MoonraftAPI
import MoonraftBase
import MoonraftInspectionMessages
import MoonraftModuleKit
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftText
import MoonraftThreads
import Synchronization

/// An evaluation may take a second, so it has a thread of its own. Only one runs at a time, which bounds threads and memory.
final class EvalService: Sendable {
    private static let denied = RPCStatus(
        .permissionDenied, "moonraft: an evaluation can read every key, and a plugin denies this caller a snapshot")

    private let isBusy = Atomic(false)

    private let store: MemberStore

    init(_ store: MemberStore) { self.store = store }

    func serve(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let source = (try decodeMessage(message) as Moonraftpb_EvalRequest).source
        guard source.utf8.count <= LuaEvaluation.maxSourceBytes else {
            throw RPCStatus(.invalidArgument, "moonraft: the code has more than \(LuaEvaluation.maxSourceBytes) bytes")
        }
        let parts = Self.auditedParts(of: source)
        if parts.count > 1 { request.trail?.describe(nil, [("source", .array(parts.map { .string($0) }))]) }
        guard let gate = request.path.gate else { throw RPCStatus.noPlugins }
        request.whenReadable(serializable: false) { [self] in
            if gate.isOutdated { throw RPCStatus.pluginsMissing }
            request.path.decide(for: request.call) {
                request.mayTakeSnapshot
            } then: { [self] isAllowed in
                guard isAllowed else { return request.reject(Self.denied) }
                start(source, beside: gate.plugins.set, for: request)
            }
        }
    }

    /// The `name` of the audit record is the source. But a record truncates long strings, which would hide the end of the code.
    private static func auditedParts(of source: String) -> [String] {
        var parts: [String] = []
        var rest = source
        while let part = rest.prefix(fittingJSON: RecordFormat.whole.fieldBytes) {
            parts.append(part)
            rest = String(decoding: rest.utf8.dropFirst(part.utf8.count), as: UTF8.self)
        }
        return parts + [rest]
    }

    private func start(_ source: String, beside set: PluginSet, for request: Request) {
        guard !isBusy.exchange(true, ordering: .relaxed) else {
            return request.reject(
                RPCStatus(.failedPrecondition, "moonraft: this member is still busy with another evaluation"))
        }
        let loop = request.context.loop
        let respond = LoopContinuation(on: loop) { (result: Result<LuaEvaluation, any Error>) in
            switch result {
            case .failure(let error): request.reject(RPCStatus(error))
            case .success(let evaluation): Self.respond(to: request, with: evaluation)
            }
        }
        OwnedThread(name: "eval") { [self] in
            let result = Result { try LuaEvaluation(source, on: try store.makeView(), beside: set) }
            isBusy.store(false, ordering: .relaxed)
            loop.eventLoop.execute { loop.batch { respond.body(result) } }
        }.detach()
    }

    private static func respond(to request: Request, with evaluation: LuaEvaluation) {
        var response = Moonraftpb_EvalResponse()
        response.header = request.context.generatedHeader()
        response.output = evaluation.output
        response.truncated = evaluation.isTruncated
        if let result = evaluation.result { response.result = result }
        if let error = evaluation.error {
            response.error = error
            // The message can contain values of keys, so it stays out of the record.
            request.trail?.describe(nil, [("failed", .boolean(true))])
        }
        request.respond(response.encoded)
    }
}
