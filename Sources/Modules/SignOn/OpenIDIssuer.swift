import CMoonraftCurl
import MoonraftCryptography
import MoonraftHTTPClient
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftText

/// An issuer of tokens that supports OpenID Connect Discovery 1.0.
struct OpenIDIssuer: Sendable, Hashable {
    private static let maxBearerTokenBytes = 64 << 10

    /// The value of `iss` in its tokens.
    let url: String
    let discoveryURL: String
    /// The file with the authorities of its certificate; nil for those of the system.
    var authorities: String?
    /// The file with a bearer token for its documents. Kubernetes demands one by default.
    var tokenFile: String?
    var refreshSeconds = 300.0

    init(url: String, discoveryURL: String? = nil) throws(JWTError) {
        self.url = url
        let base = url.hasSuffix("/") ? String(url.dropLast()) : url
        self.discoveryURL = discoveryURL ?? base + "/.well-known/openid-configuration"
        _ = try protectedURL(self.discoveryURL)
    }

    /// Whoever can change the keys on their way can log in as anybody.
    func protectedURL(_ text: String) throws(JWTError) -> HTTPURL {
        let url: HTTPURL
        do { url = try HTTPURL(text) } catch { throw JWTError("the URL of an issuer \(error.message)") }
        let isLoopback = ["localhost", "127.0.0.1", "::1"].contains(url.host)
        guard url.isSecure || (isLoopback && discoveryURL.hasPrefix("http:")) else {
            throw JWTError("\(url.origin): an issuer needs https, unless it is on this machine")
        }
        return url
    }

    /// Gets one of its documents. It blocks.
    private func download(_ address: String) throws(JWTError) -> [UInt8] {
        let url = try protectedURL(address)
        let headers = try bearerToken().map { ["Authorization: Bearer \($0)"] } ?? []
        do throws(JWTError) {
            let response = try ProviderClient(authorities: authorities).get(url, headers: headers)
            guard response.status == 200 else { throw JWTError("status \(response.status)") }
            return response.body
        } catch {
            throw JWTError("\(address): \(error.message)")
        }
    }

    /// The URL of its keys, from its discovery document.
    func keysURL(in document: [UInt8]) throws(JWTError) -> String {
        guard let json = try? JSONValue.parse(document), let name = json["issuer"]?.string,
            let keys = json["jwks_uri"]?.string
        else { throw JWTError("the discovery document is not JSON with issuer and jwks_uri") }
        guard name == url else { throw JWTError("the discovery document names another issuer: \(name.prefix(256))") }
        return keys
    }

    private func bearerToken() throws(JWTError) -> String? {
        guard let tokenFile else { return nil }
        let bytes: [UInt8]
        do {
            bytes = try FileReading.read(tokenFile, maximum: Self.maxBearerTokenBytes, followLinks: true)
        } catch {
            throw JWTError("\(tokenFile): \(error.message)")
        }
        do {
            return String(SettingText.trimmed(try TextFile.text(bytes)).prefix { $0 > " " })
        } catch {
            throw JWTError("\(tokenFile): \(error)")
        }
    }
}

extension OpenIDIssuer: KeyIssuer {
    private static let optionNames = [
        "issuer", "discovery_url", "ca", "token_file", "refresh", "algorithms", "keys_max_age",
    ]

    init(_ table: LuaValue, _ context: any OptionContext) throws(HostError) {
        func option<Value>(_ name: String, _ type: String, _ read: (LuaValue) -> Value?) throws(HostError) -> Value? {
            guard let given = table[name] else { return nil }
            guard let value = read(given) else { throw HostError("\(name) must be \(type)") }
            return value
        }
        for pair in table.pairs ?? [] where !Self.optionNames.contains(pair.key.described) {
            throw HostError("unknown option \(pair.key.described)")
        }
        guard let url = table["issuer"]?.string else { throw HostError("jwt.discover takes a table with an issuer") }
        let discoveryURL = try option("discovery_url", "a string", \.string)
        do { self = try OpenIDIssuer(url: url, discoveryURL: discoveryURL) } catch { throw HostError(error.message) }
        authorities = try option("ca", "a file of the configuration", context.configuredPath)
        tokenFile = try option("token_file", "a file of the configuration", context.configuredPath)
        if let seconds = try option("refresh", "a number of seconds", \.number) {
            guard seconds >= 1 else { throw HostError("refresh must be at least one second") }
            refreshSeconds = seconds
        }
    }

    func download() throws(JWTError) -> KeyDocuments {
        let discovery = try download(discoveryURL)
        return KeyDocuments(discovery: discovery, keys: try download(keysURL(in: discovery)))
    }

    func save(_ saved: Saved, for plugin: String, in directory: String) throws(SinkError) {
        let (documents, time) = saved
        try file(for: plugin, in: directory)
            .replace("\(Base64.encode(documents.discovery))\n\(Base64.encode(documents.keys))\n\(Int64(time))\n")
    }

    func saved(for plugin: String, in directory: String) -> Saved? {
        guard let text = try? file(for: plugin, in: directory).read(maximum: 3 * KeyDocuments.maxBytes) else {
            return nil
        }
        let lines = text.split(separator: "\n")
        guard lines.count == 3, let discovery = Base64.decode(Array(lines[0].utf8)),
            let keys = Base64.decode(Array(lines[1].utf8)), let time = Int64(lines[2]),
            // Stored documents must name this issuer too.
            (try? keysURL(in: discovery)) != nil
        else { return nil }
        return (KeyDocuments(discovery: discovery, keys: keys), Double(time))
    }

    /// Has the two documents, each as a line of Base64, and a line with the time of their refresh.
    private func file(for plugin: String, in directory: String) -> AtomicFile {
        let digest = HashFunction.sha256.hash(Array("\(plugin) \(url) \(discoveryURL)".utf8))
        return AtomicFile(directory: directory, name: ".keys-\(Hex.encode(digest.bytes.prefix(8)))")
    }
}

/// Gets documents from an identity provider. It blocks, and follows no redirect.
struct ProviderClient: Sendable {
    private static let timeoutSeconds = 10

    private let authorities: String?

    /// - Parameter authorities: a file; nil for those of the system.
    init(authorities: String?) { self.authorities = authorities }

    /// - Parameter headers: each as `Name: value`.
    func get(_ url: HTTPURL, headers: [String]) throws(JWTError) -> (status: Int, body: [UInt8]) {
        guard let curl = moonraft_curl_create() else { throw JWTError("libcurl cannot start") }
        defer { moonraft_curl_free(curl) }
        for header in headers + ["User-Agent: moonraft"] { moonraft_curl_add_header(curl, header) }
        Curl.trust(authorities ?? "", curl)
        moonraft_curl_limit_time(curl, Self.timeoutSeconds * 1000, 0)
        let response = moonraft_curl_send(
            curl, "GET", url.origin + url.target, nil, 0, KeyDocuments.maxBytes, Self.timeoutSeconds)
        guard response.status != 0 else { throw JWTError(String(cString: response.error)) }
        return (response.status, Array(UnsafeRawBufferPointer(start: response.body, count: response.count)))
    }
}
