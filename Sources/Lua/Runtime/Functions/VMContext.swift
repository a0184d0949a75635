import CMoonraftLua

/// The purpose of a VM. Scripts see it as `plugin.vm`.
package enum VMRole: String, Sendable {
    /// On an event loop.
    case request
    /// On a thread that may block for tens of milliseconds: passwords.
    case worker
    /// On the thread of sinks, events and scrapes.
    case events
}

/// Numbers of the secrets of a call. Secrets of the configuration count from 1.
enum SecretNumber {
    static let password = 1_000_001
    static let token = 1_000_002
}

/// State that all host functions of one VM share. Confined to the VM's thread.
package final class VMContext: OptionContext {
    package let plugin: LoadedPlugin
    let role: VMRole
    package let scope: HookScope
    /// During the check of a set nothing outside the VM is touched: sinks are not opened.
    let isCheck: Bool
    /// Whether the script has read a secret that only the members have. If it fails, it may work there.
    var hasUsedPlaceholder = false
    /// Whether the script has tried to read a file that only the members have.
    var needsFileOfMembers = false
    /// How many blocks `random.bytes` has derived from the seed of a test.
    var seededBlocks = 0
    /// The rules that the script has registered: by their hook, and all in their order.
    var rules: [PluginHook: RuleList] = [:]
    var allRules: [Rule] = []
    /// The argument of `declare`, and whether the load is only meant to find it.
    var declaration: LuaValue?
    var stopsAtDeclaration = false

    package var pluginID: String { plugin.id }
    package var hooks: HookSet { plugin.hooks }

    package init(_ plugin: LoadedPlugin, role: VMRole, scope: HookScope, isCheck: Bool) {
        self.plugin = plugin
        self.role = role
        self.scope = scope
        self.isCheck = isCheck
    }

    package var clock: PluginClock { plugin.environment.clock }

    /// Whether the scripts of this VM must not get the values of these keys, because they can write files.
    func hides(_ key: [UInt8], _ rangeEnd: [UInt8] = []) -> Bool {
        role == .events && !scope.environment.secrets.isEmpty && scope.environment.secrets.cover(key, rangeEnd)
    }

    /// Whether the scripts may read the value of a key. A secret one is recorded, so it can be redacted from messages.
    func mayRead(_ kv: PluginKeyValue) -> Bool {
        if scope.environment.secrets.isEmpty || !scope.environment.secrets.cover(kv.key) {
            scope.noteRead(kv)
            return true
        }
        if role == .events { return false }
        scope.notes.secretsRead.add(kv.value)
        scope.notes.hasSeenSecret = true
        return true
    }

    /// The same for the value of an operation.
    func mayRead(_ op: PluginOp) -> Bool {
        if scope.environment.secrets.isEmpty || !scope.environment.secrets.cover(op) { return true }
        if role == .events { return false }
        scope.notes.hasSeenSecret = true
        return true
    }

    /// The bytes of the secret at an argument.
    package func secret(_ call: HostCall, _ index: Int) throws(HostError) -> [UInt8] {
        try secret(number: try call.handle(index, MOONRAFT_HANDLE_SECRET, "self"))
    }

    private func secret(number: Int) throws(HostError) -> [UInt8] {
        if plugin.placeholders.contains(number) { hasUsedPlaceholder = true }
        let bytes: [UInt8]?
        switch number {
        case SecretNumber.password: bytes = scope.password
        case SecretNumber.token: bytes = scope.token
        default: bytes = plugin.secrets.indices.contains(number - 1) ? plugin.secrets[number - 1] : nil
        }
        guard let bytes else { throw HostError("the secret is only valid during the call that received it") }
        return bytes
    }

    func secretOrBytes(_ call: HostCall, _ index: Int, _ name: String) throws(HostError) -> [UInt8] {
        try secretOrBytes(call.any(index), name)
    }

    func secretOrBytes(_ value: LuaValue, _ name: String) throws(HostError) -> [UInt8] {
        if case .handle(MOONRAFT_HANDLE_SECRET.int32, let number) = value { return try secret(number: Int(number)) }
        guard let bytes = value.bytes else { throw HostError("\(name) must be a string or a secret") }
        return bytes
    }

    /// The secret of the configuration that a value refers to.
    package func configuredSecret(_ value: LuaValue) -> [UInt8]? { value.secret(among: plugin.secrets) }

    /// The file of the configuration that a value refers to.
    package func configuredPath(_ value: LuaValue) -> String? { value.path(among: plugin.files) }

    /// Whether a value refers to a secret that only the members can read.
    func isPlaceholder(_ value: LuaValue) -> Bool {
        guard case .handle(MOONRAFT_HANDLE_SECRET.int32, let number) = value else { return false }
        return plugin.placeholders.contains(Int(number))
    }

    /// The file of the configuration at an argument.
    package func file(_ call: HostCall, _ index: Int, _ name: String) throws(HostError) -> ConfiguredFile {
        let number = try call.handle(index, MOONRAFT_HANDLE_FILE, name)
        guard plugin.files.indices.contains(number - 1) else { throw HostError("no such file") }
        return plugin.files[number - 1]
    }
}

// Keeps scripts from copying secret values to other keys, where feeds and later audit records would show them.

extension VMContext {
    /// Shorter parts also occur in other values by chance.
    private static let shortestPart = 8
    /// A script that goes through many keys writes about those that it has read last.
    private static let maxComparedSecrets = 128

    func checkForSecrets(_ put: PluginOp) throws(HostError) {
        if revealsSecret(put) { throw scope.refuse("it copies a secret value to a key that is not secret") }
    }

    /// Whether a put has a secret value that the script has seen. A binding for secret keys has been checked as a whole, and
    /// doctor reports it if it was in force before that check.
    private func revealsSecret(_ put: PluginOp) -> Bool {
        let secrets = scope.environment.secrets
        guard scope.notes.hasSeenSecret, !put.value.isEmpty, !secrets.cover(put.key) else { return false }
        let stored = scope.notes.secretsRead.values.suffix(Self.maxComparedSecrets)
        // A procedure may well look up a user in a secret record, and write the name elsewhere.
        if scope.script != nil {
            return stored.contains { $0.count >= Self.shortestPart && put.value.firstRange(of: $0) != nil }
        }
        guard plugin.followedSecretPrefix == nil else { return false }
        let seen = stored + scope.request.ops.filter { secrets.cover($0.key) }.map(\.value)
        var text = SecretText(put.value)
        text.findChunks(of: Array(seen.joined(separator: [0])), shortest: Self.shortestPart)
        return seen.contains(put.value) || text.replaced != nil
    }
}
