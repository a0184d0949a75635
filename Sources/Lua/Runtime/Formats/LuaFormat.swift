import MoonraftPluginSinks
import MoonraftText
import Synchronization

/// Runs the format of one sink in a VM of its own (docs/plugins/other-systems.md), so it delays neither requests nor other
/// sinks. That VM runs the plugin's `init` to get the functions, but opens no sink.
final class LuaFormat: BatchFormat {
    private struct State {
        var vm: PluginVM?
        var hasJudge = true
        /// The last batch and its records, because `judge` follows `encode`.
        var last: (batch: ExportBatch, records: [UInt8])?
    }

    /// Holds the longest line of a sink in all its forms on the way to a body.
    private static let minimumMemory = 64 << 20
    static let maxReasonBytes = 1024

    private let plugin: LoadedPlugin
    private let sink: String
    private let state = Mutex(State())

    init(_ plugin: LoadedPlugin, sink: String) {
        self.plugin = plugin
        self.sink = sink
    }

    func encode(_ batch: ExportBatch) throws(SinkError) -> EncodedBatch {
        try run("encode", on: batch) { vm, functions, records in
            let (body, headers) = try vm.callFormat(functions.encode, records)
            // Many receivers would confirm an empty body.
            guard let body = body.bytes, !body.isEmpty else { throw HostError("it must return the body as a string") }
            if headers == .null { return EncodedBatch(body: body) }
            return EncodedBatch(
                body: body, headers: try vm.functions.context.headers(headers, isOfFormat: true))
        }
    }

    var hasJudge: Bool { state.withLock { $0.hasJudge } }

    func judge(_ response: ReceiverResponse, to batch: ExportBatch) throws(SinkError) -> [RecordVerdict]? {
        try run("judge", on: batch) { vm, functions, records in
            guard let judge = functions.judge else { return nil }
            let table = LuaValue.table([("status", .integer(Int64(response.status))), ("body", .string(response.body))])
            var arguments = LuaEncoder.encode(table)
            // Most judges read only the response, and the tables of the records are expensive.
            if vm.parameterCount(ofFormat: judge) > 1 { arguments += records }
            let (verdicts, reasons) = try vm.callFormat(judge, arguments)
            // Nil with a message is how Lua reports a failure.
            if verdicts == .null && reasons == .null { return nil }
            return try Self.verdicts(verdicts, reasons, count: batch.count, response)
        }
    }

    private func run<Result: Sendable>(
        _ name: String, on batch: ExportBatch,
        _ body: @Sendable (PluginVM, FormatFunctions, _ records: [UInt8]) throws -> Result
    ) throws(SinkError) -> Result {
        do {
            return try state.withLock { state in
                let vm = state.vm ?? makeVM()
                state.vm = vm
                try vm.build()
                guard let functions = vm.functions.sinks.format(of: sink) else {
                    throw HostError("init must open the sink \(sink) each time it runs")
                }
                state.hasJudge = functions.judge != nil
                let known = state.last?.batch == batch ? state.last?.records : nil
                let records = known ?? FormatRecord.encode(batch, now: plugin.environment.clock.now())
                state.last = (batch, records)
                return try body(vm, functions, records)
            }
        } catch {
            let message = (error as? PluginVM.Failure)?.message ?? (error as? HostError)?.message ?? "\(error)"
            let failure = error as? PluginVM.Failure ?? PluginVM.Failure(kind: .result, message: message)
            plugin.formatFailed(failure, sink: sink, records: state.withLock { $0.last?.records } ?? [])
            throw SinkError("format.\(name) failed: \(message)")
        }
    }

    private func makeVM() -> PluginVM {
        let scope = HookScope(environment: plugin.environment, storeView: nil)
        let vm = PluginVM(plugin, role: .events, scope: scope, minimumMemory: Self.minimumMemory)
        vm.functions.sinks.isStarted = false
        return vm
    }

    /// Each result of `judge` is a string for all records, or a table with an entry for each.
    private static func verdicts(
        _ verdicts: LuaValue, _ reasons: LuaValue, count: Int, _ response: ReceiverResponse
    ) throws(HostError) -> [RecordVerdict] {
        let names = verdicts.bytes == nil ? verdicts.items : Array(repeating: verdicts, count: count)
        guard let names, names.count == count else {
            throw HostError("it must return nothing, one verdict, or an array of \(count) verdicts")
        }
        let excerpt = String(decoding: response.body.prefix(maxReasonBytes), as: UTF8.self)
        let common = reasons.string ?? "HTTP \(response.status)" + (excerpt.isEmpty ? "" : ": \(excerpt)")
        var result: [RecordVerdict] = []
        for (index, name) in names.enumerated() {
            var reason: String { (reasons[position: index + 1]?.string ?? common).cut(to: maxReasonBytes) }
            switch name.string {
            case "accepted": result.append(.accepted)
            case "retry": result.append(.retry(reason))
            case "rejected": result.append(.rejected(reason))
            default: throw HostError(#"a verdict is "accepted", "retry" or "rejected""#)
            }
        }
        return result
    }
}
