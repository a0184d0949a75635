import Glibc
import MoonraftCryptography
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
            case "abandoned": result.append(.abandoned(reason))
            default: throw HostError(#"a verdict is "accepted", "retry", "rejected" or "abandoned""#)
            }
        }
        return result
    }
}

/// A waiting line as a format gets it. It points into the line.
///
/// Lines wait as the CloudEvents that ``SinkFormat`` writes, whatever their format, so a reload can change the format
/// of a backlog. Their fields have a fixed order, and their data is not parsed.
struct FormatRecord {
    private let event: UnsafeRawBufferPointer
    /// The fields `id`, `source`, `type` and `subject`.
    private let identity: UnsafeRawBufferPointer
    private let isChange: Bool
    private let time: UnsafeRawBufferPointer
    private let data: UnsafeRawBufferPointer

    private static let idBytes = 16

    /// The array of records for a format, encoded for Lua.
    static func encode(_ batch: ExportBatch, now: Double) -> [UInt8] {
        var encoder = LuaEncoder()
        // Each line is there twice, as `json` and as `event`.
        encoder.reserveCapacity(2 * batch.bytes.count)
        let scratch = TextBuffer()
        encoder.addArray { encoder in
            batch.forEach { line in
                if let record = FormatRecord(line) { return record.add(to: &encoder, scratch) }
                event(ofBare: line, now: now).withUnsafeBytes { event in
                    guard let record = FormatRecord(event) else {
                        preconditionFailure("cannot read back the event of a line with \(line.count) bytes")
                    }
                    record.add(to: &encoder, scratch)
                }
            }
        }
        return encoder.bytes
    }

    /// An operator may have edited the dead letters, so a line can lack its event.
    private static func event(ofBare line: UnsafeRawBufferPointer, now: Double) -> [UInt8] {
        let time = (try? JSONValue.parse(Array(line), .lenient))?["time"]?.string.flatMap(Timestamp.parse)
        let out = TextBuffer()
        _ = SinkFormat.cloudEvent(source: "moonraft").add(line, LineAttributes(time: time ?? now), to: out)
        return out.copy
    }

    private init?(_ line: UnsafeRawBufferPointer) {
        var reader = Reader(line: line)
        guard reader.string(after: #"{"specversion":"1.0","id":""#) != nil,
            reader.string(after: #","source":""#) != nil, let type = reader.string(after: #","type":""#)
        else { return nil }
        _ = reader.string(after: #","subject":""#)
        identity = UnsafeRawBufferPointer(rebasing: line[..<reader.offset])
        guard let time = reader.string(after: #","time":""#), reader.string(after: #","datacontenttype":""#) != nil,
            reader.skip(#","data":"#), line.last == UInt8(ascii: "}")
        else { return nil }
        event = line
        isChange = type.elementsEqual("moonraft.put".utf8) || type.elementsEqual("moonraft.delete".utf8)
        self.time = time
        data = UnsafeRawBufferPointer(rebasing: line[reader.offset...].dropLast())
    }

    private func add(to encoder: inout LuaEncoder, _ scratch: TextBuffer) {
        let seconds = Timestamp.parse(String(decoding: time, as: UTF8.self)) ?? 0
        writeID(to: scratch)
        encoder.addMap { encoder in
            encoder.add("id", scratch.bytes())
            encoder.add("time", time)
            encoder.add("microseconds", Int64((seconds * 1e6).rounded()))
            encoder.add("json", data)
            encoder.add("event", event)
        }
    }

    /// Receivers drop a record whose id they know. The event's own id is not enough for that: a restore repeats
    /// revisions with other values.
    private func writeID(to out: TextBuffer) {
        out.clear()
        out.add(identity)
        out.add(stableData)
        let digest = HashFunction.sha256.hash(out.bytes())
        out.clear()
        digest.withUnsafeBytes { out.add(hex: UnsafeRawBufferPointer(rebasing: $0[..<Self.idBytes])) }
    }

    /// A change that is read from history again can lack its reason and its author, which precede the revision.
    private var stableData: UnsafeRawBufferPointer {
        guard isChange else { return data }
        var reader = Reader(line: data)
        while reader.offset < data.count {
            if reader.skip(#","revision":"#) { return UnsafeRawBufferPointer(rebasing: data[reader.offset...]) }
            reader.offset += 1
        }
        return data
    }

    private struct Reader {
        let line: UnsafeRawBufferPointer
        var offset = 0

        mutating func skip(_ text: StaticString) -> Bool {
            guard let start = line.baseAddress, line.count - offset >= text.utf8CodeUnitCount,
                memcmp(start + offset, text.utf8Start, text.utf8CodeUnitCount) == 0
            else { return false }
            offset += text.utf8CodeUnitCount
            return true
        }

        /// Reads `start`, which ends with a quote, and returns the rest of that JSON string with its escapes.
        mutating func string(after start: StaticString) -> UnsafeRawBufferPointer? {
            guard skip(start) else { return nil }
            var end = offset
            while end < line.count, line[end] != UInt8(ascii: "\"") { end += line[end] == UInt8(ascii: "\\") ? 2 : 1 }
            guard end < line.count else { return nil }
            defer { offset = end + 1 }
            return UnsafeRawBufferPointer(rebasing: line[offset..<end])
        }
    }
}
