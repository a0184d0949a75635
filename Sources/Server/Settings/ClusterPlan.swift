import FoundationEssentials
import MoonraftTOML
import MoonraftText

/// What `moonraft init` is told about a new cluster, and the configuration file that follows from it.
package struct ClusterPlan: Sendable {
    package struct Member: Equatable, Sendable {
        package let name: String
        package let clientURL: EndpointURL
        package let peerURL: EndpointURL
    }

    /// Where the Debian package's service may write.
    package static let packageDataDirectory = "/var/lib/moonraft"

    package let members: [Member]
    /// Each member keeps its data below this directory, under its name. A package's service has already run as a cluster of
    /// one, and its data must be neither used nor deleted.
    package var dataDirectory = Self.packageDataDirectory
    /// What modules add: tables of the file, the texts of files for no member by their names, and lines for the operator.
    package var tables: [String] = []
    package var privateFiles: [String: String] = [:]
    package var notes: [String] = []

    /// - Parameter arguments: `NAME=HOST` or `NAME=HOST:PORT` for each member.
    package init(members arguments: [String]) throws(ConfigurationError) {
        var members: [Member] = []
        var owners: [EndpointURL: String] = [:]
        for argument in arguments {
            let member = try Member(argument)
            if members.contains(where: { $0.name == member.name }) {
                throw ConfigurationError(message: "two members are called \(member.name)")
            }
            for url in [member.clientURL, member.peerURL] {
                guard let other = owners.updateValue(member.name, forKey: url) else { continue }
                throw ConfigurationError(
                    message: "\(other) and \(member.name) would both use \(url); a member needs its port and the next")
            }
            members.append(member)
        }
        self.members = members
    }

    /// In the file, a relative path would start somewhere else than on the command line.
    package static func path(fromArgument path: String) -> String { URL(filePath: path).absoluteURL.standardized.path }

    /// - Parameter token: distinguishes the cluster from others with the same addresses.
    package func file(token: String) -> String {
        """
        # All members read this file. --member or MOONRAFT_MEMBER selects one, and {name} stands for its name.
        # Paths start at this file. "moonraft config" describes every setting.

        [member]
        data-dir = \(TOMLText.quoted(dataDirectory + "/{name}"))

        [cluster]
        initial-token = \(TOMLText.quoted(token))

        # Every client needs a certificate, which names its user: moonraft cert user NAME
        [client-tls]
        cert-file = "{name}/server.crt"
        key-file = "{name}/server.key"
        trusted-ca-file = "shared/client-ca.crt"
        client-cert-auth = true

        # Members have their own authority, so no client can pose as a member.
        [peer-tls]
        cert-file = "{name}/peer.crt"
        key-file = "{name}/peer.key"
        trusted-ca-file = "shared/peer-ca.crt"
        client-cert-auth = true

        [auth]
        users-file = "shared/users.toml"

        # The history that watchers can catch up from. Older revisions are in the backups.
        [compaction]
        auto-retention = "1h"
        \(tables.map { "\n\($0)\n" }.joined())
        # Records who has changed what, and who was denied: moonctl audit
        [[plugin]]
        name = "audit-log"
        # A write is rejected if its record cannot be written. Without this line, a crash can lose records.
        failure.audit = "closed"
        config.rules = [
          { level = "keys", denied = true },
          { level = "none", rpcs = ["range", "watch", "status", "lease_keep_alive"] },
        ]

        \(members.map(\.table).joined(separator: "\n\n"))

        """
    }
}

extension ClusterPlan.Member {
    private static let defaultPort = 2379

    package init(_ argument: String) throws(ConfigurationError) {
        let parts = argument.split(separator: "=", maxSplits: 1)
        let address = parts.last ?? ""
        let url = URLParts("https://\(address.trimmingPrefix("https://"))")
        guard parts.count == 2, let authority = url.authority, !authority.hasUser, url.tail.isEmpty else {
            throw ConfigurationError(
                message: "expected NAME=HOST or NAME=HOST:PORT, with IPv6 in brackets, found \"\(argument)\"")
        }
        try Self.check(host: authority.host)
        let port = authority.port ?? Self.defaultPort
        guard (1..<Int(UInt16.max)).contains(port) else {
            throw ConfigurationError(message: "\(argument): expected a port from 1 to \(UInt16.max - 1)")
        }
        name = String(parts[0])
        clientURL = EndpointURL(.https, host: authority.host, port: port)
        peerURL = EndpointURL(.https, host: authority.host, port: port + 1)
    }

    /// Accepts an address or a host name to which others can connect.
    package static func check(host: String) throws(ConfigurationError) {
        let url = EndpointURL(host: host, port: defaultPort)
        // A name with only digits and dots is a mistyped address.
        let isName =
            host.contains(where: \.isLetter)
            && host.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) }
        guard !url.isUnspecified, url.canBeBound || isName else {
            throw ConfigurationError(message: "\"\(host)\" is not an address or a host name that others can connect to")
        }
    }

    /// A configuration file with this member as its last one. It also says that the cluster exists, so that no member
    /// with this file begins another one when it has no data and reaches nobody. All other lines stay as they are.
    ///
    /// - Parameter members: what `text` says.
    package func added(to text: String, _ members: [LoadedConfiguration], replacing old: String?)
        throws(ConfigurationError) -> String
    {
        let tables = members.first?.clusterMembers ?? []
        guard !tables.isEmpty, members[0].configuration.wantedMembers == nil else {
            throw ConfigurationError(message: "this needs a file with [[cluster.member]] tables and no cluster.size")
        }
        let staying = tables.filter { $0.name != old }
        guard !staying.isEmpty else {
            throw ConfigurationError(message: "the only member cannot be replaced; restore a backup instead")
        }
        if let other = staying.first(where: {
            $0.name == name || ($0.clientURLs + $0.peerURLs).contains(where: [clientURL, peerURL].contains)
        }) {
            throw ConfigurationError(
                location: other.location, message: "the member \(other.name) already has this name or address")
        }
        var lines = text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        func content(_ line: String) -> String { line.prefix { $0 != "#" }.filter { !$0.isWhitespace } }
        if let old {
            guard let start = tables.first(where: { $0.name == old }).map({ $0.location.line - 1 }) else {
                throw ConfigurationError(
                    message: "no member is called \"\(old)\"\(suggestion(old, tables.map(\.name)))")
            }
            // The comments above the next table belong to that one.
            let table = lines[(start + 1)...].prefix { !content($0).hasPrefix("[") }
            let end = (table.lastIndex { !content($0).isEmpty } ?? start) + 1
            lines.removeSubrange(start..<(end < lines.count && lines[end].isEmpty ? end + 1 : end))
        }
        lines.removeAll { content($0) == "initial-state=\"new\"" }
        if members[0].configuration.cluster.initialState == .new,
            let index = lines.map(content).firstIndex(of: "[cluster]")
        {
            let comment = "# A member without data joins the others. Remove this line to begin an empty cluster."
            lines.insert(contentsOf: [comment, "initial-state = \"existing\""], at: index + 1)
        }
        while lines.last == "" { lines.removeLast() }
        return (lines + ["", table, ""]).joined(separator: "\n")
    }

    fileprivate var table: String {
        var lines = ["[[cluster.member]]", "name = \(TOMLText.quoted(name))"]
        for (key, url) in [("client-urls", clientURL), ("peer-urls", peerURL)] {
            lines.append("\(key) = [\"\(url)\"]")
            if !url.canBeBound { lines.append("listen-\(key) = [\"https://0.0.0.0:\(url.port)\"]") }
        }
        return lines.joined(separator: "\n")
    }
}
