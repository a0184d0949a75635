import Synchronization

@testable import MoonraftArchive

/// Serves the requests of an `S3Store` from another store.
final class SimulatedBucket: AWSTransport {
    private static let namesPerPage = 16

    private let objects: any ObjectStore
    /// The parts of the unfinished upload of each object.
    private let uploads = Mutex<[String: [Int: [UInt8]]]>([:])

    private init(_ objects: any ObjectStore) { self.objects = objects }

    /// Its parts are so small that each base backup has several.
    static func store(for objects: any ObjectStore) throws -> S3Store {
        var location = ArchiveLocation()
        location.text = "s3://bucket"
        var store = try S3Store(
            location, environment: ["AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"],
            client: AWSClient(transport: SimulatedBucket(objects), firstPause: .zero))
        store.partBytes = 16 << 10
        return store
    }

    func send(_ request: AWSClient.Request) -> AWSClient.Response {
        do {
            return try respond(to: request)
        } catch {
            return switch (error as? ArchiveError)?.kind {
            case .missing: .failure(404, "NoSuchKey")
            case .unavailable: .failure(503, "SlowDown")
            case .locked: .failure(409, "ObjectLocked")
            default: .failure(403, "QuotaExceeded")
            }
        }
    }

    private func respond(to request: AWSClient.Request) throws -> AWSClient.Response {
        if let prefix = request.query["prefix"] {
            return try page(of: prefix, after: request.query["continuation-token"])
        }
        let name = String(request.url.split(separator: "/").last ?? "")
        let isMultipart = request.query["uploadId"] != nil
        switch (request.method, isMultipart) {
        case ("GET", _): return try range(of: name, request)
        case ("PUT", false): try objects.write(name, for: [], { try $0(request.body) })
        case ("DELETE", false): try objects.remove(name)
        case ("POST", false):
            uploads.withLock { $0[name] = [:] }
            return .text("<UploadId>1</UploadId>")
        case ("PUT", true):
            let number = request.query["partNumber"].flatMap { Int($0) } ?? 0
            uploads.withLock { $0[name]?[number] = request.body }
        case ("POST", true):
            let parts = uploads.withLock { $0[name] ?? [:] }.sorted { $0.key < $1.key }
            try objects.write(name, for: [], { try $0(parts.flatMap(\.value)) })
            return .text("<CompleteMultipartUploadResult/>")
        default: uploads.withLock { $0[name] = nil }
        }
        return .text()
    }

    private func page(of prefix: String, after token: String?) throws -> AWSClient.Response {
        let rest = try objects.list(prefix).filter { $0 > token ?? "" }
        let names = rest.prefix(Self.namesPerPage)
        return .text(
            """
            <ListBucketResult><IsTruncated>\(rest.count > names.count)</IsTruncated>\
            <NextContinuationToken>\(names.last ?? "")</NextContinuationToken>\
            \(names.map { "<Key>\($0)</Key>" }.joined())</ListBucketResult>
            """)
    }

    private func range(of name: String, _ request: AWSClient.Request) throws -> AWSClient.Response {
        var content: [UInt8] = []
        try objects.read(name) { content += $0 }
        let header = request.headers.first { $0.hasPrefix("Range:") } ?? ""
        let bounds = header.split { !$0.isNumber }.compactMap { Int($0) }
        let (first, last) = (bounds[0], min(bounds[1], content.count - 1))
        if first > last { return .text(status: 416) }
        var response = AWSClient.Response.text(status: 206, range: "\(first)-\(last)/\(content.count)")
        response.body = Array(content[first...last])
        return response
    }
}
