import MoonraftCryptography
import MoonraftText

/// An archive in a bucket of Amazon S3 or of a compatible server. It uses only calls that all of them have, and none of the newer
/// checksums.
struct S3Store: ObjectStore {
    static let scheme = "s3://"
    /// Of 1,000 names each.
    private static let maxPages = 10_000
    private static let maxRedirects = 3
    /// How servers reject temporary credentials that have ended.
    private static let expiryCodes: Set<String?> = ["ExpiredToken", "InvalidAccessKeyId", "InvalidToken"]

    let location: String
    /// An object is read and written in parts of this size, so a failure repeats only one.
    var partBytes = 8 << 20
    private let address: BucketAddress
    /// Empty, or ends with a slash.
    private let prefix: String
    private let region: String
    private let client: AWSClient
    private let credentials: AWSCredentialSource

    /// - Parameter client: nil for one that uses the network.
    init(_ place: ArchiveLocation, environment: [String: String], client: AWSClient? = nil) throws(ArchiveError) {
        let environment = environment.filter { !$0.value.isEmpty }
        let path = place.text.dropFirst(Self.scheme.count).split(separator: "/").map(String.init)
        guard let bucket = path.first, Percent.encodeComponent(bucket) == bucket else {
            throw ArchiveError("\"\(place.text)\" does not begin with the name of a bucket")
        }
        func setting(_ value: String, or variables: String...) -> String? {
            value.isEmpty ? variables.compactMap { environment[$0] }.first : value
        }
        let region = setting(place.s3Region, or: "AWS_REGION", "AWS_DEFAULT_REGION") ?? "us-east-1"
        address = try BucketAddress(
            bucket: bucket, endpoint: setting(place.s3Endpoint, or: "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"),
            region: region, isVirtualHost: place.s3VirtualHost)
        location = Self.scheme + path.joined(separator: "/")
        prefix = path.dropFirst().map { $0 + "/" }.joined()
        self.region = region
        self.client = client ?? AWSClient(transport: CurlTransport(authoritiesFile: environment["AWS_CA_BUNDLE"]))
        credentials = AWSCredentialSource(environment: environment, region: region, client: self.client)
    }

    /// libcurl ends a call whose server is silent.
    var canHang: Bool { false }

    func create() {}

    func checkSpace(for bytes: UInt64) {}

    func list(_ start: String) throws -> [String] {
        var query = ["list-type": "2", "delimiter": "/", "prefix": prefix + start]
        var names: [String] = []
        for _ in 0..<Self.maxPages {
            let page = try call("GET", nil, query).elements
            guard page["ListBucketResult"] != nil else {
                throw ArchiveError("\(address.url) has sent no list of objects")
            }
            names += page["Key", default: []].filter { $0.hasPrefix(prefix + start) }.map {
                String($0.dropFirst(prefix.count))
            }
            if page["IsTruncated"] != ["true"] { return names }
            guard let token = page["NextContinuationToken"]?.first else { break }
            query["continuation-token"] = token
        }
        throw ArchiveError("the list of the objects in \(location) does not end")
    }

    func read(_ name: String, _ consume: ([UInt8]) throws -> Void) throws { try read(name, from: 0, consume) }

    func read(_ name: String, from start: Int, _ consume: ([UInt8]) throws -> Void) throws {
        var offset = start
        var objectSize: Int?
        while offset < objectSize ?? .max {
            let response = try get(name, offset..<offset + partBytes)
            // The object is empty, or the last part has ended exactly with it.
            if response.status == 416, objectSize == nil { return }
            let received = offset..<offset + response.body.count
            let isExpected: Bool
            // The header counts, not the status: rclone sends a range with the status 200.
            if let range = response.contentRange {
                isExpected = range.bytes == received
                objectSize = range.objectSize
            } else {
                isExpected = objectSize == nil && (offset == 0 || response.status == 206)
                if response.status != 206 || received.count < partBytes { objectSize = received.upperBound }
            }
            guard response.isSuccess, isExpected else {
                throw ArchiveError(
                    "GET of \(location)/\(name): the server has not sent the bytes from \(offset) on",
                    kind: .unavailable)
            }
            try consume(response.body)
            offset = received.upperBound
        }
    }

    /// Nil if the server does not say.
    func reportedSize(of name: String) throws -> Int? { try get(name, 0..<1).contentRange?.objectSize }

    /// - Returns: a success, or the status 416 for a range after the end.
    private func get(_ name: String, _ bytes: Range<Int>) throws -> AWSClient.Response {
        var request = request("GET", name)
        request.headers.append("Range: bytes=\(bytes.lowerBound)-\(bytes.upperBound - 1)")
        let response = try send(request)
        if response.isSuccess || response.status == 416 { return response }
        throw failure("GET", name, response)
    }

    func beginUpload(_ name: String) -> any Upload { S3Upload(store: self, name: name) }

    func remove(_ name: String) throws {
        do { try call("DELETE", name) } catch let error as ArchiveError where error.isMissingObject {}
    }

    // MARK: Requests

    /// - Parameter name: nil for the bucket itself.
    func request(_ method: String, _ name: String?, _ query: [String: String] = [:], body: [UInt8] = [])
        -> AWSClient.Request
    {
        let path = name.map { (prefix + $0).split(separator: "/").map { Percent.encodeComponent(String($0)) } } ?? []
        // Otherwise libcurl would call the body a form.
        var headers = method == "PUT" || method == "POST" ? ["Content-Type: application/octet-stream"] : []
        // Object Lock requires a checksum header, and this is the only one that all servers know.
        if method == "PUT", HashFunction.md5.isAvailable {
            headers.append("Content-MD5: \(Base64.encode(HashFunction.md5.hash(body).bytes))")
        }
        let url = "\(address.url)/\(path.joined(separator: "/"))"
        return .init(method: method, url: url, query: query, headers: headers, body: body)
    }

    /// Signs the request, and follows it to where the server wants it. The response may have any status.
    func send(_ request: AWSClient.Request) throws -> AWSClient.Response {
        var request = request
        var response = try send(request, in: region)
        for _ in 0..<Self.maxRedirects {
            guard let url = address.redirect(from: request.url, after: response) else { break }
            request.url = url
            response = try send(request, in: response.region ?? region)
        }
        return response
    }

    private func send(_ request: AWSClient.Request, in region: String) throws -> AWSClient.Response {
        func send(as signer: AWSCredentials) throws -> AWSClient.Response {
            var signed = request
            signed.signature = ("aws:amz:\(region):s3", signer)
            return try client.send(signed)
        }
        let signer = try credentials.current()
        let response = try send(as: signer)
        guard !response.isSuccess, Self.expiryCodes.contains(response.code),
            let renewed = try credentials.replacement(for: signer)
        else { return response }
        return try send(as: renewed)
    }

    /// - Throws: unless the response is a success.
    @discardableResult
    func call(_ method: String, _ name: String?, _ query: [String: String] = [:], body: [UInt8] = []) throws
        -> AWSClient.Response
    {
        let response = try send(request(method, name, query, body: body))
        guard response.isSuccess else { throw failure(method, name, response) }
        return response
    }

    /// For a request that has gone to the wrong place; otherwise empty.
    fileprivate func advice(after response: AWSClient.Response) -> String {
        guard (300...400).contains(response.status) else { return "" }
        if let right = response.region, right != region {
            return ". The bucket is in the region \(right), so set backup.s3-region or AWS_REGION to that"
        }
        let target = response.elements["Endpoint"]?.first ?? URLParts(response.location).authority?.host
        return target.map { ". The server redirects to \($0.prefix(300)), so check the region and the endpoint" } ?? ""
    }

    private func failure(_ method: String, _ name: String?, _ response: AWSClient.Response) -> ArchiveError {
        var error = response.error("\(method) of \(location)/\(name ?? "")", advice: advice(after: response))
        if method == "DELETE", response.isLocked { error.kind = .locked }
        guard let name, response.status == 404 else { return error }
        if response.code == "NoSuchKey" || response.body.isEmpty { return ArchiveError(missing: "\(location)/\(name)") }
        // This is the page of a proxy that has lost its route to the server. It says nothing about the object.
        if response.code == nil { error.kind = .unavailable }
        return error
    }
}

/// One request for a small object, and a multipart upload for a large one. All parts but the last have the same length, as
/// Cloudflare R2 requires.
struct S3Upload: Upload {
    /// S3 allows 10,000. The rest is for an object that is larger than expected.
    private static let maxExpectedParts: UInt64 = 8_000
    /// A server can take minutes to join the parts.
    private static let completionSeconds = 600

    private let store: S3Store
    private let name: String
    private(set) var partBytes: Int
    private var size = 0
    private var pending: [UInt8] = []
    private var id: String?
    private var etags: [String] = []

    init(store: S3Store, name: String) {
        self.store = store
        self.name = name
        partBytes = store.partBytes
    }

    mutating func expect(bytes: UInt64) { partBytes = max(partBytes, Int(bytes / Self.maxExpectedParts)) }

    mutating func append(_ bytes: [UInt8]) throws {
        size += bytes.count
        var rest = bytes[...]
        while !rest.isEmpty {
            if pending.count == partBytes { try sendPart() }
            let room = partBytes - pending.count
            pending += rest.prefix(room)
            rest = rest.dropFirst(room)
        }
    }

    mutating func finish(check: (String) throws -> Void) throws {
        guard let id else {
            return try commit(store.request("PUT", name, body: pending)) { $0.isSuccess }
        }
        try sendPart()
        let parts = etags.enumerated().map { "<Part><PartNumber>\($0 + 1)</PartNumber><ETag>\($1)</ETag></Part>" }
        let list = "<CompleteMultipartUpload>\(parts.joined())</CompleteMultipartUpload>"
        var request = store.request("POST", name, ["uploadId": id], body: Array(list.utf8))
        request.responseSeconds = Self.completionSeconds
        // S3 sends the status before it knows the result.
        try commit(request) { $0.elements["CompleteMultipartUploadResult"] != nil }
    }

    func abandon() {
        if let id { _ = try? store.call("DELETE", name, ["uploadId": id]) }
    }

    private mutating func sendPart() throws {
        if id == nil { id = try store.call("POST", name, ["uploads": ""]).elements["UploadId"]?.first }
        guard let id else { throw ArchiveError("\(store.location) has not begun the upload of \(name)") }
        let part = ["partNumber": "\(etags.count + 1)", "uploadId": id]
        etags.append(try store.call("PUT", name, part, body: pending).etag)
        pending.removeAll(keepingCapacity: true)
    }

    /// Sends the request that makes the object appear.
    private func commit(_ request: AWSClient.Request, hasSucceeded: (AWSClient.Response) -> Bool) throws {
        let response = try store.send(request)
        if hasSucceeded(response) { return }
        // If only the response to an earlier attempt was lost, the upload has ended and a lock may protect its object.
        if response.code == "NoSuchUpload" || response.isLocked, (try? store.reportedSize(of: name)) == size { return }
        throw response.error("\(request.method) of \(store.location)/\(name)", advice: store.advice(after: response))
    }
}

/// The header `Content-Range`: which bytes of an object a response holds.
struct ContentRange: Equatable {
    let bytes: Range<Int>
    /// Nil if the server does not say.
    let objectSize: Int?

    /// Reads `bytes FIRST-LAST/SIZE`.
    init?(_ text: String) {
        let fields = text.split { $0.isWhitespace || $0 == "-" || $0 == "/" }
        guard fields.count == 4, fields[0] == "bytes", let first = Int(fields[1]), let last = Int(fields[2]) else {
            return nil
        }
        objectSize = Int(fields[3])
        guard first <= last, last < objectSize ?? .max else { return nil }
        bytes = first..<last + 1
    }
}
