import CMoonraftLua
import Glibc
import MoonraftPluginSinks
import MoonraftText

/// `sink.open` and the lines that hooks write. Confined to the VM's thread.
package final class SinkFunctions {
    private static let maxSinks = 8

    private let context: VMContext
    private struct Opened {
        let options: SinkOptions
        let formatFunctions: FormatFunctions?
        /// Nil if the VM may not open it, or could not.
        var sink: (any PluginSink)?
        /// Why it could not be opened. Each tick tries again.
        var openFailure: String?
        /// Nil unless it sends audit records to another system.
        var sequence: SinkSequence?
        /// Why the last line was not written; nil if it was.
        var problem: String?
    }

    /// Sinks by handle number from 1.
    private var sinks: [Opened] = []
    /// The line in the format of its sink.
    private let formed = TextBuffer()
    private let numbered = TextBuffer()
    /// Sinks with lines that are not flushed yet, one bit each.
    private var unflushed: UInt64 = 0
    /// Counts the lines that hooks have tried to write.
    private(set) var attempts: UInt64 = 0
    /// The write error of a VM that has been destroyed. The next flush reports it.
    private var lost: SinkError?

    /// False if `sink.open` only notes its options, and ``start()`` opens the sinks.
    var isStarted = true

    /// Creates the format of the sink with this name. A format has a VM, so the owner of this VM provides it.
    var makeFormat: ((String) -> any BatchFormat)?

    package init(_ context: VMContext) { self.context = context }

    /// Closes all sinks.
    func close() {
        for opened in sinks {
            opened.sink?.close()
        }
        sinks.removeAll()
        unflushed = 0
    }

    func open(_ call: HostCall) throws(HostError) {
        guard sinks.count < Self.maxSinks else { throw HostError("more than \(Self.maxSinks) sinks") }
        let options = try options(call.any(0))
        guard !sinks.contains(where: { $0.options.path == options.path }) else {
            throw HostError("the sink \(options.path) is already open")
        }
        var opened = Opened(options: options, formatFunctions: try FormatFunctions(call.any(0)["format"]))
        if isStarted && context.role == .events && !context.isCheck { try open(&opened) }
        sinks.append(opened)
        call.push(.handle(kind: MOONRAFT_HANDLE_SINK.int32, number: Int32(sinks.count)))
    }

    func start() throws(HostError) {
        isStarted = true
        for index in sinks.indices { try open(&sinks[index]) }
    }

    /// Like ``start()``, but leaves a sink closed if it cannot be opened.
    func resume() {
        isStarted = true
        for index in sinks.indices { tryToOpen(&sinks[index]) }
    }

    private func tryToOpen(_ opened: inout Opened) {
        do {
            try open(&opened)
            opened.openFailure = nil
            opened.problem = nil
        } catch {
            if error.message != opened.openFailure {
                context.plugin.log(.error, "sink failed", [("error", error.message)])
            }
            context.plugin.shared.sinkFailed()
            opened.openFailure = error.message
            opened.problem = error.message
        }
    }

    /// Counts a write to a sink that is not open, and returns the reason.
    private func rejectWrite(to place: Int) -> String {
        guard let failure = sinks[place].openFailure else { return "the sink is not open here" }
        context.plugin.shared.sinkFailed()
        sinks[place].problem = failure
        return failure
    }

    private func open(_ opened: inout Opened) throws(HostError) {
        do {
            if opened.sequence == nil && !opened.options.form.isPlain && context.plugin.hooks.contains(.audit) {
                opened.sequence = try sequence(opened.options)
            }
            opened.sink = try context.plugin.environment.openSink(optionsWithFormat(opened))
        } catch {
            throw HostError("cannot open the sink \(opened.options.path): \(error.message)")
        }
        if let delivery = opened.sink?.delivery {
            delivery.onCapacity(context.scope.onSinkCapacity)
            context.plugin.shared.follow(delivery)
        }
    }

    private func optionsWithFormat(_ opened: Opened) -> SinkOptions {
        var options = opened.options
        guard opened.formatFunctions != nil else { return options }
        guard let makeFormat else { preconditionFailure("the VM that opens \(options.path) cannot run formats") }
        options.batchFormat = makeFormat(options.path)
        return options
    }

    func format(of sink: String) -> FormatFunctions? { sinks.first { $0.options.path == sink }?.formatFunctions }

    private func sequence(_ options: SinkOptions) throws(SinkError) -> SinkSequence {
        let environment = context.plugin.environment
        return try SinkSequence(options, directory: environment.keepsState ? environment.sinkDirectory : nil)
    }

    /// The longest line that reaches the receiver of a sink whole.
    func room(_ place: Int) -> Int {
        guard case .custom(let form) = sinks[place].options.form else { return LineLimit.bytes }
        return form.room - SinkSequence.addedBytes(sinks[place].options)
    }

    /// Why a sink has rejected its last line; nil if none has.
    package var failure: String? { sinks.lazy.compactMap(\.problem).first }

    /// The delivery states of this VM's remote sinks.
    var deliveries: [SinkDelivery] { sinks.compactMap { $0.sink?.delivery } }

    private func options(_ value: LuaValue) throws(HostError) -> SinkOptions {
        let kinds = context.plugin.environment.extensions.sinkKinds
        let kind = kinds.first { value[$0.selector] != nil }
        guard kind != nil || value["path"] != nil || value["stdout"] != nil else {
            let selectors = (["path", "stdout"] + kinds.map { $0.selector }).joined(separator: ", ")
            let hint = kinds.isEmpty ? "; this server has no module that sends to other systems" : ""
            throw HostError("sink.open takes a table with one of \(selectors)\(hint)")
        }
        let capability = kind?.capability ?? .fileAppend
        guard context.plugin.manifest.capabilities.contains(capability) else {
            throw HostError("this sink needs the capability \"\(capability.rawValue)\" in the manifest")
        }
        var options = if let kind { try options(value, of: kind) } else { try LocalSinkOptions(context).read(value) }
        if let chain = value["chain"] {
            guard let isChained = chain.boolean else { throw HostError("chain must be true or false") }
            options.isChained = isChained
        }
        if let secret = value["chain_key"] {
            options.chainKey = context.configuredSecret(secret)
            if options.chainKey == nil { throw HostError("chain_key must be a secret of the configuration") }
        }
        guard options.isChained || options.signingKey == nil else { throw HostError("sign_key needs chain = true") }
        if options.isChained && !options.form.isPlain && !context.plugin.hooks.contains(.audit) {
            throw HostError("only files and audit records can have a chain")
        }
        return options
    }

    private func options(_ value: LuaValue, of kind: any SinkKind.Type) throws(HostError) -> SinkOptions {
        guard let name = (value["name"] ?? .text(kind.name)).string, name.utf8.count <= 64, Self.isSinkPath(name),
            !name.contains("/")
        else { throw HostError("name must be a plain name, of letters, digits, '-', '_' and '.'") }
        let others = context.plugin.environment.extensions.sinkKinds.filter { $0 != kind }.map { $0.selector }
        let ignored = ["name", "chain", "chain_key"] + others
        let target = try kind.init(.map(value.pairs?.filter { !ignored.contains($0.key.described) } ?? []), context)
        var options = SinkOptions(path: name)
        options.owner = context.plugin.id
        options.target = .remote(target)
        options.form = target.form
        return options
    }

    package static func isSinkPath(_ path: String) -> Bool {
        let parts = path.split(separator: "/", omittingEmptySubsequences: false)
        guard (1...4).contains(parts.count), path.utf8.count <= 200 else { return false }
        return parts.allSatisfy { part in
            guard let first = part.utf8.first, first != UInt8(ascii: "."), first != UInt8(ascii: "-") else {
                return false
            }
            return part.utf8.allSatisfy { byte in
                switch byte {
                case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                    UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "."):
                    true
                default: false
                }
            }
        }
    }

    /// The index of the sink whose method is called.
    func place(_ call: HostCall) throws(HostError) -> Int {
        let number = try call.handle(0, MOONRAFT_HANDLE_SINK, "self")
        guard sinks.indices.contains(number - 1) else { throw HostError("no such sink") }
        return number - 1
    }

    func write(_ call: HostCall) throws(HostError) {
        let place = try place(call)
        let line = try call.bytes(1, "line")
        guard line.baseAddress.map({ memchr($0, 0x0A, line.count) == nil }) ?? true else {
            throw HostError("the line has a newline inside")
        }
        try append(line, to: place, call, call.isNil(2) ? nil : call.any(2))
    }

    /// Appends a line without a newline inside, and returns the result to the script.
    package func append(
        _ line: UnsafeRawBufferPointer, to place: Int, _ call: HostCall, _ options: LuaValue? = nil
    ) throws(HostError) {
        call.charge(line.count / 64 + 20)
        report(try append(line, to: place, options), call)
    }

    /// Returns `true`, or `false` and the problem. It is not nil, so a hook that ends with `return out:write(line)`
    /// reports the failure.
    func report(_ problem: String?, _ call: HostCall) {
        call.push(problem == nil)
        if let problem { call.push(problem) }
    }

    /// Appends a line without a newline inside. Returns why it could not be written, or nil.
    package func append(
        _ line: UnsafeRawBufferPointer, to place: Int, _ options: LuaValue? = nil
    ) throws(HostError) -> String? {
        if case .plain = sinks[place].options.form {
            if options != nil { throw HostError("lines of a file have no options") }
            return try append(line, to: place, as: nil)
        }
        return try append(line, to: place, as: try attributes(options), isJSON: false)
    }

    /// - Parameters:
    ///   - attributes: metadata of the line, for receivers other than files.
    ///   - isJSON: whether the line is known to be JSON.
    package func append(
        _ line: UnsafeRawBufferPointer, to place: Int, as attributes: LineAttributes?, isJSON: Bool = true
    ) throws(HostError) -> String? {
        guard line.count <= LineLimit.bytes else { throw HostError("the line is larger than 4 MiB") }
        var bytes = line
        if let attributes, !sinks[place].options.form.isPlain {
            formed.clear(keeping: 1 << 20)
            let problem = withForwarded(line, place) {
                sinks[place].options.form.add($0, attributes, to: formed, isJSON: isJSON)
            }
            if let problem { throw HostError(problem) }
            bytes = formed.bytes()
        }
        attempts &+= 1
        guard let sink = sinks[place].sink else { return rejectWrite(to: place) }
        do {
            try sink.write(bytes, now: context.clock.now())
            unflushed |= 1 << UInt64(place)
            return nil
        } catch {
            context.plugin.shared.sinkFailed()
            sinks[place].problem = error.message
            return error.message
        }
    }

    /// Calls `body` with the line as another system gets it: within its size limit, and numbered if it is a record.
    private func withForwarded(
        _ line: UnsafeRawBufferPointer, _ place: Int, _ body: (UnsafeRawBufferPointer) -> String?
    ) -> String? {
        let isRecord =
            context.scope.record != nil && line.starts(with: "{\"id\":\"".utf8) && line.last == UInt8(ascii: "}")
        func forward(_ line: UnsafeRawBufferPointer) -> String? {
            guard isRecord, let sequence = sinks[place].sequence else { return body(line) }
            numbered.clear(keeping: 1 << 20)
            sequence.add(line, to: numbered)
            // The number must be saved even if the sink rejects the line.
            unflushed |= 1 << UInt64(place)
            return body(numbered.bytes())
        }
        if line.count <= room(place) { return forward(line) }
        return LineLimit.substitute(for: line, within: room(place)).withUnsafeBytes(forward)
    }

    /// The path of a sink that is a file, or nil.
    package func file(_ place: Int) -> String? {
        if case .plain = sinks[place].options.form { return sinks[place].options.path }
        return nil
    }

    /// Appends lines of audit records, each with its newline. Returns why they could not be written, or nil.
    package func append(_ lines: [UInt8], to path: String) -> String? {
        // After a reload the file may have another path.
        let files = sinks.indices.filter { file($0) != nil }
        guard let place = files.first(where: { file($0) == path }) ?? files.first else {
            return "the sink \(path) is not open"
        }
        guard let sink = sinks[place].sink else { return rejectWrite(to: place) }
        unflushed |= 1 << UInt64(place)
        guard let error = lines.withUnsafeBytes({ write($0, to: sink) }) else { return nil }
        context.plugin.shared.sinkFailed()
        sinks[place].problem = error.message
        return error.message
    }

    private func write(_ lines: UnsafeRawBufferPointer, to sink: any PluginSink) -> SinkError? {
        let now = context.clock.now()
        var rest = lines
        while let start = rest.baseAddress, let end = memchr(start, 0x0A, rest.count) {
            let count = UnsafeRawPointer(end) - start
            do throws(SinkError) {
                try sink.write(UnsafeRawBufferPointer(start: start, count: count), now: now)
            } catch {
                return error
            }
            rest = UnsafeRawBufferPointer(rebasing: rest[(count + 1)...])
        }
        return nil
    }

    /// Why the last line of a sink was not written; nil if it was.
    func problem(_ call: HostCall) throws(HostError) {
        if let problem = sinks[try place(call)].problem { call.push(problem) } else { call.pushNil() }
    }

    /// The attributes of a line: the defaults of the running hook, overridden by the plugin's options.
    private func attributes(_ options: LuaValue?) throws(HostError) -> LineAttributes {
        var attributes = LineAttributes(time: 0)
        if let record = context.scope.record {
            attributes.id = "\(record.id)/\(record.stage.rawValue)"
            attributes.type = "moonraft.audit"
            attributes.time = Double(record.microseconds) / 1e6
        } else {
            attributes.time = context.clock.now()
        }
        guard let options else { return attributes }
        guard let pairs = options.pairs else { throw HostError("options must be a table") }
        for pair in pairs {
            let name = pair.key.described
            switch (name, pair.value) {
            case ("id", .string(let text)): attributes.id = String(decoding: text, as: UTF8.self)
            case ("type", .string(let text)): attributes.type = String(decoding: text, as: UTF8.self)
            case ("source", .string(let text)): attributes.source = String(decoding: text, as: UTF8.self)
            case ("subject", .string(let text)): attributes.subject = String(decoding: text, as: UTF8.self)
            case ("time", .number(let time)) where abs(time) < 1e11: attributes.time = time
            case ("time", .integer(let time)) where time.magnitude < 100_000_000_000: attributes.time = Double(time)
            case ("severity", _): attributes.severity = try pair.index(in: LineAttributes.severities)
            default: throw HostError("the line's option \(name) is unknown or has a wrong value")
            }
        }
        return attributes
    }

    /// Writes out the lines of all hook calls since the last flush.
    ///
    /// - Throws: the first error; every sink is tried.
    func flush() throws(SinkError) {
        var first = lost
        lost = nil
        for index in sinks.indices where unflushed & 1 << UInt64(index) != 0 {
            do throws(SinkError) {
                // The lines are flushed in any case, because otherwise they would pile up in memory.
                let saved = Result { () throws(SinkError) in try sinks[index].sequence?.save() }
                try sinks[index].sink?.flush(now: context.clock.now())
                try saved.get()
                if sinks[index].problem != nil { sinks[index].problem = sinks[index].openFailure }
            } catch {
                context.plugin.shared.sinkFailed()
                sinks[index].problem = error.message
                first = first ?? error
            }
        }
        unflushed = 0
        if let first { throw first }
    }

    /// Syncs the lines that were flushed, so their events need not be delivered again.
    var isInUse: Bool { !sinks.isEmpty }

    func makeDurable() throws(SinkError) {
        for opened in sinks { try opened.sink?.makeDurable() }
    }

    func tick() {
        for index in sinks.indices where sinks[index].sink?.hasLostFiles == true {
            let reason = "the outbox of \(sinks[index].options.path) has lost files, so their lines are not sent"
            context.plugin.shared.sinkFailed()
            context.plugin.log(.error, "sink failed", [("error", reason)])
            sinks[index].sink.take()?.close()
            tryToOpen(&sinks[index])
        }
        for index in sinks.indices where sinks[index].openFailure != nil { tryToOpen(&sinks[index]) }
        for opened in sinks {
            do {
                try opened.sink?.tick(now: context.clock.now())
            } catch {
                context.plugin.shared.sinkFailed()
                context.plugin.log(.error, "sink failed", [("error", error.message)])
            }
        }
    }

    /// Writes the lines and closes all sinks before their VM ends. An error is kept for the next flush.
    func finish() {
        do { try flush() } catch { lost = error }
        close()
    }
}

/// The functions of a format, by their numbers in the VM that has passed them to `sink.open`.
struct FormatFunctions {
    let encode: Int32
    let judge: Int32?

    /// Nil unless the option `format` is a table.
    init?(_ format: LuaValue?) throws(HostError) {
        guard let pairs = format?.pairs else { return nil }
        var numbers: [String: Int32] = [:]
        for pair in pairs {
            let name = pair.key.described
            guard ["encode", "judge"].contains(name),
                case .handle(MOONRAFT_HANDLE_FUNCTION.int32, let number) = pair.value
            else { throw HostError("format.\(name): a format has only the functions encode and judge") }
            numbers[name] = number
        }
        guard let encode = numbers["encode"] else { throw HostError("format must have the function encode") }
        self.encode = encode
        judge = numbers["judge"]
    }
}
