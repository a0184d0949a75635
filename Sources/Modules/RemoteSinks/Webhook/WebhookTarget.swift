import MoonraftCryptography
import MoonraftGzip
import MoonraftHTTPClient
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftText

/// A receiver of HTTP requests (docs/plugins/other-systems.md, `sink.open`).
struct WebhookTarget: Sendable {
    var url: HTTPURL
    /// The `source` of its CloudEvents.
    var source = ""
    /// Without one, the body is JSON, and the status decides for all records.
    var format: (any BatchFormat)?
    /// Whether bodies are compressed with gzip.
    var isCompressed = false
    /// The maximum number of lines in one request. With 1, the body is the line itself, otherwise an array.
    var batch = 500
    var headers: [HTTPHeader] = []
    var signingKey: [UInt8]?
    var delivery = DeliveryOptions()
}

extension WebhookTarget: RemoteSinkKind {
    static let name = "webhook"
    static let selector = "url"
    static let optionTypes = """
        url: string|moonraft.secret, format: moonraft.format|"cloudevents"?, source: string?, batch: integer?, \
        gzip: boolean?, headers: table<string, string|moonraft.secret>?, secret: moonraft.secret?, \
        \(DeliveryOptions.optionTypes)
        """

    init(_ table: LuaValue, _ context: any OptionContext) throws(HostError) {
        let address = try context.text(table["url"] ?? .null, "url")
        do { url = try HTTPURL(address) } catch { throw HostError("the url \(error.message)") }
        source = "moonraft/\(context.pluginID)"
        for pair in table.pairs ?? [] {
            switch pair.key.string {
            case Self.selector: break
            case "format":
                guard pair.value.string == "cloudevents" || pair.value.pairs != nil else {
                    throw HostError(
                        #"format must be "cloudevents", or a table with the function encode"#)
                }
            case "source": source = try pair.string()
            case "batch": batch = Int(try pair.integer(in: 1...1000))
            case "headers": headers = try context.headers(pair.value)
            case "gzip":
                guard let isCompressed = pair.value.boolean else { throw HostError("gzip must be true or false") }
                self.isCompressed = isCompressed
            case "secret":
                guard let key = context.configuredSecret(pair.value) else {
                    throw HostError("secret must be a secret of the configuration")
                }
                signingKey = key
            default: try delivery.read(pair, context)
            }
        }
        try delivery.finish(isSecure: url.isSecure, context)
    }

    var form: SinkFormat { .cloudEvent(source: source) }
    var receiver: String { url.origin }
    var maxLines: Int { batch }

    func check() throws(SinkError) { _ = try Dialer.credentials(delivery) }

    func transports(on network: SinkNetwork, format: (any BatchFormat)?) throws(SinkError) -> TransportFactory {
        let credentials = try Dialer.credentials(delivery)
        var target = self
        target.format = format
        return { [target] in
            WebhookTransport(target, on: network.loop, resolver: network.resolver, credentials: credentials)
        }
    }
}

/// One request to a webhook.
struct WebhookRequest {
    /// They describe the transfer, which is not up to a format.
    private static let reservedHeaders: Set = ["host", "content-length", "transfer-encoding", "connection", "expect"]

    let body: [UInt8]
    /// By their names in lower case.
    private(set) var headers = ["user-agent": "moonraft", "content-type": "application/json"]

    /// - Parameter seconds: since 1970.
    init(_ batch: ExportBatch, _ target: WebhookTarget, seconds: Int) throws(SinkError) {
        let payload = try target.format?.encode(batch) ?? Self.cloudEvents(batch, target)
        let compressed = target.isCompressed ? Gzip.deflate(payload.body) : nil
        body = compressed ?? payload.body
        if let header = payload.headers.first(where: { !Self.isAllowed($0) }) {
            throw SinkError("the header \(header.name.debugDescription) cannot be set, or has a control character")
        }
        for header in payload.headers + target.headers { headers[header.name.lowercased()] = header.value }
        if compressed != nil { headers["content-encoding"] = "gzip" }
        if let secret = target.signingKey { sign(payload.body, secret, seconds) }
    }

    /// libcurl sends what it gets, so a line break would begin another header.
    private static func isAllowed(_ header: HTTPHeader) -> Bool {
        !header.name.isEmpty && !reservedHeaders.contains(header.name.lowercased())
            && header.name.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7F && $0 != UInt8(ascii: ":") }
            && header.value.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F }
    }

    private static func cloudEvents(_ batch: ExportBatch, _ target: WebhookTarget) -> EncodedBatch {
        let type = target.batch == 1 ? "application/cloudevents+json" : "application/cloudevents-batch+json"
        let headers = [HTTPHeader(name: "content-type", value: type)]
        if target.batch == 1 { return EncodedBatch(body: batch.bytes.dropLast(), headers: headers) }
        var body = [UInt8(ascii: "[")]
        body.reserveCapacity(batch.bytes.count + 2)
        // A newline inside a value is escaped, so each one ends a line.
        batch.forEach { line in
            if body.count > 1 { body.append(UInt8(ascii: ",")) }
            body.append(contentsOf: line)
        }
        body.append(UInt8(ascii: "]"))
        return EncodedBatch(body: body, headers: headers)
    }

    /// Follows the Standard Webhooks specification. The same content has the same id, so the receiver can drop duplicates.
    private mutating func sign(_ content: [UInt8], _ secret: [UInt8], _ seconds: Int) {
        let id = "msg_" + Hex.encode(HashFunction.sha256.hash(content).bytes.prefix(16))
        headers["webhook-id"] = id
        headers["webhook-timestamp"] = "\(seconds)"
        let signed = Array("\(id).\(seconds).".utf8) + content
        let codes = Self.keys(secret).map { "v1," + Base64.encode(HMACKey(.sha256, $0).code(signed).bytes) }
        headers["webhook-signature"] = codes.joined(separator: " ")
    }

    /// The libraries decode a secret that they get as text, and take bytes as they are. Without the prefix, a secret in
    /// Base64 can mean either key. A receiver accepts a request if one of its signatures is right.
    private static func keys(_ secret: [UInt8]) -> [[UInt8]] {
        let prefix = Array("whsec_".utf8)
        let hasPrefix = secret.starts(with: prefix)
        // `openssl rand -base64` breaks long lines.
        let text = secret.dropFirst(hasPrefix ? prefix.count : 0).filter { !"\r\n".utf8.contains($0) }
        guard let decoded = Base64.decode(text) else { return [secret] }
        return hasPrefix ? [decoded] : [secret, decoded]
    }
}
