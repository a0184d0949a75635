import MoonraftPluginSinks

/// Reads the options of a file or of standard output (docs/plugins/other-systems.md, `sink.open`), except those of the chain,
/// which all sinks have.
struct LocalSinkOptions {
    private let context: VMContext

    init(_ context: VMContext) { self.context = context }

    func read(_ value: LuaValue) throws(HostError) -> SinkOptions {
        guard let stdout = value["stdout"] else { return try file(value) }
        guard stdout.boolean == true else { throw HostError("stdout must be true") }
        for pair in value.pairs ?? [] where !["stdout", "chain", "chain_key"].contains(pair.key.described) {
            throw HostError("standard output has no option \(pair.key.described)")
        }
        var options = SinkOptions(path: "stdout")
        options.owner = context.plugin.id
        options.target = .standardOutput
        options.form = .json
        return options
    }

    private func file(_ value: LuaValue) throws(HostError) -> SinkOptions {
        guard let pairs = value.pairs, let path = value["path"]?.string else {
            throw HostError("path must be a string")
        }
        guard SinkFunctions.isSinkPath(path) else {
            throw HostError("the path \"\(path)\" must be relative, of plain names, below the sink directory")
        }
        var options = SinkOptions(path: path)
        for pair in pairs {
            let value = pair.value
            func bad(_ expected: String) -> HostError { HostError("\(pair.key.described) must be \(expected)") }
            switch pair.key.string {
            case "path", "chain", "chain_key": break
            case "max_bytes":
                guard let bytes = value.integer, (1024...(1 << 40)).contains(bytes) else { throw bad("1 KiB to 1 TiB") }
                options.maxBytes = Int(bytes)
            case "max_age":
                guard let age = value.number, age >= 0 else { throw bad("seconds, not negative") }
                options.maxAge = age
            case "max_files":
                guard let files = value.integer, (0...10_000).contains(files) else { throw bad("0 to 10000") }
                options.maxFiles = Int(files)
            case "mode":
                guard let text = value.string, let mode = UInt32(text, radix: 8), mode & ~0o666 == 0 else {
                    throw bad("an octal string such as \"0600\", without execute bits")
                }
                options.mode = mode
            case "group":
                guard let name = value.string, !name.isEmpty else { throw bad("a string with a name or a number") }
                options.group = name
            case "sync":
                guard let text = value.string, let sync = SinkOptions.Sync(rawValue: text) else {
                    throw bad("\"always\", \"batch\", \"interval\" or \"never\"")
                }
                options.sync = sync
            case "sign_key":
                guard let key = context.configuredSecret(value) else { throw bad("a secret of the configuration") }
                guard context.isPlaceholder(value) || CheckpointSigner(pem: key) != nil else {
                    throw bad("a private key in PEM form: Ed25519, an elliptic curve or RSA, without a password")
                }
                options.signingKey = key
            case "checkpoint":
                guard let seconds = value.number, seconds >= 1 else { throw bad("at least one second") }
                options.checkpointInterval = seconds
            default: throw HostError("unknown option \(pair.key.described)")
            }
        }
        return options
    }
}
