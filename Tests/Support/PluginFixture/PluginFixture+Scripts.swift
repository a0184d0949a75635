import MoonraftBase
import Synchronization
import Testing

@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks

/// Sinks in memory, which remember how they were opened and what was asked of them.
final class SinkCapture: Sendable {
    let lines = MemorySink.Lines()
    let delivery = SinkDelivery(name: "out", isVolatile: true)
    private let state = Mutex((options: [SinkOptions](), calls: [String]()))

    var options: [SinkOptions] { state.withLock { $0.options } }
    var calls: [String] { state.withLock { $0.calls } }

    func open(_ options: SinkOptions) throws(SinkError) -> any PluginSink {
        state.withLock { $0.options.append(options) }
        return Sink(self, try MemorySink(options: options, target: lines), isRemote: !options.target.isFile)
    }

    private final class Sink: PluginSink {
        private let capture: SinkCapture
        private let memory: MemorySink
        let delivery: SinkDelivery?

        init(_ capture: SinkCapture, _ memory: MemorySink, isRemote: Bool) {
            self.capture = capture
            self.memory = memory
            delivery = isRemote ? capture.delivery : nil
        }

        private func note(_ call: String) throws(SinkError) {
            capture.state.withLock { $0.calls.append(call) }
            if let failure = capture.lines.failure { throw SinkError(failure) }
        }

        func write(_ line: UnsafeRawBufferPointer, now: Double) throws(SinkError) { try memory.write(line, now: now) }
        func flush(now: Double) throws(SinkError) { try memory.flush(now: now) }
        func makeDurable() throws(SinkError) { try note("sync") }
        func tick(now: Double) throws(SinkError) { try note("tick") }
        func close() { try? note("close") }
    }
}

extension PluginFixture {
    /// Lua code for scripts that check themselves. A failed check names its line.
    static let checks = """
        local function eq(x, y) if x ~= y then error(tostring(x) .. ' is not ' .. tostring(y), 2) end end \
        local function fails(part, f, ...) local ok, e = pcall(f, ...) \
        if ok or not tostring(e):find(part, 1, true) then error('no "' .. part .. '": ' .. tostring(e), 2) end end
        """

    /// Runs a script as `admit_validate`, which must agree.
    @discardableResult
    func check(
        _ body: String, _ request: PluginRequest = put("/a"), capabilities: String = "", manifest: String = "",
        store: FakeStore? = nil, sourceLocation: SourceLocation = #_sourceLocation
    ) throws -> HookChain {
        let set = try loop(
            hook: "admit_validate", body: body, manifest: manifest, capabilities: capabilities, head: Self.checks
        ).set
        let loop = HookChain(set, storeView: store)
        let isAllowed = loop.validate(request, alice).isAllowed
        #expect(isAllowed, "\(loop.records.last?.detail?.text ?? "")", sourceLocation: sourceLocation)
        return loop
    }

    /// Starts a plugin whose `init` runs `start`. Its hooks, by name, may use the variable `out`.
    func events(
        _ start: String, _ hooks: [String: String], capabilities: String = #""file.append", "network", "metrics""#,
        manifest: String = "", binding: String = ""
    ) throws -> (hooks: EventHooks, sinks: SinkCapture) {
        let sinks = SinkCapture()
        environment.openSink = { options throws(SinkError) in try sinks.open(options) }
        let names = hooks.keys.map { "\"\($0)\"" }.joined(separator: ", ")
        let functions = hooks.map { "\($0.key) = \($0.value)" }.joined(separator: ",\n")
        try package(
            "p", manifest: "hooks = [\"init\", \(names)]\ncapabilities = [\(capabilities)]\n" + manifest,
            lua: "\(Self.checks)\nlocal out\nreturn { init = function(conf) \(start) end,\n\(functions) }")
        return (try EventHooks(try load("[[plugin]]\nname = \"p\"\n" + binding)), sinks)
    }

    /// The log lines with this message, as `level name=value …`.
    func logged(_ message: String) -> [String] {
        log.all.filter { $0.message == message }.map { entry in
            ([entry.level.rawValue] + entry.fields.map { "\($0.name)=\($0.value)" }).joined(separator: " ")
        }
    }
}

extension AuditRecord {
    /// A record of alice, made at 2023-11-14T22:13:20.25Z.
    static func of(
        _ request: PluginRequest, by identity: PluginIdentity = alice, _ change: (inout AuditRecord) -> Void = { _ in }
    ) -> AuditRecord {
        var record = AuditRecord(
            stage: .decided, id: "r1", microseconds: 1_700_000_000_250_000, clusterID: 0xC1, memberID: 0xD2,
            request: request, identity: identity)
        change(&record)
        return record
    }
}

extension HookEvent {
    /// A change at revision 9, whose other numbers all differ.
    static func change(_ type: String, _ key: [UInt8], _ value: [UInt8] = [0x76]) -> HookEvent {
        var event = HookEvent(type: type, id: "9.1", revision: 9, sub: 1, time: 1.5, source: "c1/d2")
        event.keyValue = PluginKeyValue(key: key, value: value, createRevision: 4, modRevision: 9, version: 3, lease: 7)
        event.reason = "txn"
        return event
    }
}

/// The text of the error that `body` throws; empty if there is none.
func errorText(_ body: () throws -> Any) -> String {
    do {
        _ = try body()
        return ""
    } catch {
        return "\(error)"
    }
}

extension Decision {
    static func deny(code: RPCCode, text: String) -> Decision { .deny(RPCStatus(code, text)) }
}

extension PluginFixture {
    /// Why a budget stops a script, such as "instructions"; "ok" if the script agrees. `head` runs at file scope.
    func stop(_ body: String, head: String = "", budget: String) throws -> String {
        let loop = try loop(hook: "admit_validate", body: body, binding: "[plugin.budget]\n" + budget, head: head)
        if loop.validate(put("/a"), alice).isAllowed { return "ok" }
        let text = loop.records.last?.detail?.text ?? ""
        return text.contains("budget is spent") ? String(text.prefix { $0 != ":" }) : text
    }
}
