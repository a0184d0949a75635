import Moonraft

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension TestCluster {
    /// What the members run, and how.
    public struct Options: Sendable {
        /// Moonraft or etcd.
        public var server: Server
        /// Loaded by every member. etcd has no plugins.
        public var plugins: [Plugin]
        /// More flags for every member, such as `--quota-backend-bytes=1048576`.
        public var arguments: [String]
        /// For the clients of the cluster. They also work before a test has turned authentication on.
        public var credentials: Credentials?
        /// For the clients of the cluster. The members then serve `https`, so `arguments` must name their certificate.
        public var tls: TLSOptions?

        /// By default, Moonraft without plugins, users or TLS.
        public init(
            server: Server = .moonraft(), plugins: [Plugin] = [], arguments: [String] = [],
            credentials: Credentials? = nil, tls: TLSOptions? = nil
        ) {
            self.server = server
            self.plugins = plugins
            self.arguments = arguments
            self.credentials = credentials
            self.tls = tls
        }

        /// Returns the flags that make a member read it.
        func writeConfiguration(in directory: String) throws -> [String] {
            if plugins.isEmpty { return [] }
            guard server.name == "moonraft" else { throw TestClusterError("\(server.name) has no plugins") }
            let files = FileManager.default
            try files.createDirectory(atPath: "\(directory)/plugins", withIntermediateDirectories: true)
            var text = ""
            for plugin in plugins {
                let source = URL(filePath: plugin.directory).resolvingSymlinksInPath()
                guard files.fileExists(atPath: source.path + "/plugin.toml") else {
                    throw TestClusterError("there is no plugin in \(source.path)")
                }
                let copy = "\(directory)/plugins/\(source.lastPathComponent)"
                if !files.fileExists(atPath: copy) { try Self.copyContents(of: source.path, to: copy) }
                text += "[[plugin]]\nname = \"\(source.lastPathComponent)\"\n\(plugin.binding)\n"
            }
            try Data(text.utf8).write(to: URL(filePath: "\(directory)/moonraft.toml"))
            return ["--config", "\(directory)/moonraft.toml"]
        }

        /// `FileManager.copyItem` also copies the owner and the group, and fails unless the caller may assign them.
        private static func copyContents(of source: String, to target: String) throws {
            let files = FileManager.default
            try files.createDirectory(atPath: target, withIntermediateDirectories: true)
            for path in try files.subpathsOfDirectory(atPath: source) {
                let from = source + "/" + path
                let to = target + "/" + path
                switch try files.attributesOfItem(atPath: from)[.type] as? FileAttributeType {
                case .typeDirectory: try files.createDirectory(atPath: to, withIntermediateDirectories: true)
                case .typeSymbolicLink:
                    try files.createSymbolicLink(
                        atPath: to, withDestinationPath: files.destinationOfSymbolicLink(atPath: from))
                default: try Data(contentsOf: URL(filePath: from)).write(to: URL(filePath: to))
                }
            }
        }
    }

    /// The program of the members.
    public struct Server: Sendable, Hashable, CustomStringConvertible {
        let name: String
        private let givenPath: String?

        /// - Parameter path: nil for the variable `MOONRAFT_BIN`, or else the `moonraft` beside the tests or on the PATH.
        public static func moonraft(at path: String? = nil) -> Server { Server(name: "moonraft", givenPath: path) }

        /// - Parameter path: nil for the variable `ETCD_BIN`, or else the `etcd` on the PATH.
        public static func etcd(at path: String? = nil) -> Server { Server(name: "etcd", givenPath: path) }

        /// `moonraft` or `etcd`.
        public var description: String { name }

        /// Whether the program exists, for a test's `.enabled(if:)`.
        public var isInstalled: Bool { (try? path()) != nil }

        func path() throws -> String {
            let environment = ProcessInfo.processInfo.environment
            let variable = "\(name.uppercased())_BIN"
            let named = givenPath ?? environment[variable].flatMap { $0.isEmpty ? nil : $0 }
            let beside = CommandLine.arguments.prefix(1).map { URL(filePath: $0).deletingLastPathComponent().path }
            let folders = beside + (environment["PATH"] ?? "").split(separator: ":").map(String.init)
            let candidates = named.map { [$0] } ?? folders.map { "\($0)/\(name)" }
            if let found = candidates.first(where: FileManager.default.isExecutableFile) {
                return URL(filePath: found).path
            }
            throw TestClusterError(
                named.map { "\($0) is no program" } ?? "cannot find \(name): install it, or set \(variable) to its path"
            )
        }
    }

    /// A plugin and its binding.
    public struct Plugin: Sendable {
        /// It is copied when the cluster is created.
        public var directory: String
        /// TOML text.
        public var binding: String

        /// - Parameters:
        ///   - directory: has the plugin's `plugin.toml`. Its last part is the name of the plugin.
        ///   - binding: the TOML after the lines `[[plugin]]` and `name = …`, such as `[plugin.config]` and its keys.
        public init(directory: String, binding: String = "") {
            self.directory = directory
            self.binding = binding
        }
    }
}
