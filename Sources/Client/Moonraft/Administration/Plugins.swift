import MoonraftWire
import SwiftProtobuf

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// The files of one version of a plugin.
public struct PluginPackage: Sendable {
    package let archive: PluginArchive

    /// Reads the output of `moonraft plugin pack DIRECTORY`, which has checked the plugin and run its tests.
    public init(archive: Data) throws { self.archive = try JSONDecoder().decode(PluginArchive.self, from: archive) }

    package init(_ archive: PluginArchive) { self.archive = archive }

    /// The name in the manifest.
    public var name: String { archive.name }
    /// The version in the manifest.
    public var version: String { archive.version }
    /// `sha256:` and the digest of all files.
    public var digest: String { archive.digest }
    /// The contents of the files, by their paths.
    public var files: [String: Data] { Dictionary(archive.files.map { ($0.path, $0.data) }) { $1 } }
}

/// Plugins with their bindings, which all members activate together.
public struct PluginSet: Sendable, Hashable {
    /// The version of a plugin that a set uses.
    public struct Entry: Sendable, Hashable {
        /// The name in the manifest.
        public let name: String
        /// The version in the manifest.
        public let version: String
        /// `sha256:` and the digest of all files.
        public let digest: String
    }

    /// Numbers ascend from 1.
    public let number: UInt64
    /// `[[plugin]]` tables, as in a configuration file.
    public let bindings: String
    /// The plugins that the bindings name.
    public let packages: [Entry]
    /// When the set was pushed.
    public let created: Date
    /// Empty if the member did not authenticate the client.
    public let author: String
    /// Why it was pushed.
    public let message: String
    /// Whether the members run it now.
    public let isActive: Bool
}

extension MoonraftClient {
    /// Calls a procedure that a plugin exports. Its writes are atomic, and are applied at most once.
    ///
    /// - Parameters:
    ///   - name: `PLUGIN/PROCEDURE`, where PLUGIN is the id of a binding.
    ///   - arguments: encoded as JSON.
    /// - Returns: the result, which is JSON.
    /// - Throws: ``PolicyRejection`` if the procedure or a policy rejects the call, `unsupported` on etcd.
    @discardableResult
    public func callProcedure(_ name: String, arguments: some Encodable = [String: String]()) async throws -> Value {
        let text = try Value.json(arguments).description
        let response: Moonraftpb_CallResponse = try await call(
            .call,
            Moonraftpb_CallRequest.with {
                $0.name = name
                $0.arguments = text
            })
        return Value(response.result)
    }

    /// The plugins that all members share. etcd responds to these calls with `unsupported`.
    public var plugins: Plugins { Plugins(client: self) }

    /// The calls of Moonraft's plugin service.
    public struct Plugins: Sendable {
        /// Chunks stay well below the smallest limit on requests that is in use.
        private static let chunkBytes = 512 << 10

        let client: MoonraftClient

        /// The sets that the client's member knows, oldest first.
        public func sets() async throws -> [PluginSet] {
            let state = try await list()
            return state.sets.map { set in
                PluginSet(
                    number: set.number, bindings: set.bindings,
                    packages: set.packages.map { .init(name: $0.name, version: $0.version, digest: $0.digest) },
                    created: Date(timeIntervalSince1970: Double(set.created)), author: set.author, message: set.message,
                    isActive: set.number == state.active)
            }
        }

        /// Stores a new set with exactly these plugins, and returns its number. It has no effect before it is activated.
        ///
        /// - Parameter bindings: `[[plugin]]` tables; nil for one without options for each package.
        public func push(_ packages: [PluginPackage], bindings: String? = nil, message: String = "") async throws
            -> UInt64
        {
            let stored = try await list().packages
            for package in packages where !stored.contains(package.digest) {
                for request in try Self.pieces(of: package.archive) {
                    try await client.perform(.pluginPutPiece, request)
                }
            }
            let request = Moonraftpb_PluginPutSetRequest.with {
                $0.anyBase = true
                $0.set.message = message
                $0.set.bindings =
                    bindings ?? packages.map { "[[plugin]]\nname = \"\($0.name)\"\n" }.joined(separator: "\n")
                $0.set.packages = packages.map { package in
                    .with {
                        $0.name = package.name
                        $0.version = package.version
                        $0.digest = package.digest
                    }
                }
            }
            let response: Moonraftpb_PluginPutSetResponse = try await client.call(.pluginPutSet, request)
            return response.number
        }

        /// Reads a package from the cluster.
        public func download(_ entry: PluginSet.Entry) async throws -> PluginPackage {
            let files = try await Self.files(of: entry.digest) { try await client.call(.pluginGetPiece, $0) }
            return PluginPackage(
                PluginArchive(name: entry.name, version: entry.version, digest: entry.digest, files: files))
        }

        /// Activates a set on all members, and waits until they have agreed.
        ///
        /// - Returns: the revision after which the set evaluates all changes.
        /// - Throws: `rejected` if a member cannot load the set; `outcomeUnknown` after the timeout.
        @discardableResult
        public func activate(_ set: UInt64, timeout: Duration = .seconds(90)) async throws -> Revision {
            try await activate(.with { $0.set = set }, timeout)
        }

        /// Returns to the set that was active before the current one, as ``activate(_:timeout:)`` does.
        @discardableResult
        public func rollBack(timeout: Duration = .seconds(90)) async throws -> Revision {
            try await activate(.with { $0.target = .previous }, timeout)
        }

        /// Leaves only the plugins in the members' own files, as ``activate(_:timeout:)`` does.
        @discardableResult
        public func deactivate(timeout: Duration = .seconds(90)) async throws -> Revision {
            try await activate(.with { $0.target = .none }, timeout)
        }

        /// The plugins that one member runs, as the JSON text of its page `/plugins`.
        public func status(of endpoint: Endpoint) async throws -> Value { try await text(.pluginStatus, endpoint) }

        /// Makes one member load the plugins of its own file again. Returns the JSON text of `POST /plugins/reload`.
        public func reload(_ endpoint: Endpoint) async throws -> Value { try await text(.pluginReload, endpoint) }

        private func text(_ method: Method, _ endpoint: Endpoint) async throws -> Value {
            let response: Google_Protobuf_StringValue = try await client.member(at: endpoint).call(
                method, Google_Protobuf_Empty())
            return Value(response.value)
        }

        private func list() async throws -> Moonraftpb_PluginListResponse {
            try await client.call(.pluginList, Moonraftpb_PluginListRequest())
        }

        private func activate(_ request: Moonraftpb_PluginActivateRequest, _ timeout: Duration) async throws -> Revision
        {
            let deadline = timeout.fromNow
            let response: Moonraftpb_PluginActivateResponse = try await client.call(.pluginActivate, request)
            var activation = response.activation
            // Each call leaves an audit record.
            var backoff = JitteredBackoff(first: .milliseconds(50), max: .seconds(2))
            while activation.revision == 0, activation.reason.isEmpty {
                guard .now < deadline else { throw MoonraftError(.outcomeUnknown, "the members have not agreed yet") }
                try await backoff.sleep()
                do {
                    activation = try await list().ended.last { $0.id == activation.id } ?? activation
                } catch let error as MoonraftError {
                    if error.isTransient { continue }
                    throw MoonraftError(
                        .outcomeUnknown, "the activation has begun, but its end cannot be read: \(error)")
                }
            }
            if activation.reason.isEmpty { return Revision(activation.revision) }
            throw MoonraftError(
                .rejected, "member \(MemberID(rawValue: activation.member)) rejects the set: \(activation.reason)")
        }

        // MARK: Pieces

        /// The requests that store a package.
        package static func pieces(of archive: PluginArchive) throws -> [Moonraftpb_PluginPutPieceRequest] {
            var chunks = [Moonraftpb_PluginFiles()]
            var size = 0
            for file in archive.files {
                if size > 0, size + file.data.count > chunkBytes {
                    chunks.append(Moonraftpb_PluginFiles())
                    size = 0
                }
                chunks[chunks.count - 1].files.append(
                    .with {
                        $0.path = file.path
                        $0.data = file.data
                    })
                size += file.data.count
            }
            return try chunks.enumerated().map { index, chunk in
                try .with {
                    $0.digest = archive.digest
                    $0.index = UInt32(index)
                    $0.count = UInt32(chunks.count)
                    $0.data = Data(try chunk.serializedBytes() as [UInt8])
                }
            }
        }

        /// Reads the files of a package with `get`.
        package static func files(
            of digest: String, get: (Moonraftpb_PluginGetPieceRequest) async throws -> Moonraftpb_PluginGetPieceResponse
        ) async throws -> [PluginArchive.File] {
            var files: [PluginArchive.File] = []
            var request = Moonraftpb_PluginGetPieceRequest.with { $0.digest = digest }
            var count = UInt32(1)
            while request.index < count {
                let piece = try await get(request)
                request.index = request.index + 1
                count = piece.count
                files += try Moonraftpb_PluginFiles(serializedBytes: [UInt8](piece.data)).files.map {
                    .init(path: $0.path, data: $0.data)
                }
            }
            return files
        }
    }
}
