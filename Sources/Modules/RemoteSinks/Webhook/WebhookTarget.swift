import MoonraftHTTPClient
import MoonraftPluginSinks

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
