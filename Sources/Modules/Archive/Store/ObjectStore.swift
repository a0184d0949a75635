import MoonraftCryptography

/// Why an archive cannot be read or written: one line for an operator.
struct ArchiveError: Error, Equatable, Sendable, CustomStringConvertible {
    /// What a caller can do about the error.
    enum Kind: Sendable {
        /// The object does not exist. A member may have merged it into another one, or it may have expired.
        case missing
        /// The store cannot be reached or read now. The same call may succeed later.
        case unavailable
        /// Object Lock forbids the delete.
        case locked
        /// The object was read, and its content is wrong.
        case damaged
        case other
    }

    let description: String
    var kind: Kind

    init(_ description: String, kind: Kind = .other) {
        self.description = description
        self.kind = kind
    }

    init(missing object: String) { self.init("\(object) does not exist", kind: .missing) }

    var isMissingObject: Bool { kind == .missing }
}

/// A directory or a bucket. Its objects never change. All calls block, and any thread may make them.
protocol ObjectStore: Sendable {
    /// For messages.
    var location: String { get }
    /// Whether requests may cost money.
    var isMetered: Bool { get }
    /// Whether a call can block for good.
    var canHang: Bool { get }

    /// Prepares the store for writing.
    func create() throws
    /// The names that begin with a prefix.
    func list(_ prefix: String) throws -> [String]
    /// Passes an object on in pieces.
    func read(_ name: String, _ consume: ([UInt8]) throws -> Void) throws
    /// The same without its first bytes.
    func read(_ name: String, from offset: Int, _ consume: ([UInt8]) throws -> Void) throws
    /// The room that deleting an object would free. It matters only in a store that can lack room.
    func size(of name: String) throws -> UInt64
    func beginUpload(_ name: String) throws -> any Upload
    /// Succeeds also if the object does not exist.
    func remove(_ name: String) throws
    /// - Throws: `DiskSpace.Missing` if the store has no room for so many bytes.
    func checkSpace(for bytes: UInt64) throws
}

/// An object on its way. It appears under its name only when it is complete and durable.
protocol Upload {
    /// Announces about how large the object will be, before its first bytes.
    mutating func expect(bytes: UInt64)
    mutating func append(_ bytes: [UInt8]) throws
    /// - Parameter check: gets the path of the complete object if that is a file, before the object appears.
    mutating func finish(check: (_ path: String) throws -> Void) throws
    mutating func abandon()
}

extension Upload {
    func expect(bytes: UInt64) {}
}

extension ObjectStore {
    var isMetered: Bool { true }

    func size(of name: String) throws -> UInt64 {
        var size: UInt64 = 0
        try read(name) { size += UInt64($0.count) }
        return size
    }

    /// For stores in which it is cheap to read the first bytes again.
    func read(_ name: String, from offset: Int, _ consume: ([UInt8]) throws -> Void) throws {
        var skipped = 0
        try read(name) { bytes in
            let count = min(offset - skipped, bytes.count)
            skipped += count
            if count < bytes.count { try consume(Array(bytes.dropFirst(count))) }
        }
    }

    /// Writes an object, encrypted if there are recipients.
    ///
    /// - Parameters:
    ///   - name: evaluated at the first bytes, so `produce` can still decide it.
    ///   - expectedBytes: as in ``Upload/expect(bytes:)``. It matters only for an object of many GiB.
    ///   - produce: passes the content to its argument.
    ///   - check: as in ``Upload/finish(check:)``.
    /// - Returns: the SHA-256 of the stored bytes.
    @discardableResult
    func write(
        _ name: @autoclosure @escaping () -> String, for recipients: [AgeRecipient], expectedBytes: UInt64 = 0,
        _ produce: (@escaping ([UInt8]) throws -> Void) throws -> Void,
        check: (_ path: String) throws -> Void = { _ in }
    ) throws -> [UInt8] {
        var upload: (any Upload)?
        var encryptor = AgeEncryptor(for: recipients)
        let hash = RunningHash(.sha256)
        func send(_ bytes: [UInt8]) throws {
            if upload == nil {
                upload = try beginUpload(name())
                upload?.expect(bytes: expectedBytes)
            }
            hash.update(bytes)
            try upload?.append(bytes)
        }
        do {
            try produce { try send(encryptor?.update($0) ?? $0) }
            try send(encryptor.take()?.finish() ?? [])
            try upload?.finish(check: check)
            return hash.digest.bytes
        } catch {
            upload?.abandon()
            throw error
        }
    }

    /// Reads an object, and decrypts it if it is encrypted. The pieces are complete only if this returns.
    func read(_ name: String, with identities: [AgeIdentity], _ consume: ([UInt8]) throws -> Void) throws {
        var decryptor: AgeDecryptor?
        var isFirst = true
        do {
            try read(name) { bytes in
                if exchange(&isFirst, with: false), bytes.starts(with: AgeHeader.intro) {
                    if identities.isEmpty {
                        throw ArchiveError("\(location)/\(name) is encrypted; name a secret key with --identity")
                    }
                    decryptor = AgeDecryptor(with: identities)
                }
                try consume(try decryptor?.update(bytes) ?? bytes)
            }
            if let last = try decryptor.take()?.finish() { try consume(last) }
        } catch let error as AgeError {
            throw ArchiveError("\(location)/\(name): \(error)", kind: error == .noIdentityFits ? .other : .damaged)
        }
    }
}

/// Where an archive is, and how to reach it.
struct ArchiveLocation: Equatable, Sendable {
    /// A path, or `s3://BUCKET/PREFIX`.
    var text = ""
    var s3Endpoint = ""
    var s3Region = ""
    var s3VirtualHost = false

    init() {}

    /// Checks the settings, and does not use the store yet.
    func open(environment: [String: String]) throws(ArchiveError) -> any ObjectStore {
        if text.hasPrefix(S3Store.scheme) { return try S3Store(self, environment: environment) }
        guard text.firstRange(of: "://") == nil else {
            throw ArchiveError("\"\(text)\" is neither a directory nor s3://BUCKET/PREFIX")
        }
        return DirectoryStore(location: text)
    }
}
