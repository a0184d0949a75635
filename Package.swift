// swift-tools-version: 6.2
import PackageDescription

// The floors of the tree, from the ground up: each folder of Sources is a floor. A target may use the targets that stand
// before it here, and no others; `inOrder` refuses the rest. ARCHITECTURE.md says what each target is for.
let targets = inOrder([
    floor(
        "System",
        [
            .systemLibrary(name: "CNGHTTP2", pkgConfig: "libnghttp2", providers: [.apt(["libnghttp2-dev"])]),
            .systemLibrary(name: "CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
            .systemLibrary(name: "CLMDB", pkgConfig: "lmdb", providers: [.apt(["liblmdb-dev"])]),
            .systemLibrary(name: "CLuaSystem", pkgConfig: "lua5.4", providers: [.apt(["liblua5.4-dev"])]),
            .target(name: "CSupport", linkerSettings: [.linkedLibrary("crypt"), .linkedLibrary("resolv")]),
            .target(name: "CTerminal"),
            .target(name: "CLua", dependencies: ["CLuaSystem"]),
            .target(
                name: "CBuild",
                cSettings: [
                    .define("MOONRAFT_COMMIT", to: "\"\(Context.environment["MOONRAFT_COMMIT"] ?? "unknown")\"")
                ]),
            .target(name: "CConsole", exclude: ["pages"]),
            .target(name: "CCrypto", linkerSettings: [.linkedLibrary("crypto")]),
            .target(name: "CTLS", linkerSettings: [.linkedLibrary("ssl"), .linkedLibrary("crypto")]),
        ]),

    // Synchronous and deterministic: the simulator runs it unchanged.
    floor(
        "Core",
        [
            .target(name: "KVCodec"),
            .target(name: "RaftCore", dependencies: [deque]),
            .target(name: "MVCC", dependencies: ["KVCodec", "CSupport", deque]),
            .target(name: "StateMachine", dependencies: ["MVCC", "KVCodec", deque, heap]),
            .target(name: "Storage", dependencies: ["CLMDB", "CSupport", deque]),
            .target(name: "Bolt", dependencies: ["Storage"]),
            .target(name: "Replica", dependencies: ["RaftCore", "StateMachine", "MVCC", "Storage", "KVCodec", deque]),
        ]),

    // Threads, sockets, plugins and the API around the core.
    floor(
        "Server",
        [
            .target(name: "Cryptography", dependencies: ["CCrypto"]),
            .target(name: "Text"),
            .target(name: "Progress", dependencies: ["CTerminal", deque]),
            .target(name: "Metrics"),
            .target(name: "Events", dependencies: ["MVCC", "KVCodec"]),
            .target(name: "Limits"),
            .target(name: "Configuration", dependencies: ["Limits", "Text", logging, yams]),
            .target(name: "Wire", dependencies: [protobuf]),
            .target(name: "TLS", dependencies: ["CTLS", "CSupport", nio, nioPosix, nioLocks]),
            .target(
                name: "RPC",
                dependencies: [
                    "Limits", "Text", "CNGHTTP2", "CZlib", nio, nioPosix, nioHTTP1, nioWebSocket, nioLocks, deque,
                ]),
            .target(name: "JWT", dependencies: ["Cryptography", "Text", "Configuration"]),
            .target(
                name: "Plugins",
                dependencies: [
                    "StateMachine", "MVCC", "KVCodec", "JWT", "Cryptography", "Text", "CLua", "CSupport",
                    "Configuration", "Metrics", "RPC", "Storage", deque,
                ]),
            .target(
                name: "Outbound",
                dependencies: [
                    "Plugins", "RPC", "TLS", "Storage", "Cryptography", "Text", "CSupport", nio, nioPosix, nioHTTP1,
                    deque,
                ]),
            .target(
                name: "Peering",
                dependencies: [
                    "Replica", "RaftCore", "StateMachine", "Storage", "KVCodec", "CSupport", "Metrics", "Text", nio,
                    nioPosix, nioLocks,
                ]),
            .target(
                name: "Node",
                dependencies: [
                    "Replica", "RaftCore", "StateMachine", "MVCC", "Events", "Storage", "Bolt", "Metrics", "CSupport",
                    "Cryptography", "Text",
                ]),
            .target(
                name: "API",
                dependencies: [
                    "Node", "Peering", "Replica", "StateMachine", "MVCC", "Storage", "RPC", "Wire", "Plugins", "Events",
                    "KVCodec", "Metrics", "CSupport", "CConsole", "Configuration", "Text", "Cryptography",
                    logging, nio, nioPosix, protobuf, deque,
                ]),
            .executableTarget(
                name: "moonraft",
                dependencies: [
                    "API", "Node", "Peering", "Replica", "RaftCore", "StateMachine", "Events", "Plugins",
                    "Outbound", "Configuration", "JWT", "RPC", "TLS", "Metrics", "Progress", "Storage", "CSupport",
                    "CBuild", argumentParser, nio, nioPosix, logging,
                ]),
        ]),

    floor(
        "Tools",
        [
            .executableTarget(
                name: "moonctl",
                dependencies: [
                    "RPC", "TLS", "Text", "Wire", "CSupport", "Plugins", "Configuration", "Progress", "CTerminal",
                    "Bolt", "StateMachine", "KVCodec", "Cryptography", argumentParser, nio, nioPosix, protobuf,
                    "Storage", nioHTTP1, deque,
                ]),
            .target(
                name: "Simulation",
                dependencies: ["Replica", "RaftCore", "StateMachine", "MVCC", "Storage", "KVCodec", deque, heap]),
            .executableTarget(name: "moonraft-sim", dependencies: ["Simulation", argumentParser]),
        ]),
])

// Run-time checks of exclusive access to memory are costly on the path of a request. Debug builds keep them.
let requestPath: Set = ["KVCodec", "RaftCore", "MVCC", "StateMachine", "Replica", "RPC", "Node", "Plugins", "API"]
for target in targets where requestPath.contains(target.name) {
    target.swiftSettings = [.unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))]
}

let plainLua = Target.systemLibrary(name: "CPlainLua", path: "Tests/CPlainLua", pkgConfig: "lua5.4")

// Tests mirror the targets.
let tests: [Target] = [
    .testTarget(name: "CryptographyTests", dependencies: ["Cryptography"]),
    .testTarget(name: "TextTests", dependencies: ["Text"]),
    .testTarget(name: "ProgressTests", dependencies: ["Progress"]),
    .testTarget(name: "JWTTests", dependencies: ["JWT", "Cryptography", "Text"]),
    .testTarget(name: "KVCodecTests", dependencies: ["KVCodec"]),
    .testTarget(name: "MetricsTests", dependencies: ["Metrics"]),
    .testTarget(name: "EventsTests", dependencies: ["Events", "MVCC", "KVCodec"]),
    .testTarget(
        name: "NodeTests",
        dependencies: [
            "Node", "Replica", "RaftCore", "Storage", "Bolt", "Events", "MVCC", "StateMachine", "KVCodec", "CSupport",
            "Configuration",
        ]),
    .testTarget(name: "RaftCoreTests", dependencies: ["RaftCore"], exclude: ["testdata"]),
    .testTarget(name: "MVCCTests", dependencies: ["MVCC", "KVCodec", "CSupport"], exclude: ["testdata"]),
    .testTarget(name: "StateMachineTests", dependencies: ["StateMachine", "MVCC", "KVCodec"]),
    .testTarget(
        name: "SimulationTests", dependencies: ["Simulation", "Replica", "RaftCore", "StateMachine", "Storage"]),
    .testTarget(
        name: "ReplicaTests",
        dependencies: ["Replica", "RaftCore", "StateMachine", "MVCC", "Storage", "Simulation"]),
    .testTarget(name: "BoltTests", dependencies: ["Bolt", "Storage"]),
    .testTarget(name: "StorageTests", dependencies: ["Storage", "CSupport", "CLMDB"]),
    .testTarget(name: "ConfigurationTests", dependencies: ["Configuration", "Limits", logging]),
    .testTarget(name: "WireTests", dependencies: ["Wire", protobuf]),
    .testTarget(
        name: "PeeringTests",
        dependencies: ["Peering", "TLS", "Replica", "RaftCore", "StateMachine", "CSupport", nio, nioPosix, nioLocks]),
    .testTarget(name: "MoonctlTests", dependencies: ["moonctl", "Wire", "Configuration", argumentParser]),
    .testTarget(name: "TLSTests", dependencies: ["TLS", "RPC", nio, nioPosix, nioLocks]),
    .testTarget(name: "RPCTests", dependencies: ["RPC", "CNGHTTP2", "CZlib", nio, nioPosix, nioLocks, nioEmbedded]),
    .testTarget(
        name: "APITests",
        dependencies: [
            "API", "Node", "Replica", "StateMachine", "MVCC", "KVCodec", "Plugins", "Configuration", "RPC", "Wire",
            "Events", "Peering", logging, nio, protobuf,
        ]),
    .testTarget(name: "OutboundTests", dependencies: ["Outbound", "Plugins", "Text", nio, nioPosix, nioHTTP1]),
    .testTarget(
        name: "PluginsTests",
        dependencies: ["Plugins", "MVCC", "JWT", "Cryptography", "Text", "CLua", "CPlainLua", "Configuration"]),
]

let package = Package(
    name: "moonraft",
    products: [
        .executable(name: "moonraft", targets: ["moonraft"]),
        .executable(name: "moonctl", targets: ["moonctl"]),
        .executable(name: "moonraft-sim", targets: ["moonraft-sim"]),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.0"),
        .package(url: "https://github.com/apple/swift-protobuf", from: "1.39.0", traits: []),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.0"),
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-collections", from: "1.6.0"),
        .package(url: "https://github.com/jpsim/Yams", from: "6.2.2"),
    ],
    targets: targets + [plainLua] + tests
)

if Context.environment["MOONRAFT_FUZZ"] != nil {
    package.products = []
    package.targets = fuzzed(targets) + [plainLua]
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
var heap: Target.Dependency { .product(name: "HeapModule", package: "swift-collections") }
var yams: Target.Dependency { .product(name: "Yams", package: "Yams") }
var protobuf: Target.Dependency { .product(name: "SwiftProtobuf", package: "swift-protobuf") }
var logging: Target.Dependency { .product(name: "Logging", package: "swift-log") }

// MARK: Fuzzing

/// The targets of scripts/fuzz.sh. Only our own code is instrumented, so only our own code guides the fuzzer.
@MainActor func fuzzed(_ all: [Target]) -> [Target] {
    // A program cannot link another program, so moonctl becomes a library.
    let moonctl = all.filter { $0.name == "moonctl" }.map {
        Target.target(name: $0.name, dependencies: $0.dependencies, path: $0.path, exclude: ["Moonctl.swift"])
    }
    let libraries = all.filter { $0.type != .executable } + moonctl
    for target in libraries where target.type != .system && target.name != "Wire" {
        target.swiftSettings = [.unsafeFlags(["-sanitize=fuzzer,address"])]
        target.cSettings =
            (target.cSettings ?? [])
            + [.unsafeFlags(["-fsanitize=fuzzer-no-link,address,undefined", "-fno-sanitize-recover=all", "-g"])]
    }
    let fuzzer = Target.executableTarget(
        name: "moonraft-fuzz", dependencies: ["API", "Outbound", "TLS", "moonctl", "CPlainLua", nioEmbedded],
        path: "Tests/fuzz", exclude: ["README.md", "extremes.dict"],
        linkerSettings: [
            .unsafeFlags(["-sanitize=fuzzer,address", "-use-ld=lld", "-Xlinker", "--wrap=moonraft_crc32c"])
        ])
    return libraries + [fuzzer]
}

// MARK: Floors

/// The targets of one folder of Sources.
func floor(_ folder: String, _ targets: [Target]) -> [Target] {
    for target in targets { target.path = "Sources/\(folder)/\(target.name)" }
    return targets
}

/// All targets, if each uses only those before it.
func inOrder(_ floors: [[Target]]) -> [Target] {
    let targets = floors.flatMap { $0 }
    let names = Set(targets.map(\.name))
    var below: Set<String> = []
    for target in targets {
        for dependency in target.dependencies {
            guard case .byNameItem(let name, _) = dependency, names.contains(name) else { continue }
            if !below.contains(name) { fatalError("\(target.name) uses \(name), which does not stand below it") }
        }
        below.insert(target.name)
    }
    return targets
}
