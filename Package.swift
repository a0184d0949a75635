// swift-tools-version: 6.2
//
// A target lists exactly the modules that it imports (scripts/check-targets.py). Our own targets are written without "Moonraft"
// here: "Node" is MoonraftNode, and "CLua" is CMoonraftLua.

import PackageDescription

/// What the interface of modules imports. Each module may import these targets too, except for Node and Replica.
let kitDependencies: [Target.Dependency] = [
    "API", "AdminWire", "Base", "Formats", "MVCC", "Metrics", "Node", "Peering", "PluginHost", "PluginRuntime",
    "RPC", "RaftCore", "Replica", "Settings", "StateMachine", "Storage", "TLS", "Threads", "Wire", argumentParser,
    logging, nio, protobuf,
]

/// The same for what the commands of moonctl share.
let commandKitDependencies: [Target.Dependency] = [
    "Accounts", "AdminWire", "Base", "Bolt", "CCurl", "CSupport", "CTerminal", "Cryptography", "DNS", "Disk", "GoText",
    "Moonraft", "Progress", "TLS", "TOML", "Text", "Wire", argumentParser, logging, nioPosix, protobuf,
]

/// The features in Sources/Modules. Each of the two programs has a list of them in its Modules.swift.
let modules = [
    module(
        "Archive", imports: "CCurl", "CSupport", "CZstd", "Bolt", "Cryptography", "Disk", "KVCodec", "Member",
        "Progress", "Snapshots", "TOML", "Text", "Upgrade", exclude: ["archive.proto"]),
    module(
        "Migration", imports: "CSupport", "Bolt", "Disk", "KVCodec", "Progress", "Snapshots", "Text",
        commands: ["Formats", "KVCodec", "MVCC", "StateMachine", asyncAlgorithms, deque, nio],
        messages: "migration.proto"),
    module(
        "ReplicatedSettings", imports: "APIOptions", "TOML", exclude: ["history.proto"], commands: [],
        messages: "settings.proto"),
    module("Console", imports: "AuditSearch", "TOML", exclude: ["console.proto"], embedsFiles: true),
    module(
        "Inspection", imports: "AuditSearch", "AuditView", "KVCodec", "Text", exclude: ["auditors.proto"],
        commands: ["AuditView", "KVCodec"], messages: "inspection.proto"),
    module(
        "RemoteSinks", imports: "CCurl", "CSupport", "Cryptography", "DNS", "Disk", "Gzip", "HTTPClient", "Logging",
        "PluginSinks", "Progress", "Text", deque, nioPosix, exclude: ["sinks.proto"], commands: [],
        messages: "remote_sinks.proto"),
    module(
        "SignOn", imports: "CCurl", "Cryptography", "HTTPClient", "PluginSinks", "Text", commands: [],
        messages: "signon.proto"),
    module("Providers", imports: "CCurl", "HTTPClient", "Logging", "PluginSinks", "Progress", deque),
    module(
        "Doctor", imports: "Cryptography", "Disk", "KVCodec", "Progress", "Text", deque,
        commands: []),
    module("Tracing", imports: "CCurl", "CSupport", "Progress", "TOML", "Text", exclude: ["otlp.proto"]),
]

let moduleCommands = modules.joined().filter { $0.name.hasSuffix("Commands") }.map {
    Target.Dependency.target(name: $0.name)
}

let sources: [Target] = [
    // System: C code and system libraries. These name no pkg-config files: SwiftPM would look for them in every build,
    // and tell the users of the client library to install what only the server needs.
    .target(
        name: "CMoonraftBuild",
        path: "Sources/System/CBuild",
        // SwiftPM copies the bundled plugins beside the server, also in a package that depends on this one. For a Swift
        // target, it would also generate code that imports all of Foundation and knows the path of the build.
        resources: [.copy("../../../plugins")],
        cSettings: Context.environment["MOONRAFT_COMMIT_HEADER"].map { [.define("COMMIT_HEADER", to: "\"\($0)\"")] }
    ),
    cLibrary("CCrypto", links: "crypto"),
    cLibrary("CCurl", links: "curl", "expat"),
    cLibrary("CLua", links: "lua5.4", "pcre2-8", "yaml", exclude: ["formats", "schema"]),
    cLibrary("CSupport", links: "crypt", "resolv"),
    cLibrary("CTLS", links: "ssl", "crypto"),
    cLibrary("CTerminal"),
    systemLibrary("Sources/System/CLMDB"),
    systemLibrary("Sources/System/CLZ4"),
    systemLibrary("Sources/System/CNGHTTP2"),
    systemLibrary("Sources/System/CYAML"),
    systemLibrary("Sources/System/CZlib"),
    systemLibrary("Sources/System/CZstd"),

    // Support: basic types, generated messages, threads, text, cryptography, TLS, metrics and logging.
    library("Support/Accounts", imports: "TOML", "Text", "Wire"),
    library("Support/AdminWire", imports: "Wire", protobuf),
    library("Support/Base"),
    library("Support/Cryptography", imports: "CCrypto", "Text"),
    library("Support/DNS", imports: "CSupport", "Threads", nio, nioLocks, nioPosix),
    library("Support/Formats", imports: "Wire", protobuf),
    library("Support/GoText", imports: "Text"),
    library("Support/Gzip", imports: "CZlib"),
    library("Support/HTTPClient", imports: "CCurl", "Text"),
    library("Support/Logging", imports: "Base", "Metrics", "Text", logging),
    library("Support/Metrics", imports: "Base"),
    library("Support/Progress", imports: "CTerminal", deque),
    library("Support/Text", imports: "Base"),
    library("Support/Threads", imports: "Base", "CSupport"),
    library("Support/TLS", imports: "Base", "CSupport", "CTLS", "Metrics", "Text", "Threads", nio, nioPosix),
    library("Support/TOML", imports: "Base", "Text"),
    library("Support/Wire", imports: protobuf),

    // Core: Raft, the store, and the threads and connections that make a node of them.
    library("Core/Bolt", imports: "Disk"),
    library("Core/Disk", imports: "CSupport"),
    library("Core/KVCodec"),
    library("Core/MVCC", imports: "Base", "CSupport", "KVCodec", deque, heap),
    library(
        "Core/Node", imports: "Base", "CSupport", "Cryptography", "DNS", "Disk", "KVCodec", "MVCC", "Metrics",
        "RaftCore", "Replica", "StateMachine", "Storage", "Text", "Threads", "Upgrade", deque),
    library(
        "Core/Peering", imports: "Base", "CSupport", "Cryptography", "DNS", "Disk", "Formats", "Metrics", "RaftCore",
        "Replica", "StateMachine", "Text", "Threads", "Wire", nio, nioLocks, nioPosix),
    library("Core/RaftCore", imports: "Base", deque),
    library(
        "Core/Replica", imports: "Base", "Disk", "Formats", "MVCC", "RaftCore", "StateMachine", "Storage", "Wire", deque
    ),
    library(
        "Core/Snapshots", imports: "Base", "Bolt", "CSupport", "Cryptography", "Disk", "Formats", "KVCodec", "MVCC",
        "Node", "RaftCore", "Replica", "StateMachine", "Storage", "Text", "Threads", "Upgrade", "Wire"),
    library(
        "Core/StateMachine", imports: "Base", "CSupport", "Formats", "KVCodec", "MVCC", "Wire", deque, hashTree, heap,
        protobuf),
    library("Core/Storage", imports: "Base", "CLMDB", "CLZ4", "CSupport", "Disk", "KVCodec", deque),
    library("Core/Upgrade", imports: "CZstd", "Disk", "Formats", "KVCodec", "StateMachine", "Storage", "Wire"),

    // Lua: the runtime of plugins, its host in a member, and its tools.
    library("Lua/AuditSearch", imports: "PluginRuntime", "PluginSinks", "Text", deque),
    library("Lua/AuditView", imports: "Text"),
    library(
        "Lua/PluginHost", imports: "AdminWire", "Base", "Disk", "KVCodec", "Logging", "MVCC", "Metrics", "Node",
        "PluginRuntime", "PluginSinks", "RPC", "Replica", "StateMachine", "Text", "Threads", "Wire", deque, logging, nio
    ),
    library(
        "Lua/Runtime", named: "PluginRuntime", imports: "Base", "CLua", "CSupport", "Cryptography", "Disk", "KVCodec",
        "Logging", "MVCC", "Metrics", "PluginSinks", "StateMachine", "TOML", "Text", "Threads", "Wire",
        orderedCollections),
    library(
        "Lua/Sinks", named: "PluginSinks", imports: "Base", "CSupport", "CZlib", "Cryptography", "Disk", "Text",
        "Threads", deque),
    library(
        "Lua/Tools", named: "PluginTools", imports: "Base", "CLua", "Cryptography", "Disk", "Logging", "PluginRuntime",
        "PluginSinks", "StateMachine", "TOML", "Text"),

    // EtcdAPI: the gRPC server, and etcd's services on it.
    library(
        "EtcdAPI/API", imports: "APIOptions", "AdminWire", "Base", "Bolt", "CSupport", "Cryptography", "Disk", "Gzip",
        "KVCodec", "MVCC", "Metrics", "Node", "Peering", "PluginHost", "PluginRuntime", "RPC", "Replica", "Snapshots",
        "StateMachine", "Storage", "Text", "Threads", "Wire", deque, logging, nio, nioHTTP1, nioLocks, nioPosix,
        protobuf),
    library("EtcdAPI/APIOptions", imports: "Peering", "RPC", nio),
    library(
        "EtcdAPI/RPC", imports: "Base", "CNGHTTP2", "Gzip", "Metrics", "Text", deque, heap, nio, nioHTTP1, nioLocks,
        nioPosix,
        nioWebSocket),

    // Server: the settings, the interface of modules, and the process that puts a member together.
    library(
        "Server/Member", imports: "API", "APIOptions", "Accounts", "AdminWire", "AuditSearch", "AuditView", "Base",
        "Bolt", "CBuild", "CSupport", "Cryptography", "DNS", "Disk", "Logging", "Metrics", "ModuleKit", "Node",
        "Peering", "PluginHost", "PluginRuntime", "PluginSinks", "PluginTools", "Progress", "RPC", "RaftCore",
        "Replica", "Settings", "Snapshots", "StateMachine", "Storage", "TLS", "TOML", "Text", "Threads", "Upgrade",
        "Wire", argumentParser, logging, nio, nioPosix, protobuf),
    .target(name: "MoonraftModuleKit", dependencies: resolved(kitDependencies), path: "Sources/Server/ModuleKit"),
    library(
        "Server/Settings", imports: "APIOptions", "Base", "CYAML", "Cryptography", "DNS", "Disk", "Logging", "Node",
        "Peering", "PluginRuntime", "RPC", "Replica", "StateMachine", "Storage", "TOML", "Text", "Threads", nio),

    // Client: the library for Swift programs. Of our targets, it uses only the generated messages, and TLS if a trait asks for it.
    library(
        "Client/Moonraft", imports: "Base", "Wire", asyncAlgorithms, grpc, grpcTransport, logging, metrics, nio,
        nioHTTP2, nioPosix, nioSSL, nioTLS, openSSL, protobuf, serviceLifecycle, tracing),
    library("Client/Testing", imports: "Moonraft", nio, nioPosix, subprocess, system),

    // Commands: what moonctl's own commands and those of the modules share.
    .target(
        name: "MoonraftCommandKit", dependencies: resolved(commandKitDependencies), path: "Sources/Commands/CommandKit"),

    // Programs
    library("Programs/Both", named: "Programs", imports: "Server", "moonctl"),
    .executableTarget(
        name: "moonctl",
        dependencies: resolved([
            "Accounts", "AdminWire", "Base", "CommandKit", "Cryptography", "GoText", "Metrics", "Moonraft", "Progress",
            "StateMachine", "TLS", "Text", "Wire", argumentParser, protobuf,
        ]) + moduleCommands,
        path: "Sources/Programs/moonctl"),
    // On a file system that ignores case, a target "moonraft" would share its build directory with the library.
    .executableTarget(
        name: "MoonraftServer",
        dependencies: resolved(["Member", "ModuleKit"]) + modules.map { .target(name: $0[0].name) },
        path: "Sources/Programs/moonraft"),
]

let tests: [Target] = [
    testSupport(
        "Simulator/Simulation", imports: "Base", "Disk", "KVCodec", "MVCC", "RaftCore", "Replica", "StateMachine",
        "Storage", deque, heap),
    program("Tests/Simulator/moonraft-sim", imports: "Base", "Simulation", argumentParser),
    .testTarget(
        name: "SimulatorTests",
        dependencies: resolved(["Base", "Disk", "RaftCore", "Replica", "Simulation", "StateMachine", "TestScale"]),
        path: "Tests/Simulator/SimulationTests"),

    program("Tests/Support/moonraft-bare", imports: "Member"),
    systemLibrary("Tests/Support/CPlainLua"),
    systemLibrary("Tests/Support/CSpawn"),
    testSupport("Support/BlockingClient", imports: "Base", "RPC", "Text", deque, nio, nioHTTP2, nioLocks, nioPosix),
    testSupport(
        "Support/ModuleFixture", imports: "API", "ModuleKit", "Peering", "PluginRuntime", "RPC", "Replica", "Settings",
        "StateMachine", logging, nio),
    testSupport("Support/Scale", named: "TestScale"),
    testSupport("Support/Shell", imports: "CSpawn"),
    fixture(
        "APIFixture", imports: "API", "APIOptions", "Base", "BlockingClient", "ModuleFixture", "ModuleKit", "Node",
        "PluginHost", "PluginRuntime", "RPC", "Replica", "StateMachine", "TOML", "Wire", logging, nio, protobuf),
    fixture("Basics", named: "TestBasics"),
    fixture(
        "CommandFixture", imports: "AdminWire", "Base", "CommandKit", "RPC", "Shell", "Wire", "moonctl", argumentParser,
        nioPosix, protobuf),
    fixture(
        "NodeFixture", imports: "Base", "Disk", "KVCodec", "Node", "RaftCore", "Replica", "StateMachine", "TestBasics",
        "Threads"),
    fixture("PluginFixture", imports: "Base", "Logging", "PluginRuntime", "PluginSinks", "TOML"),
    fixture("SettingsFixture", imports: "Settings"),

    suite(
        "Client/Moonraft", imports: "Moonraft", "Testing", "Wire", inMemoryTracing, logging, metrics, metricsTestKit,
        nio, nioPosix, serviceLifecycle, subprocess, tracing, exclude: ["testdata"]),
    suite("Core/Bolt", imports: "Bolt", "Disk"),
    suite("Core/KVCodec", imports: "KVCodec"),
    suite("Core/MVCC", imports: "KVCodec", "MVCC", "TestScale", exclude: ["testdata"]),
    suite(
        "Core/Node", imports: "Base", "DNS", "Disk", "KVCodec", "MVCC", "Node", "NodeFixture", "RaftCore", "Replica",
        "StateMachine", "Storage", "TestBasics", "Text", "Threads"),
    suite(
        "Core/Peering", imports: "Base", "CSupport", "DNS", "Disk", "Formats", "Peering", "RaftCore", "Replica",
        "StateMachine", "TLS", "TestScale", nio, nioLocks, nioPosix),
    suite("Core/RaftCore", imports: "Base", "RaftCore", "TestScale", exclude: ["testdata"]),
    suite(
        "Core/Replica", imports: "Base", "KVCodec", "MVCC", "RaftCore", "Replica", "Simulation", "StateMachine",
        "Storage", "Text"),
    suite(
        "Core/Snapshots", imports: "Base", "Bolt", "CSupport", "Disk", "KVCodec", "MVCC", "Node", "NodeFixture",
        "RaftCore", "Replica", "Snapshots", "StateMachine", "Storage", "TestBasics", "Threads"),
    suite(
        "Core/StateMachine", imports: "Base", "Formats", "KVCodec", "MVCC", "StateMachine", "TestScale", "Upgrade",
        "Wire"),
    suite("Core/Storage", imports: "Base", "CLMDB", "CSupport", "Disk", "KVCodec", "Storage", "TestScale"),
    suite(
        "EtcdAPI/API", imports: "API", "APIFixture", "APIOptions", "AdminWire", "Base", "BlockingClient", "KVCodec",
        "MVCC", "Metrics", "Node", "Peering", "PluginHost", "PluginRuntime", "RPC", "Replica", "StateMachine",
        "Threads", "Wire", logging, nio, nioEmbedded, nioLocks, protobuf),
    suite(
        "EtcdAPI/RPC", imports: "Base", "BlockingClient", "CNGHTTP2", "CZlib", "Gzip", "RPC", "TestScale", nio,
        nioEmbedded, nioHTTP1, nioLocks, nioPosix),
    suite(
        "Lua/AuditSearch", imports: "AuditSearch", "AuditView", "PluginFixture", "PluginRuntime", "PluginSinks",
        "PluginTools", "Text"),
    suite(
        "Lua/PluginHost", imports: "API", "APIFixture", "Base", "MVCC", "Metrics", "Node", "PluginHost",
        "PluginRuntime", "PluginTools", "RPC", "StateMachine", "Wire", logging),
    suite(
        "Lua/Runtime", imports: "AuditSearch", "Base", "CLua", "CPlainLua", "CSupport", "Cryptography", "KVCodec",
        "Logging", "MVCC", "Metrics", "PluginFixture", "PluginRuntime", "PluginSinks", "PluginTools", "RPC",
        "StateMachine",
        "TOML", "TestBasics", "Text"),
    suite("Lua/Sinks", imports: "Cryptography", "PluginFixture", "PluginRuntime", "PluginSinks", "PluginTools", "Text"),
    suite("Lua/Tools", imports: "PluginFixture", "PluginRuntime", "PluginTools", "TOML", "TestBasics", "Text"),
    suite(
        "Modules/Archive", imports: "Archive", "Base", "Cryptography", "Disk", "KVCodec", "MVCC", "ModuleKit", "Node",
        "NodeFixture", "RaftCore", "Replica", "Settings", "SettingsFixture", "Snapshots", "StateMachine",
        "Storage", "TOML", "TestBasics", "TestScale", "Text", "Threads", "Wire"),
    suite(
        "Modules/Console", imports: "API", "APIFixture", "APIOptions", "AdminWire", "Base", "Console", "ModuleKit",
        "Node", "Peering", "PluginHost", "PluginRuntime", "RPC", "Replica", "Settings", "SettingsFixture",
        "StateMachine"),
    suite(
        "Modules/Doctor", imports: "API", "APIFixture", "AdminWire", "Base", "Doctor", "Metrics", "ModuleKit", "Node",
        "RPC", "Replica", "Server", "Settings", "TestBasics", "Wire", logging, exclude: ["Commands"]),
    suite("Modules/Doctor/Commands", imports: "AdminWire", "CommandFixture", "DoctorCommands", "Moonraft"),
    suite(
        "Modules/Inspection", imports: "API", "APIFixture", "Inspection", "InspectionMessages", "Wire",
        exclude: ["Commands"]),
    suite("Modules/Inspection/Commands", imports: "AdminWire", "Base", "CommandFixture", "InspectionCommands"),
    suite(
        "Modules/Migration", imports: "API", "APIFixture", "Base", "KVCodec", "MVCC", "Migration", "MigrationMessages",
        "ModuleKit", "PluginFixture", "PluginRuntime", "Settings", "SettingsFixture", "Snapshots", "StateMachine",
        "TestBasics", exclude: ["Commands"]),
    suite(
        "Modules/Migration/Commands", imports: "Bolt", "CommandFixture", "CommandKit", "Cryptography", "Disk",
        "KVCodec", "MigrationCommands", "MigrationMessages", "Moonraft", "RPC", "StateMachine", "Wire"),
    suite(
        "Modules/Providers", imports: "Base", "HTTPClient", "ModuleKit", "PluginFixture", "PluginRuntime",
        "PluginSinks", "Providers"),
    suite(
        "Modules/RemoteSinks", imports: "API", "APIFixture", "AuditSearch", "Base", "Cryptography", "DNS", "HTTPClient",
        "Logging", "ModuleKit", "PluginFixture", "PluginRuntime", "PluginSinks", "PluginTools", "RPC", "RemoteSinks",
        "TestBasics", "Text", "Threads", nio, nioHTTP1, nioPosix, exclude: ["Commands"]),
    suite("Modules/RemoteSinks/Commands", imports: "CommandFixture"),
    suite(
        "Modules/ReplicatedSettings", imports: "API", "APIFixture", "ModuleKit", "ReplicatedSettings",
        "ReplicatedSettingsMessages", "Server", "Settings", "SettingsFixture", "StateMachine", "TOML",
        exclude: ["Commands"]),
    suite("Modules/ReplicatedSettings/Commands", imports: "CommandFixture"),
    suite(
        "Modules/SignOn", imports: "API", "APIFixture", "Cryptography", "ModuleKit", "PluginFixture", "PluginRuntime",
        "SignOn", exclude: ["Commands"]),
    suite("Modules/SignOn/Commands", imports: "CommandFixture"),
    suite("Modules/Tracing", imports: "Settings", "Tracing"),
    suite(
        "Programs/moonctl", imports: "Base", "CommandFixture", "CommandKit", "GoText", "Moonraft", "RPC", "TOML",
        "Text", "Wire", "moonctl", protobuf),
    suite(
        "Programs/moonraft", imports: "API", "APIFixture", "Base", "BlockingClient", "KVCodec", "ModuleKit",
        "PluginRuntime", "PluginTools", "RPC", "Replica", "Server", "Settings", "SettingsFixture", "StateMachine",
        "TOML", "TestBasics", "Text", "Wire"),
    suite(
        "Server/ModuleKit", imports: "API", "APIFixture", "Base", "Metrics", "ModuleFixture", "ModuleKit", "Node",
        "Settings", "TestBasics", "Wire", nio, protobuf),
    suite(
        "Server/Settings", imports: "Base", "DNS", "Logging", "Settings", "SettingsFixture", "TOML", "TestBasics",
        "Text", logging),
    suite("Support/Base", imports: "Base"),
    suite("Support/Cryptography", imports: "Cryptography", "Text"),
    suite("Support/DNS", imports: "DNS", nio, nioLocks, nioPosix),
    suite("Support/Logging", imports: "Logging", logging),
    suite("Support/Metrics", imports: "Metrics"),
    suite("Support/Progress", imports: "Progress"),
    suite("Support/TLS", imports: "BlockingClient", "RPC", "Shell", "TLS", nio, nioLocks, nioPosix),
    suite("Support/TOML", imports: "TOML", "TestBasics"),
    suite("Support/Text", imports: "Text"),
    suite("Support/Threads", imports: "TestBasics", "Threads"),
    suite("Support/Wire", imports: "Wire", protobuf),
]

let package = Package(
    name: "moonraft",
    // For the client library, as grpc-swift requires. The programs run on Linux only.
    platforms: [.macOS(.v15), .iOS(.v18), .tvOS(.v18), .watchOS(.v11), .visionOS(.v2)],
    products: [
        .library(name: "Moonraft", targets: ["Moonraft"]),
        .library(name: "MoonraftTesting", targets: ["MoonraftTesting"]),
        .executable(name: "moonraft", targets: ["MoonraftServer"]),
        .executable(name: "moonctl", targets: ["moonctl"]),
        .executable(name: "moonraft-sim", targets: ["moonraft-sim"]),
    ],
    traits: [
        .trait(name: "Metrics", description: "The client library reports to swift-metrics."),
        .trait(name: "Tracing", description: "The client library reports to swift-distributed-tracing."),
        .trait(name: "NIOSSL", description: "The client library has TLS from SwiftNIO SSL, which contains BoringSSL."),
        .trait(name: "OpenSSL", description: "On Linux, the client library has TLS from the system's OpenSSL instead."),
        .default(enabledTraits: ["Metrics", "NIOSSL", "Tracing"]),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.0"),
        .package(url: "https://github.com/apple/swift-protobuf", from: "1.39.0", traits: []),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.0"),
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-collections", from: "1.6.0"),
        .package(url: "https://github.com/grpc/grpc-swift-2", from: "2.4.3"),
        .package(url: "https://github.com/grpc/grpc-swift-nio-transport", from: "2.9.2"),
        .package(url: "https://github.com/apple/swift-nio-http2", from: "1.46.0"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.0"),
        .package(url: "https://github.com/apple/swift-async-algorithms", from: "1.1.0"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
        .package(url: "https://github.com/swiftlang/swift-subprocess", from: "1.0.2"),
        .package(url: "https://github.com/apple/swift-system", from: "1.5.0"),
        .package(url: "https://github.com/apple/swift-metrics", from: "2.7.0"),
        .package(url: "https://github.com/apple/swift-distributed-tracing", from: "1.3.0"),
    ],
    targets: sources + modules.joined() + tests
)

// `make check SUITE=…` names the directories of the suites that it needs, and nothing else is built.
if let paths = Context.environment["MOONRAFT_SUITES"]?.split(separator: " ") {
    var needed = Set(tests.filter { paths.contains(Substring($0.path ?? "")) }.map(\.name))
    while let next = package.targets.filter({ needed.contains($0.name) }).flatMap(ownImports).first(where: {
        !needed.contains($0)
    }) {
        needed.insert(next)
    }
    package.products = []
    package.targets.removeAll { !needed.contains($0.name) }
}

if Context.environment["MOONRAFT_FUZZ"] != nil {
    package.products = []
    package.targets = fuzzed(package.targets)
}

// MARK: Kinds of targets

/// - Parameter name: if it is not that of the directory.
func library(_ path: String, named name: String? = nil, imports: Target.Dependency...) -> Target {
    .target(name: name.map(fullName) ?? targetName(path), dependencies: resolved(imports), path: "Sources/\(path)")
}

func cLibrary(_ name: String, links: String..., exclude: [String] = []) -> Target {
    .target(
        name: fullName(name), path: "Sources/System/\(name)", exclude: exclude,
        linkerSettings: links.map { .linkedLibrary($0) })
}

func systemLibrary(_ path: String) -> Target { .systemLibrary(name: targetName(path), path: path) }

func program(_ path: String, imports: Target.Dependency...) -> Target {
    .executableTarget(name: targetName(path), dependencies: resolved(imports), path: path)
}

/// The targets of a module. The first is its part of the server.
///
/// - Parameters:
///   - imports: what it imports besides `kitDependencies`.
///   - exclude: its files that are not Swift, besides README.md.
///   - embedsFiles: whether it has a directory `Files`, whose C code embeds `Files/pages` in the program.
///   - commands: if it has a directory `Commands`, what that imports besides `commandKitDependencies`.
///   - messages: the .proto file in its directory `Messages`, which its server code and its commands import.
@MainActor func module(
    _ name: String, imports: Target.Dependency..., exclude: [String] = [], embedsFiles: Bool = false,
    commands: [Target.Dependency]? = nil, messages: String? = nil
) -> [Target] {
    let path = "Sources/Modules/\(name)"
    let code = Target.target(
        name: "Moonraft\(name)", dependencies: resolved(["ModuleKit"] + kitDependencies + imports), path: path,
        exclude: ["README.md"] + exclude)
    var targets = [code]
    func add(_ target: String, in directory: String, _ imports: [Target.Dependency], exclude: [String] = []) {
        targets.append(
            .target(name: target, dependencies: resolved(imports), path: "\(path)/\(directory)", exclude: exclude))
        code.exclude.append(directory)
    }
    if let commands {
        add("Moonraft\(name)Commands", in: "Commands", ["CommandKit"] + commandKitDependencies + commands)
    }
    if let messages {
        for target in targets { target.dependencies.append(.target(name: "Moonraft\(name)Messages")) }
        add("Moonraft\(name)Messages", in: "Messages", ["AdminWire", "Wire", protobuf], exclude: [messages])
    }
    if embedsFiles {
        code.dependencies.append(.target(name: "CMoonraft\(name)"))
        add("CMoonraft\(name)", in: "Files", [], exclude: ["pages"])
    }
    return targets
}

/// The unit tests of the target with this path below Sources.
func suite(_ path: String, imports: Target.Dependency..., exclude: [String] = []) -> Target {
    let name = path.split(separator: "/").joined(separator: "_") + "Tests"
    return .testTarget(name: name, dependencies: resolved(imports), path: "Tests/Unit/\(path)", exclude: exclude)
}

/// What several suites share. They import it with `@testable`, so it is a test target, which a plain build leaves out.
func fixture(_ directory: String, named name: String? = nil, imports: Target.Dependency...) -> Target {
    .testTarget(name: fullName(name ?? directory), dependencies: resolved(imports), path: "Tests/Support/\(directory)")
}

func testSupport(_ path: String, named name: String? = nil, imports: Target.Dependency...) -> Target {
    .target(name: name.map(fullName) ?? targetName(path), dependencies: resolved(imports), path: "Tests/\(path)")
}

// MARK: Names

func targetName(_ path: String) -> String { fullName(String(path.split(separator: "/").last ?? "")) }

/// The client library and the programs have no prefix.
func fullName(_ name: String) -> String {
    if name.lowercased().hasPrefix("moon") { return name }
    let isC = name.hasPrefix("C") && name.dropFirst().first?.isUppercase == true
    return isC ? "CMoonraft" + name.dropFirst() : "Moonraft" + name
}

func resolved(_ dependencies: [Target.Dependency]) -> [Target.Dependency] {
    dependencies.map { if case .byNameItem(let name, _) = $0 { .byName(name: fullName(name)) } else { $0 } }
}

func ownImports(of target: Target) -> [String] {
    target.dependencies.compactMap {
        switch $0 {
        case .byNameItem(let name, _), .targetItem(let name, _): name
        default: nil
        }
    }
}

// MARK: Products of other packages

var nio: Target.Dependency { .product(name: "NIOCore", package: "swift-nio") }
var nioPosix: Target.Dependency { .product(name: "NIOPosix", package: "swift-nio") }
var nioHTTP1: Target.Dependency { .product(name: "NIOHTTP1", package: "swift-nio") }
var nioEmbedded: Target.Dependency { .product(name: "NIOEmbedded", package: "swift-nio") }
var nioLocks: Target.Dependency { .product(name: "NIOConcurrencyHelpers", package: "swift-nio") }
var nioWebSocket: Target.Dependency { .product(name: "NIOWebSocket", package: "swift-nio") }
var argumentParser: Target.Dependency { .product(name: "ArgumentParser", package: "swift-argument-parser") }
var deque: Target.Dependency { .product(name: "DequeModule", package: "swift-collections") }
var hashTree: Target.Dependency { .product(name: "HashTreeCollections", package: "swift-collections") }
var orderedCollections: Target.Dependency { .product(name: "OrderedCollections", package: "swift-collections") }
var heap: Target.Dependency { .product(name: "HeapModule", package: "swift-collections") }
var protobuf: Target.Dependency { .product(name: "SwiftProtobuf", package: "swift-protobuf") }
var logging: Target.Dependency { .product(name: "Logging", package: "swift-log") }
var metrics: Target.Dependency {
    .product(name: "CoreMetrics", package: "swift-metrics", condition: .when(traits: ["Metrics"]))
}
var metricsTestKit: Target.Dependency { .product(name: "MetricsTestKit", package: "swift-metrics") }
var tracing: Target.Dependency {
    .product(name: "Tracing", package: "swift-distributed-tracing", condition: .when(traits: ["Tracing"]))
}
var inMemoryTracing: Target.Dependency { .product(name: "InMemoryTracing", package: "swift-distributed-tracing") }
var nioTLS: Target.Dependency { .product(name: "NIOTLS", package: "swift-nio") }
var nioHTTP2: Target.Dependency { .product(name: "NIOHTTP2", package: "swift-nio-http2") }
var nioSSL: Target.Dependency {
    .product(name: "NIOSSL", package: "swift-nio-ssl", condition: .when(traits: ["NIOSSL"]))
}
var openSSL: Target.Dependency { .target(name: "MoonraftTLS", condition: .when(traits: ["OpenSSL"])) }
var asyncAlgorithms: Target.Dependency { .product(name: "AsyncAlgorithms", package: "swift-async-algorithms") }
var serviceLifecycle: Target.Dependency { .product(name: "ServiceLifecycle", package: "swift-service-lifecycle") }
var system: Target.Dependency { .product(name: "SystemPackage", package: "swift-system") }
var subprocess: Target.Dependency { .product(name: "Subprocess", package: "swift-subprocess") }
var grpc: Target.Dependency { .product(name: "GRPCCore", package: "grpc-swift-2") }
// The smallest product that exports the transport's core. The library makes its own connections, and the product for
// POSIX would add swift-certificates and a second copy of BoringSSL to every build.
var grpcTransport: Target.Dependency {
    .product(name: "GRPCNIOTransportHTTP2TransportServices", package: "grpc-swift-nio-transport")
}

// MARK: Fuzzing

/// The targets of scripts/fuzz.sh. Only our own code is instrumented, so only our own code guides the fuzzer.
@MainActor func fuzzed(_ all: [Target]) -> [Target] {
    // A program cannot link another program, so these become libraries without the file of their entry point.
    let entryPoints = ["moonctl": "Moonctl.swift", "MoonraftServer": "Main.swift"]
    let programs = all.compactMap { program in
        entryPoints[program.name].map {
            Target.target(name: program.name, dependencies: program.dependencies, path: program.path, exclude: [$0])
        }
    }
    let libraries = all.filter { $0.type != .executable && !$0.isTest && $0.name != "MoonraftPrograms" } + programs
    let generated =
        ["MoonraftAdminWire", "MoonraftFormats", "MoonraftWire"] + all.map(\.name).filter { $0.hasSuffix("Messages") }
    for target in libraries where target.type != .system && !generated.contains(target.name) {
        target.swiftSettings = [.unsafeFlags(["-sanitize=fuzzer,address"])]
        target.cSettings =
            (target.cSettings ?? [])
            + [.unsafeFlags(["-fsanitize=fuzzer-no-link,address,undefined", "-fno-sanitize-recover=all", "-g"])]
    }
    let fuzzer = Target.executableTarget(
        name: "moonraft-fuzz",
        dependencies: resolved([
            "CLua", "CPlainLua", "CZstd", "Moonraft", "API", "APIOptions", "Accounts", "AdminWire", "Archive",
            "AuditSearch", "AuditView", "Base", "BlockingClient", "CommandKit", "Cryptography", "DNS", "Disk", "Doctor",
            "DoctorCommands", "Formats", "Gzip", "HTTPClient", "KVCodec", "MVCC", "Migration", "ModuleFixture",
            "ModuleKit", "Node", "Peering", "PluginHost", "PluginRuntime", "PluginSinks", "PluginTools", "RPC",
            "RaftCore", "RemoteSinks", "Replica", "Server", "Settings", "Snapshots", "StateMachine", "Storage", "TLS",
            "TOML", "Text", "Tracing", "Wire", "moonctl", logging, nio, nioEmbedded, nioPosix,
        ]),
        path: "Tests/Long/fuzz", exclude: ["README.md", "extremes.dict"],
        linkerSettings: [
            .unsafeFlags(["-sanitize=fuzzer,address", "-use-ld=lld", "-Xlinker", "--wrap=moonraft_crc32c"])
        ])
    return libraries + [fuzzer]
}
