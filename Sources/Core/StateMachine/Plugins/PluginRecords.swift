// What the cluster stores about its plugins, and the encodings in the backend and in commands. The messages are those of
// proto/plugins.proto.

import MoonraftKVCodec

/// A package that a set of plugins uses: moonraftpb.PluginPackage {1 name, 2 version, 3 digest, 4 shadow}.
package struct PluginPackageRecord: Hashable, Sendable {
    package var name: String
    package var version: String
    package var digest: String
    /// The id of the shadow that runs this version; empty for the version that all other bindings of the name run.
    package var shadow: String

    package init(name: String, version: String, digest: String, shadow: String = "") {
        self.name = name
        self.version = version
        self.digest = digest
        self.shadow = shadow
    }

    /// - Throws: `malformed`.
    init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        self.init(name: "", version: "", digest: "")
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            switch tag.field {
            case 1: name = try reader.text(tag)
            case 2: version = try reader.text(tag)
            case 3: digest = try reader.text(tag)
            case 4: shadow = try reader.text(tag)
            default: try reader.skip(tag)
            }
        }
    }

    func encode(into writer: inout ByteWriter) {
        writer.string(1, name)
        writer.string(2, version)
        writer.string(3, digest)
        writer.string(4, shadow)
    }
}

/// Bindings with their packages: moonraftpb.PluginSet {1 number, 2 bindings, 3 packages*, 4 created, 5 author, 6 message}.
package struct PluginSetRecord: Hashable, Sendable {
    /// Numbers ascend from 1. 0 stands for the set without plugins.
    package internal(set) var number: UInt64 = 0
    /// `[[plugin]]` tables as in a configuration file.
    package var bindings: String
    package var packages: [PluginPackageRecord]
    /// Seconds since 1970, by the clock of the member that took the request.
    package var created: Int64
    /// The user who pushed the set, as the member that took the request identified it; empty for none.
    package var author: String
    /// Why the set was pushed.
    package var message: String

    /// Whether the set has fields that a member drops unless it knows `Command.Kind.pluginSetDetails`.
    package var hasDetails: Bool { !author.isEmpty || !message.isEmpty || packages.contains { !$0.shadow.isEmpty } }

    package init(
        bindings: String = "", packages: [PluginPackageRecord] = [], created: Int64 = 0, author: String = "",
        message: String = ""
    ) {
        self.bindings = bindings
        self.packages = packages
        self.created = created
        self.author = author
        self.message = message
    }

    /// - Throws: `malformed`.
    init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        self.init()
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            switch tag.field {
            case 1: number = try reader.uint64(tag)
            case 2: bindings = try reader.text(tag)
            case 3:
                guard let package = try? PluginPackageRecord(try reader.slice(tag)) else { throw .truncated }
                packages.append(package)
            case 4: created = try reader.int64(tag)
            case 5: author = try reader.text(tag)
            case 6: message = try reader.text(tag)
            default: try reader.skip(tag)
            }
        }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.uint64(1, number)
        writer.string(2, bindings)
        for package in packages { writer.nested(3) { package.encode(into: &$0) } }
        writer.int64(4, created)
        writer.string(5, author)
        writer.string(6, message)
    }
}

/// The files of a package. They arrive in chunks, because a package can be larger than a request.
package struct StoredPackage: Sendable {
    /// Nil where a chunk has not arrived yet.
    package internal(set) var chunks: [[UInt8]?]
    /// Grows with every new package, to find the oldest.
    var order: UInt64

    package var isComplete: Bool { chunks.allSatisfy { $0 != nil } }
    var size: Int { chunks.reduce(0) { $0 + ($1?.count ?? 0) } }

    /// All chunks joined; nil while some are missing.
    package var bytes: [UInt8]? { isComplete ? chunks.flatMap { $0 ?? [] } : nil }
}

/// An attempt to activate a set: moonraftpb.PluginActivation {1 id, 2 set, 3 rollback, 4 agreed*, 5 member, 6 reason, 7
/// revision}.
package struct PluginActivation: Hashable, Sendable {
    /// Ids ascend from 1.
    package internal(set) var id: UInt64
    package internal(set) var set: UInt64
    /// Whether it returns to the set before the present one.
    package internal(set) var isRollback = false
    /// The members that have checked and loaded the set, sorted.
    package internal(set) var agreed: [UInt64] = []
    /// The member that rejected, and why. The reason is empty unless the activation has failed.
    package internal(set) var member: UInt64 = 0
    package internal(set) var reason = ""
    /// The store's revision when the set took effect; 0 before.
    package internal(set) var revision: Int64 = 0

    init(id: UInt64, set: UInt64, isRollback: Bool = false) {
        self.id = id
        self.set = set
        self.isRollback = isRollback
    }

    /// - Throws: `malformed`.
    init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        self.init(id: 0, set: 0)
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            switch tag.field {
            case 1: id = try reader.uint64(tag)
            case 2: set = try reader.uint64(tag)
            case 3: isRollback = try reader.bool(tag)
            // One number for each field, never packed.
            case 4: agreed.append(try reader.uint64(tag))
            case 5: member = try reader.uint64(tag)
            case 6: reason = try reader.text(tag)
            case 7: revision = try reader.int64(tag)
            default: try reader.skip(tag)
            }
        }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.uint64(1, id)
        writer.uint64(2, set)
        writer.bool(3, isRollback)
        for id in agreed { writer.uint64(4, id) }
        writer.uint64(5, member)
        writer.string(6, reason)
        writer.int64(7, revision)
    }
}
