import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftTOML

/// The configuration file of a trial's member. It has the user's settings, except for those that could make the member a
/// part of a real cluster. All plugins run in audit mode, so none can block the link or replace etcd's users.
struct TrialSettings: Sendable {
    /// The sections and keys of the user's file that are left out.
    private static let ignored: Set = [
        "member", "peers", "peer-tls", "cluster", "clients.listen", "clients.listen-http", "clients.take-over",
        "clients.advertise", "clients.admin-socket", "metrics.listen", "auth.users-file", "log.outputs",
        "backup.allow-cluster",
    ]
    /// Plugins that come without a binding run in the order of their flags, after those of the packs.
    private static let firstOrder = 500

    /// The TOML text of each value, by its dotted key.
    private var values = [
        "clients.console": "true", "log.format": TOMLText.quoted("console"),
        // The copy must take whatever etcd has accepted.
        "storage.quota": TOMLText.quoted("off"), "limits.max-request-bytes": TOMLText.quoted("10MiB"),
    ]
    private var bindings: [[String: String]] = []
    /// Where clients reach the member. Empty until ``place(in:listen:)``.
    private(set) var url = ""
    private(set) var isLoopback = true

    /// Whether only the owner of the trial's directory can connect.
    var isConfined: Bool { url.hasPrefix("unix:") }
    var hasConsole: Bool { values["clients.console"] == "true" && !isConfined }
    var requiresCertificates: Bool { url.hasPrefix("https:") && isSet("client-tls.trusted-ca-file") }

    private func isSet(_ key: String) -> Bool { ![nil, #""""#].contains(values[key]) }

    /// - Parameter policies: files or directories of plugins, and files with bindings.
    init(config: String?, policies: [String], backupFolder: String?) throws(CommandError) {
        let plugins = policies.filter(PluginPath.holdsPlugin)
        do throws(ConfigurationError) {
            if let config { try read(config, isPolicy: false) }
            for file in policies where !plugins.contains(file) { try read(file, isPolicy: true) }
            for path in plugins { try bind(path) }
        } catch {
            throw CommandError(.error, error.description)
        }
        if let backupFolder {
            values["backup.folder"] = TOMLText.quoted(
                Self.isURL(backupFolder) ? backupFolder : Self.absolute(backupFolder))
        }
    }

    /// Sets the addresses, and the places of the member's files.
    mutating func place(in directory: TrialDirectory, listen: String?) throws(CommandError) {
        let hasTLS = isSet("client-tls.cert-file") || values["client-tls.auto"] == "true"
        let address = if let listen { listen } else { "127.0.0.1:\(try directory.port())" }
        url = Self.isURL(address) ? address : (hasTLS ? "https://" : "http://") + address
        guard case .tcp(let host, _) = try Endpoint(argument: url).address else {
            throw .badArguments("--listen must be an address such as http://127.0.0.1:2479")
        }
        isLoopback = ["localhost", "::1"].contains(host) || host.hasPrefix("127.")
        let own = [
            "member.name": "trial", "member.data-dir": "data", "clients.admin-socket": "admin.sock",
        ]
        for (key, text) in own { values[key] = TOMLText.quoted(text) }
        values["clients.listen"] = Self.list([url])
        // Clients cannot connect to "all interfaces".
        for all in ["//0.0.0.0:", "//[::]:"] { url.replace(all, with: "//\(ProcessInfo.processInfo.hostName):") }
        values["clients.advertise"] = Self.list([url])
        // Peers need neither a user nor a client certificate, so such a port would open the copy to all users of this machine.
        values["peers.listen"] = Self.list([])
        values["peers.advertise"] = Self.list(["http://127.0.0.1:2380"])
        // Otherwise all trials would have one cluster id, and could write into each other's archives. Only the first one counts.
        values["cluster.initial-token"] = TOMLText.quoted(UUID().uuidString)
        values["cluster.await-migration"] = "true"
        // Otherwise any web page in a browser on this machine could read the copy.
        values["clients.cors"] = values["clients.cors"] ?? Self.list([url])
        if isLoopback { values["clients.hosts"] = values["clients.hosts"] ?? Self.list([host, "localhost"]) }
    }

    /// Replaces the port by a socket in the directory, which only its owner can enter.
    mutating func confine(to directory: TrialDirectory) {
        url = "unix://" + directory.clientSocket
        for key in ["clients.listen", "clients.advertise"] { values[key] = Self.list([url]) }
    }

    var text: String {
        func lines(_ table: [String: String]) -> [String] { table.sorted(by: <).map { "\($0) = \($1)" } }
        let head = "# Each run of `moonctl trial` writes this file anew."
        return ([head] + lines(values) + bindings.flatMap { ["", "[[plugin]]"] + lines($0) } + [""])
            .joined(separator: "\n")
    }

    // MARK: The user's files

    private mutating func read(_ file: String, isPolicy: Bool) throws(ConfigurationError) {
        let root = try Self.parse(file)
        let reader = TOMLReader(root, path: "")
        if isPolicy { try reader.allow(["plugin"]) }
        for name in root.keys where name != "plugin" && !Self.ignored.contains(name) {
            guard let section = try reader.table(name)?.table else { continue }
            for (key, text) in Self.texts(section, at: [name]) where !Self.ignored.contains("\(name).\(key)") {
                values["\(TOMLText.key(name)).\(key)"] = text
            }
        }
        for element in try reader.array("plugin") ?? [] {
            guard let table = element.table else {
                throw reader.error("plugin", "expected tables that start with [[plugin]]")
            }
            var binding = Self.texts(table, at: ["plugin"])
            if table["mode"]?.string != "off", table["shadow_of"] == nil { binding["mode"] = TOMLText.quoted("audit") }
            // As the member would look for the package, if it had read this file. A pack is beside its packages.
            let name = table["name"]?.string ?? ""
            let folder = root["plugins"]?.table?["folder"]?.string ?? "plugins"
            let places = ["\(folder)/", "../\(folder)/"] + (isPolicy ? ["", "../"] : [])
            let found = places.map { resolvePath($0 + name, relativeTo: file) }.flatMap { [$0, $0 + ".lua"] }
                .first(where: PluginPath.holdsPlugin)
            binding["path"] = binding["path"] ?? found.map { TOMLText.quoted(Self.absolute($0)) }
            bindings.append(binding)
        }
    }

    /// The file or directory serves the bindings that name its plugin. If there are none, it gets one.
    private mutating func bind(_ path: String) throws(ConfigurationError) {
        let name =
            if let stem = PluginPath.name(ofFile: path) { TOMLText.quoted(stem) } else {
                TOMLText.quoted(try TOMLReader(Self.parse(path + "/plugin.toml"), path: "").requiredString("name"))
            }
        if !bindings.contains(where: { $0["name"] == name }) {
            bindings.append([
                "name": name, "mode": TOMLText.quoted("audit"), "order": "\(Self.firstOrder + bindings.count)",
            ])
        }
        for index in bindings.indices where bindings[index]["name"] == name {
            bindings[index]["path"] = TOMLText.quoted(Self.absolute(path))
        }
    }

    private static func parse(_ file: String) throws(ConfigurationError) -> TOMLTable {
        try TOMLDocument.parse(text: try ConfigurationFile.read(file), file: file)
    }

    private static func texts(_ table: TOMLTable, at path: [String]) -> [String: String] {
        table.keys.reduce(into: [:]) { texts, key in
            texts[TOMLText.key(key)] = table[key].map { TOMLText.value(anchored($0, at: path + [key])) }
        }
    }

    /// Makes the names of files absolute, because they start at the file in which they were written.
    private static func anchored(_ value: TOMLValue, at path: [String]) -> TOMLValue {
        switch value.content {
        case .array(let elements):
            return TOMLValue(.array(elements.map { anchored($0, at: path) }), location: value.location)
        case .table(let table):
            var copy = TOMLTable(location: table.location)
            for key in table.keys {
                guard let inner = table[key] else { continue }
                copy.append(key: key, value: anchored(inner, at: path + [key]), keyLocation: inner.location)
            }
            return TOMLValue(.table(copy), location: value.location)
        case .string(let text) where !text.isEmpty && !isURL(text):
            let key = path.last ?? ""
            let file = resolvePath(text, relativeTo: value.location.file)
            let isFile = key.hasSuffix("-file") || path == ["backup", "folder"] || path == ["plugin", "path"]
            // What the other keys mean depends on the plugin.
            let mayBeFile = ["file", "token_file", "ca", "cert", "certificate", "key", "folder"].contains(key)
            guard isFile || mayBeFile && exists(file) else { return value }
            return TOMLValue(.string(absolute(file)), location: value.location)
        default: return value
        }
    }

    private static func list(_ texts: [String]) -> String { "[\(texts.map(TOMLText.quoted).joined(separator: ", "))]" }

    private static func isURL(_ text: String) -> Bool { text.contains("://") }

    private static func exists(_ path: String) -> Bool { FileManager.default.fileExists(atPath: path) }

    private static func absolute(_ path: String) -> String {
        path.hasPrefix("/") ? path : FileManager.default.currentDirectoryPath + "/" + path
    }
}
