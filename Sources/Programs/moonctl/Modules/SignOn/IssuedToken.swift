import MoonraftText

/// What a token command has printed.
struct IssuedToken: Codable, Equatable, Sendable {
    static let apiVersions = ["client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1"]

    let text: String
    /// Seconds since 1970; nil if only the cluster knows.
    let expiry: Double?

    /// Reads a bare token, or an ExecCredential of Kubernetes. No error quotes the output, which may be a secret.
    init(output: [UInt8]) throws(TokenCommand.Problem) {
        let blank = Array(" \t\r\n".utf8)
        var word = TextFile.withoutMark(output[...]).drop(while: blank.contains)
        while let last = word.last, blank.contains(last) { word.removeLast() }
        var stated: Double?
        if word.first == UInt8(ascii: "{") {
            let status = try Self.status(ofCredential: Array(word))
            guard let token = status["token"]?.string else { throw .init("prints an ExecCredential without a token") }
            word = ArraySlice(token.utf8)
            if let time = status["expirationTimestamp"], !time.isNull {
                stated = time.string.flatMap(Timestamp.parse)
                if stated == nil { throw .init("prints an expirationTimestamp that is not RFC 3339") }
            }
        }
        if word.isEmpty { throw .init("prints no token") }
        guard word.allSatisfy((UInt8(ascii: "!")...UInt8(ascii: "~")).contains) else {
            throw .init("prints more than a token, which is one word of ASCII")
        }
        text = String(decoding: word, as: UTF8.self)
        expiry = [stated, Self.expiry(ofJWT: text)].compactMap { $0 }.min()
    }

    func hasExpired(at now: Double) -> Bool { expiry.map { $0 <= now } ?? false }

    private static func status(ofCredential bytes: [UInt8]) throws(TokenCommand.Problem) -> JSONValue {
        guard let json = try? JSONValue.parse(bytes), json["kind"]?.string == "ExecCredential",
            apiVersions.contains(json["apiVersion"]?.string ?? "")
        else { throw .init("prints neither a bare token nor an ExecCredential of version v1 or v1beta1") }
        return json["status"] ?? .null
    }

    /// The cluster verifies the token. Here the claim only says when to ask for the next one.
    private static func expiry(ofJWT token: String) -> Double? {
        let parts = token.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3, let payload = Base64URL.decode(parts[1].utf8) else { return nil }
        return (try? JSONValue.parse(payload))?["exp"]?.number
    }
}
