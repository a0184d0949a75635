import MoonraftFormats

/// A password that a plugin has accepted. Every member learns it from the log, and keeps it in memory only.
package struct PluginLogin: Equatable, Sendable, ProtobufRepresentable {
    package var token: String
    /// The id of the binding.
    package var plugin: String
    /// A digest of the binding's files and configuration.
    package var fingerprint: String
    package var user: String
    package var roles: [String]
    /// Seconds since 1970; nil if only disuse ends it.
    package var expires: Double?
    /// What the plugin needs to check the login again. If it is empty, the login ends when the fingerprint changes.
    package var session: [UInt8]

    package init(
        token: String, plugin: String, fingerprint: String, user: String, roles: [String], expires: Double?,
        session: [UInt8]
    ) {
        self.token = token
        self.plugin = plugin
        self.fingerprint = fingerprint
        self.user = user
        self.roles = roles
        self.expires = expires
        self.session = session
    }

    package init(proto: Format_PluginLogin) throws(ApplyError) {
        if proto.token.isEmpty || proto.user.isEmpty { throw .malformed }
        self.init(
            token: proto.token, plugin: proto.plugin, fingerprint: proto.fingerprint, user: proto.user,
            roles: proto.roles,
            expires: proto.hasExpires ? proto.expires : nil, session: Array(proto.session))
    }

    package var proto: Format_PluginLogin {
        .with {
            $0.token = token
            $0.plugin = plugin
            $0.fingerprint = fingerprint
            $0.user = user
            $0.roles = roles
            if let expires { $0.expires = expires }
            $0.session = .init(session)
        }
    }
}

extension Command {
    package static func pluginLogin(_ login: PluginLogin) -> [UInt8] {
        encode(kind: .pluginLogin, origin: .core, body: login.encoded)
    }
}
