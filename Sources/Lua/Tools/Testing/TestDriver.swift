import CMoonraftLua
import FoundationEssentials
import Glibc
import MoonraftCryptography
import MoonraftLogging
import MoonraftPluginRuntime
import MoonraftText

/// The VM of one test file, and the plugins that its tests have loaded.
final class TestDriver {
    private let package: PluginPackage
    private let sources: LuaSources
    /// The lines of the running test and of its plugins, in their order.
    private var output = PluginUnderTest.Log()
    private let updatesGolden: Bool
    private let seed: UInt64
    private let extensions: PluginExtensions
    private var vm: OpaquePointer?
    private var plugins: [PluginUnderTest] = []
    private var keys = TestKeys()
    private var scratch: String?
    /// Gets the lines that run, also those of modules that a test requires itself.
    var coverage: LineCoverage?

    init(
        _ package: PluginPackage, _ sources: LuaSources, updatesGolden: Bool, seed: UInt64, extensions: PluginExtensions
    ) {
        self.package = package
        self.sources = sources
        self.updatesGolden = updatesGolden
        self.seed = seed
        self.extensions = extensions
    }

    deinit {
        moonraft_vm_destroy(vm)
        if let scratch { try? FileManager.default.removeItem(atPath: scratch) }
    }

    private(set) var maxima: [PluginHook: PluginTestReport.Maximum] = [:]

    private static let budget = moonraft_budget(instructions: 500_000_000, nanoseconds: 60_000_000_000)

    /// - Parameter filter: only the tests run whose name or file contains it.
    func run(_ file: PluginPackage.File, filter: String? = nil) -> [PluginTestReport.Case] {
        func failed(_ message: String) -> [PluginTestReport.Case] {
            [PluginTestReport.Case(file: package.shownPath(file), name: "(the file itself)", failure: message)]
        }
        let functions = HostFunctionTable.makeForTests()
        defer { functions.deallocate() }
        var options = moonraft_vm_options()
        options.memory_bytes = 128 << 20
        options.seed = seed
        options.sources = sources.pointer
        options.coverage = coverage?.pointer
        options.hook_period = 1000
        options.functions = UnsafePointer(functions.baseAddress)
        options.hooks = PluginHook.namesByPhase
        options.function_count = Int32(functions.count)
        options.host.context = Unmanaged.passUnretained(self).toOpaque()
        options.host.call = { context, id, arguments, count in
            guard let context else { return 1 }
            return Unmanaged<TestDriver>.fromOpaque(context).takeUnretainedValue().hostCall(id, arguments, count)
        }
        guard let vm = moonraft_vm_create(&options) else { return failed("out of memory") }
        self.vm = vm
        var prelude = TestPrelude.source
        let status = prelude.withUTF8 {
            moonraft_vm_prelude(vm, "=test library", "t", $0.baseAddress, $0.count, Self.budget)
        }
        guard status == MOONRAFT_OK.int32 else { return failed("test library: \(text)") }
        let loaded = file.lua.withUnsafeBufferPointer {
            moonraft_vm_load(vm, package.chunk(file), $0.baseAddress, $0.count, 1, Self.budget)
        }
        guard loaded == MOONRAFT_OK.int32 else { return failed(text) }
        var cases: [PluginTestReport.Case] = []
        for index in 0..<moonraft_vm_test_count(vm) {
            let name = String(cString: moonraft_vm_test_name(vm, index))
            if let filter, !name.contains(filter), !file.path.contains(filter) { continue }
            let status = moonraft_vm_test_run(vm, index, Self.budget)
            let failure = status == MOONRAFT_OK.int32 ? nil : text
            cases.append(
                PluginTestReport.Case(
                    file: package.shownPath(file), name: name, failure: failure,
                    output: takeOutput(hasFailed: failure != nil)))
            for plugin in plugins { maxima.merge(plugin.maxima, uniquingKeysWith: +) }
            plugins.removeAll()
            if status == MOONRAFT_INSTRUCTIONS.int32 || status == MOONRAFT_TIME.int32 || status == MOONRAFT_MEMORY.int32
            {
                break
            }
        }
        return cases
    }

    private static let maxOutputLines = 200

    private func takeOutput(hasFailed: Bool) -> [String] {
        let entries = exchange(&output, with: PluginUnderTest.Log()).all.filter {
            hasFailed || $0.level == .info || $0.level == .debug
        }
        let lines = entries.prefix(Self.maxOutputLines).map(\.line)
        return lines + (entries.count > lines.count ? ["and \(entries.count - lines.count) more lines"] : [])
    }

    private var text: String {
        guard let vm else { return "" }
        let outcome = moonraft_vm_outcome(vm).pointee
        return String(decoding: UnsafeBufferPointer(start: outcome.text, count: outcome.text_count), as: UTF8.self)
    }

    // MARK: - The library's host side

    private func hostCall(_ id: Int32, _ arguments: UnsafePointer<moonraft_value>?, _ count: Int32) -> Int32 {
        guard let vm, let function = HostFunction(rawValue: id) else { return 1 }
        return HostCall(vm: vm, arguments: arguments, count: Int(count)).run { a throws(HostError) in
            switch function {
            case .logDebug, .logInfo, .logWarn, .logError:
                let message = LogFunctions.printable(try a.array(0, "message")[...])
                let fields = try LogFunctions.fields(of: a).map { ($0.name, LogFunctions.printable($0.value[...])) }
                output.add(PluginLogEntry(plugin: "", level: .info, message: message, fields: fields))
            case .hashSHA256: try SecretFunctions.hash(a)
            case .hashHMAC:
                let key = HMACKey(.sha256, try a.array(0, "key"))
                a.push(Hex.encode(key.code(try a.array(1, "bytes")).bytes))
            case .timeParse:
                // A plugin gets nil here. In a test, `now = nil` would silently select the default time.
                let text = try a.string(0, "text")
                guard let time = Timestamp.parse(text) else {
                    throw HostError("\(text.quotedForJSON) is not a time like \"2026-01-05T12:00:00Z\"")
                }
                a.push(time)
            case .timeRFC3339, .timeDate:
                // Each plugin of a test has its own clock, and the real one would make tests unrepeatable.
                guard !a.isNil(function == .timeDate ? 1 : 0) else {
                    throw HostError("a test file has no clock; use time.parse, or name the time")
                }
                try TimeFunctions.run(function, a, PluginClock(now: { 0 }, monotonic: { 0 }))
            case .testCall:
                // A failure is a result, so the library can raise it at the test's line.
                do throws(HostError) {
                    let results = try call(try a.string(0, "name"), a)
                    a.push(true)
                    for result in results { a.push(result) }
                } catch {
                    a.push(false)
                    a.push(error.message)
                }
            default: throw HostError("not available in tests")
            }
        }
    }

    private func plugin(_ a: HostCall) throws(HostError) -> PluginUnderTest {
        let number = Int(try a.integer(1, "the plugin"))
        guard plugins.indices.contains(number - 1) else { throw HostError("this plugin belongs to another test") }
        return plugins[number - 1]
    }

    private func call(_ name: String, _ a: HostCall) throws(HostError) -> [LuaValue] {
        switch name {
        case "plugin":
            guard plugins.count < 64 else { throw HostError("more than 64 plugins in one test") }
            do {
                plugins.append(
                    try PluginUnderTest(
                        package, options: a.any(1), seed: seed, extensions: extensions, output: output,
                        coverage: coverage))
            } catch {
                throw HostError("\(error)")
            }
            return [.integer(Int64(plugins.count))]
        case "authz": return [try plugin(a).decide(.authz, a.any(2), a.any(3))]
        case "admit_mutate": return [try plugin(a).decide(.admitMutate, a.any(2), a.any(3))]
        case "admit_validate": return [try plugin(a).decide(.admitValidate, a.any(2), a.any(3))]
        case "write":
            let request = try TestValues.request(a.any(2))
            let identity = try TestValues.identity(a.any(3))
            return [try plugin(a).write(request, identity)]
        case "call": return [try plugin(a).call(try a.string(2, "name"), try a.array(3, "arguments"), a.any(4))]
        case "timer": return [try plugin(a).run(.timer, try a.string(2, "name"))]
        case "job": return [try plugin(a).run(.job, try a.string(2, "name"), try a.array(3, "arguments"))]
        case "kv_get": return [try plugin(a).store.get(try a.array(2, "key")).map { .string($0.value) } ?? .null]
        case "authn": return [try plugin(a).authenticate(a.any(2), a.any(3))]
        case "audit": return [try plugin(a).audit(a.any(2))]
        case "on_event": return [try plugin(a).deliver(a.any(2))]
        case "health": return [try plugin(a).health()]
        case "shutdown": return [try plugin(a).shutdown()]
        case "metric":
            var labels: [String] = []
            for i in 3..<max(3, a.count) { labels.append(try a.label(i, "label")) }
            return try plugin(a).metric(try a.string(2, "name"), labels)
        case "sink": return [.array(try plugin(a).sinks.at(try a.string(2, "path")).lines.map { .text($0) })]
        case "encode": return try plugin(a).encode(sink: try a.string(2, "name"))
        case "judge": return try plugin(a).judge(sink: try a.string(2, "name"), a.any(3))
        case "stub":
            let stub = try plugin(a).provider(try a.string(2, "provider"))
            let path = try a.string(3, "path")
            guard path.isEmpty || path == "*" || path.utf8.first == UInt8(ascii: "/") else {
                throw HostError("the path of a stub must begin with a slash, or be \"*\"")
            }
            stub.stub(path, status: Int(try a.integer(5, "status")), body: try a.array(4, "body"))
            return []
        case "calls": return [try plugin(a).provider(try a.string(2, "provider")).calls]
        case "fail_sink":
            try plugin(a).sinks.at(try a.string(2, "path")).failure = a.isNil(3) ? nil : try a.string(3, "text")
            return []
        case "logs": return [.array(try plugin(a).log.all.map(Self.entry))]
        case "kv_put":
            try plugin(a).store.put(
                try a.array(2, "key"), try a.array(3, "value"), lease: a.isNil(4) ? 0 : try a.integer(4, "lease"))
            return []
        case "kv_delete":
            try plugin(a).store.delete(try a.array(2, "key"))
            return []
        case "advance":
            try plugin(a).clock.advance(try a.number(2, "seconds"))
            return [try plugin(a).expireLeases(areMissed: a.any(3)["missed"] == .boolean(true))]
        case "keyset": return [.text(try keyset(a.any(1)))]
        case "jwt": return [.text(try token(a.any(1)))]
        case "fixture":
            let name = try a.string(1, "name")
            guard let file = package.file("tests/fixtures/\(name)") else { throw HostError("no fixture \(name)") }
            return [.string(file.bytes)]
        case "golden":
            try golden(try a.string(1, "name"), try a.array(2, "text"))
            return []
        default:
            guard let hook = PluginHook(name: name), HookSet.events.contains(hook) else {
                throw HostError("unknown function \(name)")
            }
            return [try plugin(a).run(hook, arguments: (2..<max(2, a.count)).map { a.any($0) })]
        }
    }

    private static func entry(_ entry: PluginLogEntry) -> LuaValue {
        .table([
            ("level", .text(entry.level.rawValue)), ("message", .text(entry.message)),
            ("fields", .table(entry.fields.map { ($0.name, .text($0.value)) })),
        ])
    }

    private func keyset(_ value: LuaValue) throws(HostError) -> String {
        keys = TestKeys()
        for item in value.items ?? [] {
            guard let id = item["kid"]?.string, let name = item["alg"]?.string,
                let algorithm = JWTAlgorithm(name: name)
            else { throw HostError("a key needs kid and a known alg") }
            do { try keys.add(id: id, algorithm: algorithm) } catch {
                throw HostError("the key cannot be made: \(error)")
            }
        }
        let directory = scratch ?? FileManager.default.temporaryDirectory.path + "/moonraft-test-" + UUID().uuidString
        scratch = directory
        let path = "\(directory)/\(UUID().uuidString).json"
        do {
            try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
            try Data(keys.jwks.utf8).write(to: URL(fileURLWithPath: path))
        } catch { throw HostError("\(error)") }
        return path
    }

    private func token(_ value: LuaValue) throws(HostError) -> String {
        let id = value["kid"]?.string ?? keys.keys.first?.id
        guard let entry = keys.keys.first(where: { $0.id == id }) else { throw HostError("no such key in the key set") }
        let name = value["alg"]?.string ?? entry.algorithm.rawValue
        var header: [LuaValue.Pair] = [LuaValue.Pair("alg", .text(name)), LuaValue.Pair("kid", .text(entry.id))]
        for pair in value["header"]?.pairs ?? [] {
            header.removeAll { $0.key == pair.key }
            header.append(pair)
        }
        do {
            return try TestKeys.token(
                header: LuaText.json(.map(header)), claims: LuaText.json(value["claims"] ?? .map([])), key: entry.key,
                algorithm: JWTAlgorithm(name: name) ?? entry.algorithm)
        } catch { throw HostError("the token cannot be signed: \(error)") }
    }

    private func golden(_ name: String, _ text: [UInt8]) throws(HostError) {
        guard SinkFunctions.isSinkPath(name), !name.contains("/") else {
            throw HostError("the name of a golden file is plain")
        }
        if updatesGolden {
            let directory = "\(package.directory)/tests/fixtures"
            do {
                try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
                try Data(text).write(to: URL(fileURLWithPath: "\(directory)/\(name)"))
            } catch { throw HostError("\(error)") }
            return
        }
        guard let file = package.file("tests/fixtures/\(name)") else {
            throw HostError("no golden file \(name); run with --update to write it")
        }
        guard file.bytes != text else { return }
        let old = file.bytes.split(separator: 0x0A, omittingEmptySubsequences: false)
        let new = text.split(separator: 0x0A, omittingEmptySubsequences: false)
        let line =
            zip(old, new).enumerated().first { $0.element.0 != $0.element.1 }?.offset ?? min(old.count, new.count)
        func show(_ lines: [ArraySlice<UInt8>]) -> String {
            line < lines.count ? String(decoding: lines[line], as: UTF8.self) : "(end)"
        }
        throw HostError("\(name) line \(line + 1): got \(show(new)), expected \(show(old))")
    }
}
