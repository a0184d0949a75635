import MoonraftText

/// An archive in a bucket of Amazon S3 or of a compatible server. It uses only calls that all of them have, and none of the newer
/// checksums.
struct S3Store: ObjectStore {
    static let scheme = "s3://"
    /// An object is read and written in parts of this size, so a failure repeats only one.
    fileprivate static let partBytes = 8 << 20
    /// Of 1,000 names each.
    private static let maxPages = 10_000

    let location: String
    private let bucketURL: String
    /// Empty, or ends with a slash.
    private let prefix: String
    private let scope: String
    private let client: AWSClient
    private let credentials: AWSCredentialSource

    init(_ place: ArchiveLocation, environment: [String: String]) throws(ArchiveError) {
        let environment = environment.filter { !$0.value.isEmpty }
        let path = place.text.dropFirst(Self.scheme.count).split(separator: "/").map(String.init)
        guard let bucket = path.first, Percent.encodeComponent(bucket) == bucket else {
            throw ArchiveError("\"\(place.text)\" does not begin with the name of a bucket")
        }
        func setting(_ value: String, or variables: String...) -> String? {
            value.isEmpty ? variables.compactMap { environment[$0] }.first : value
        }
        let region = setting(place.s3Region, or: "AWS_REGION", "AWS_DEFAULT_REGION") ?? "us-east-1"
        if let endpoint = setting(place.s3Endpoint, or: "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL") {
            let url = URLParts(endpoint)
            guard ["http", "https"].contains(url.scheme), url.authority?.hasUser == false else {
                throw ArchiveError("the endpoint of S3 must be http://HOST[:PORT] or https://HOST[:PORT]")
            }
            bucketURL = "\(endpoint)\(endpoint.hasSuffix("/") ? "" : "/")\(bucket)"
        } else if bucket.contains(".") {
            // Amazon's certificates do not cover such a name as a host.
            bucketURL = "https://s3.\(region).amazonaws.com/\(bucket)"
        } else {
            bucketURL = "https://\(bucket).s3.\(region).amazonaws.com"
        }
        location = Self.scheme + path.joined(separator: "/")
        prefix = path.dropFirst().map { $0 + "/" }.joined()
        scope = "aws:amz:\(region):s3"
        client = AWSClient(environment: environment)
        credentials = AWSCredentialSource(environment: environment, region: region, client: client)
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
                throw ArchiveError("\(bucketURL) has sent no list of objects")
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

    func read(_ name: String, _ consume: ([UInt8]) throws -> Void) throws {
        var offset = 0
        while true {
            let range = "Range: bytes=\(offset)-\(offset + Self.partBytes - 1)"
            let response = try call("GET", name, headers: [range], allowing: [404, 416])
            if response.status == 404 { throw ArchiveError(missing: "\(location)/\(name)") }
            // The last part has ended exactly with the object.
            if response.status == 416 { return }
            try consume(response.body)
            if response.status != 206 || response.body.count < Self.partBytes { return }
            offset += response.body.count
        }
    }

    func beginUpload(_ name: String) -> any Upload { S3Upload(store: self, name: name) }

    func remove(_ name: String) throws { try call("DELETE", name, allowing: [404]) }

    /// - Parameter name: nil for the bucket itself.
    @discardableResult
    fileprivate func call(
        _ method: String, _ name: String?, _ query: [String: String] = [:], headers: [String] = [], body: [UInt8] = [],
        allowing statuses: [Int] = [], silenceSeconds: Int = AWSClient.usualSilenceSeconds
    ) throws -> AWSClient.Response {
        let path = name.map { (prefix + $0).split(separator: "/").map { Percent.encodeComponent(String($0)) } } ?? []
        // Otherwise libcurl would call the body a form.
        let type = method == "PUT" || method == "POST" ? ["Content-Type: application/octet-stream"] : []
        let response = try client.send(
            .init(
                method: method, url: "\(bucketURL)/\(path.joined(separator: "/"))", query: query,
                headers: headers + type,
                body: body, silenceSeconds: silenceSeconds, signature: (scope, try credentials.current())))
        guard (200..<300).contains(response.status) || statuses.contains(response.status) else {
            throw ArchiveError("\(method) of \(location)/\(name ?? ""): \(response.problem)")
        }
        return response
    }
}

/// One request for a small object, and a multipart upload for a large one.
private struct S3Upload: Upload {
    /// A server can take minutes to join the parts.
    private static let completionSeconds = 600

    let store: S3Store
    let name: String
    private var pending: [UInt8] = []
    private var id: String?
    private var etags: [String] = []

    init(store: S3Store, name: String) {
        self.store = store
        self.name = name
    }

    mutating func append(_ bytes: [UInt8]) throws {
        pending += bytes
        // An object may have 10,000 parts, so later ones are larger.
        if pending.count >= S3Store.partBytes * (1 + etags.count / 2_000) { try sendPart() }
    }

    private mutating func sendPart() throws {
        if id == nil { id = try store.call("POST", name, ["uploads": ""]).elements["UploadId"]?.first }
        guard let id else { throw ArchiveError("\(store.location) has not begun the upload of \(name)") }
        let part = ["partNumber": "\(etags.count + 1)", "uploadId": id]
        etags.append(try store.call("PUT", name, part, body: pending).etag)
        pending.removeAll(keepingCapacity: true)
    }

    mutating func finish(check: (String) throws -> Void) throws {
        guard let id else {
            try store.call("PUT", name, body: pending)
            return
        }
        if !pending.isEmpty { try sendPart() }
        let parts = etags.enumerated().map { "<Part><PartNumber>\($0 + 1)</PartNumber><ETag>\($1)</ETag></Part>" }
        let list = "<CompleteMultipartUpload>\(parts.joined())</CompleteMultipartUpload>"
        let response = try store.call(
            "POST", name, ["uploadId": id], body: Array(list.utf8), silenceSeconds: Self.completionSeconds)
        // S3 sends the status before it knows the result.
        guard response.elements["CompleteMultipartUploadResult"] != nil else {
            throw ArchiveError("the upload of \(store.location)/\(name) has failed: \(response.problem)")
        }
    }

    func abandon() {
        if let id { _ = try? store.call("DELETE", name, ["uploadId": id]) }
    }
}
