import MoonraftBase
import MoonraftLogging
import MoonraftPluginSinks
import MoonraftTOML

/// A provider that a binding declares. A module of the server implements it.
package protocol DeclaredProvider: Provider {
    /// `moonraft check` calls it too, so it must have no effect.
    init(_ options: ProviderOptions, log: @escaping @Sendable (PluginLogEntry) -> Void) throws(HostError)
}

/// One table `[plugin.providers.NAME]` of a binding, with its secrets read.
package struct ProviderOptions: Sendable, Equatable {
    /// The id of the binding.
    package var plugin = ""
    package var name: String
    /// Its path and query may contain a token.
    package var url: String
    package var headers: [HTTPHeader] = []
    /// Paths of files, which may change while the provider is in use.
    package var tokenFile: String?
    package var authorities: String?
    package var certificate: String?
    package var key: String?
    package var timeout = Duration.seconds(2)
    package var cacheTime = Duration.seconds(10)
    package var maxResponseBytes = 256 << 10
    /// For callers with a login. Those without one have as many of their own.
    package var maxConnections = 16

    package init(name: String, url: String) {
        self.name = name
        self.url = url
    }

    /// Of the table `providers`. The types, secrets and files are those of a plugin's configuration.
    package static let schema: ConfigSchema = {
        let text = """
            type = "map"
            values.type = "table"
            [values.fields]
            url = { type = "string", secret = true, required = true }
            token = { type = "string", secret = true, min = 1 }
            token_file = { type = "file", followed = true }
            headers = { type = "map", values = { type = "string", secret = true } }
            ca = { type = "file", followed = true }
            cert = { type = "file", followed = true }
            key = { type = "file", followed = true }
            timeout = { type = "duration", min = "10ms", max = "30s" }
            cache = { type = "duration", max = "24h" }
            max_size = { type = "size", min = 1, max = "4MiB" }
            max_connections = { type = "integer", min = 1, max = 64 }
            """
        do {
            return try ConfigSchema.parse(TOMLReader(try TOMLDocument.parse(text: text, file: "providers"), path: ""))
        } catch {
            preconditionFailure("the schema of providers is invalid: \(error)")
        }
    }()

    /// - Parameter table: as ``schema`` has read it.
    init(_ name: String, _ table: LuaValue, of plugin: String, _ values: ConfigValues) throws(HostError) {
        let context = Context(pluginID: plugin, values: values)
        self.init(name: name, url: try context.text(table["url"] ?? .null, "url"))
        self.plugin = plugin
        headers = try context.providerHeaders(
            table["headers"], bearer: table["token"].flatMap(context.configuredSecret))
        tokenFile = table["token_file"].flatMap(context.configuredPath)
        if tokenFile != nil, headers.contains(where: { $0.name == "authorization" }) {
            throw HostError("give only one of token, token_file and the header Authorization")
        }
        authorities = table["ca"].flatMap(context.configuredPath)
        certificate = table["cert"].flatMap(context.configuredPath)
        key = table["key"].flatMap(context.configuredPath)
        guard (certificate == nil) == (key == nil) else { throw HostError("cert and key belong together") }
        if let seconds = table["timeout"]?.number { timeout = .seconds(seconds) }
        if let seconds = table["cache"]?.number { cacheTime = .seconds(seconds) }
        if let bytes = table["max_size"]?.integer { maxResponseBytes = Int(bytes) }
        if let count = table["max_connections"]?.integer { maxConnections = Int(count) }
    }

    private struct Context: OptionContext {
        let pluginID: String
        let values: ConfigValues
        var hooks: HookSet { [] }

        func configuredSecret(_ value: LuaValue) -> [UInt8]? { value.secret(among: values.secrets) }
        func configuredPath(_ value: LuaValue) -> String? { value.path(among: values.files) }
    }
}

extension OptionContext {
    /// The headers of a provider or of one call, in the form of ``ProviderRequest/headers``.
    func providerHeaders(_ table: LuaValue?, bearer token: [UInt8]?) throws(HostError) -> [HTTPHeader] {
        var all = try headers(table ?? .map([]), isOfFormat: true).map {
            HTTPHeader(name: $0.name.lowercased(), value: $0.value)
        }
        if let token {
            all.append(HTTPHeader(name: "authorization", value: "Bearer " + String(decoding: token, as: UTF8.self)))
        }
        all.sort { $0.name < $1.name }
        for (index, header) in all.enumerated() {
            // Swift finds some different strings equal, but no different ASCII strings.
            guard header.value.utf8.allSatisfy({ (0x20..<0x7F).contains($0) }) else {
                throw HostError("the header \(header.name) must be printable ASCII text")
            }
            if index > 0, all[index - 1].name == header.name {
                throw HostError("the header \(header.name) is set twice")
            }
        }
        return all
    }
}

/// A provider that the scripts of one binding can ask.
package struct BoundProvider: Sendable {
    package let name: String
    package let provider: any Provider
    /// Nil for a stub.
    private let options: ProviderOptions?

    /// Opens the providers that a manifest names.
    ///
    /// - Parameters:
    ///   - declared: the binding's table `providers`, as ``ProviderOptions/schema`` has read it.
    ///   - previous: those of the binding that is replaced. An unchanged one keeps its cache and its connections.
    static func all(
        of binding: PluginBinding, _ manifest: PluginManifest, declared: LuaValue?, _ values: ConfigValues,
        _ environment: PluginEnvironment, previous: [BoundProvider]
    ) throws(ConfigurationError) -> [BoundProvider] {
        func error(_ name: String, _ message: String) -> ConfigurationError {
            ConfigurationError(
                location: binding.providers?.table?[name]?.location ?? binding.location,
                message: "plugin.providers.\(name): \(message)")
        }
        // A shadow inherits the providers of another version.
        if binding.shadowOf == nil,
            let unused = binding.providers?.table?.keys.first(where: { !manifest.providers.contains($0) })
        {
            throw error(unused, "the manifest of \(manifest.name) does not list it in providers")
        }
        if binding.mode == .off { return [] }
        return try manifest.providers.map { name throws(ConfigurationError) in
            if let stub = environment.stubProvider {
                return BoundProvider(name: name, provider: stub(name), options: nil)
            }
            guard let table = declared?[name] else {
                throw error(name, "\(manifest.name) asks this provider, so its binding needs this table with a url")
            }
            guard let kind = environment.extensions.provider else {
                throw error(name, "this server has no module that calls providers")
            }
            do throws(HostError) {
                let options = try ProviderOptions(name, table, of: binding.id, values)
                if let kept = previous.first(where: { $0.options == options }) { return kept }
                return BoundProvider(
                    name: name, provider: try kind.init(options, log: environment.log), options: options)
            } catch let problem {
                throw error(name, problem.message)
            }
        }
    }
}
