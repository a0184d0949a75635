// What the cluster stores about its plugins, and the encodings in the backend and in commands. The messages are those of
// proto/plugins.proto.

import MoonraftBase
import MoonraftWire

/// A package that a set of plugins uses.
package struct PluginPackageRecord: Hashable, Sendable, ProtobufRepresentable {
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

    package init(proto: Moonraftpb_PluginPackage) {
        self.init(name: proto.name, version: proto.version, digest: proto.digest, shadow: proto.shadow)
    }

    package var proto: Moonraftpb_PluginPackage {
        .with {
            $0.name = name
            $0.version = version
            $0.digest = digest
            $0.shadow = shadow
        }
    }
}

/// Bindings with their packages.
package struct PluginSetRecord: Hashable, Sendable, ProtobufRepresentable {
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

    package init(proto: Moonraftpb_PluginSet) {
        self.init(
            bindings: proto.bindings, packages: proto.packages.map(PluginPackageRecord.init(proto:)),
            created: proto.created, author: proto.author, message: proto.message)
        number = proto.number
    }

    package var proto: Moonraftpb_PluginSet {
        .with {
            $0.number = number
            $0.bindings = bindings
            $0.packages = packages.map(\.proto)
            $0.created = created
            $0.author = author
            $0.message = message
        }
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

/// An attempt to activate a set.
package struct PluginActivation: Hashable, Sendable, ProtobufRepresentable {
    /// Ids ascend from 1.
    package internal(set) var id: UInt64
    package internal(set) var set: UInt64
    /// Whether it returns to the set before the present one.
    package internal(set) var isRollback = false
    /// The members that have checked and loaded the set, sorted.
    package internal(set) var agreed: [MemberID] = []
    /// The member that rejected, and why. The reason is empty unless the activation has failed.
    package internal(set) var member: MemberID = 0
    package internal(set) var reason = ""
    /// The store's revision when the set took effect; 0 before.
    package internal(set) var revision: Int64 = 0

    init(id: UInt64, set: UInt64, isRollback: Bool = false) {
        self.id = id
        self.set = set
        self.isRollback = isRollback
    }

    package init(proto: Moonraftpb_PluginActivation) {
        self.init(id: proto.id, set: proto.set, isRollback: proto.rollback)
        agreed = proto.agreed.map { MemberID($0) }
        member = MemberID(proto.member)
        reason = proto.reason
        revision = proto.revision
    }

    package var proto: Moonraftpb_PluginActivation {
        .with {
            $0.id = id
            $0.set = set
            $0.rollback = isRollback
            $0.agreed = agreed.map(\.rawValue)
            $0.member = member.rawValue
            $0.reason = reason
            $0.revision = revision
        }
    }
}
