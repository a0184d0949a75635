/// Somebody who has permissions: a user of the cluster, or an external user, of whom the cluster has no record.
package struct Principal: Hashable, Sendable, ExpressibleByStringLiteral {
    package let name: AuthName
    /// Nil for a user of the cluster.
    package let externalRoles: ExternalRoles?

    package init(name: AuthName, externalRoles: ExternalRoles? = nil) {
        self.name = name
        self.externalRoles = externalRoles
    }

    package init(stringLiteral name: String) { self.init(name: AuthName(name)) }

    /// Nil for an external user. The cluster does not learn when it loses a role, so could not take its leases away.
    var leaseOwner: AuthName? { externalRoles == nil ? name : nil }
}

/// The roles of the cluster that a plugin has given to an external user. They stay encoded, because apply seldom needs them.
package struct ExternalRoles: Hashable, Sendable {
    /// No UTF-8 text has this byte.
    static let separator: UInt8 = 0xFF

    /// A separator, and then each name with a separator after it.
    let encoded: [UInt8]

    package init(_ names: [String]) { encoded = [Self.separator] + names.flatMap { Array($0.utf8) + [Self.separator] } }
    init(encoded: UnsafeRawBufferPointer) { self.encoded = Array(encoded) }

    package var names: [AuthName] {
        encoded.split(separator: Self.separator).map { AuthName(String(decoding: $0, as: UTF8.self)) }
    }
}
