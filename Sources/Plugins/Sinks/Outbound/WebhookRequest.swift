import MoonraftCryptography
import MoonraftText
import NIOCore
import NIOHTTP1

/// One request to a webhook. A retry sends the same bytes with a new time and signature.
struct WebhookRequest {
    let body: ByteBuffer
    private let target: WebhookTarget
    /// The same for every attempt, so the receiver can drop duplicates.
    private let id: String
    private let key: HMACKey?

    init(_ batch: ExportBatch, _ target: WebhookTarget, _ key: HMACKey?) {
        self.target = target
        self.key = key
        var body = ByteBuffer()
        if target.batch == 1 {
            body.writeBytes(batch.bytes.dropLast())
        } else {
            body.reserveCapacity(batch.bytes.count + 2)
            body.writeInteger(UInt8(ascii: "["))
            // A newline inside a value is escaped, so each one ends a line.
            batch.forEach { line in
                if body.writerIndex > 1 { body.writeInteger(UInt8(ascii: ",")) }
                body.writeBytes(line)
            }
            body.writeInteger(UInt8(ascii: "]"))
        }
        self.body = body
        id = key == nil ? "" : Self.identify(body)
    }

    private static func identify(_ body: ByteBuffer) -> String {
        let digest = body.withUnsafeReadableBytes { HashFunction.sha256.hash($0) }
        return "msg_" + digest.withUnsafeBytes { Hex.encode(UnsafeRawBufferPointer(rebasing: $0[..<16])) }
    }

    private var contentType: String {
        guard target.isCloudEvents else { return "application/json" }
        return target.batch == 1 ? "application/cloudevents+json" : "application/cloudevents-batch+json"
    }

    /// The head for an attempt at `seconds` since 1970.
    func head(to url: SinkURL, seconds: Int) -> HTTPRequestHead {
        var headers = HTTPHeaders([
            ("host", url.authority), ("user-agent", "moonraft"), ("content-type", contentType),
            ("content-length", "\(body.readableBytes)"),
        ])
        for header in target.headers { headers.replaceOrAdd(name: header.name, value: header.value) }
        if let key {
            headers.replaceOrAdd(name: "webhook-id", value: id)
            headers.replaceOrAdd(name: "webhook-timestamp", value: "\(seconds)")
            headers.replaceOrAdd(name: "webhook-signature", value: "v1,\(signature(key, seconds))")
        }
        return HTTPRequestHead(version: .http1_1, method: .POST, uri: url.target, headers: headers)
    }

    /// The signature of the Standard Webhooks specification.
    private func signature(_ key: HMACKey, _ seconds: Int) -> String {
        var signed = Array("\(id).\(seconds).".utf8)
        signed.append(contentsOf: body.readableBytesView)
        return Base64.encode(key.code(signed).bytes)
    }

    /// A secret in the form `whsec_BASE64` is decoded from Base64.
    static func key(_ secret: [UInt8]?) -> HMACKey? {
        guard let secret else { return nil }
        let prefix = Array("whsec_".utf8)
        let text = Array(secret.dropFirst(prefix.count))
        let decoded = secret.starts(with: prefix) ? Base64.decode(text) : nil
        return HMACKey(.sha256, decoded ?? secret)
    }
}
