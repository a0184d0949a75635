// swift-tools-version: 6.2
import PackageDescription

/// What the interface of modules imports. Each module may import these targets too.
let kitDependencies: [Target.Dependency] = [
    "MoonraftAPI", "MoonraftAdminWire", "MoonraftBase", "MoonraftFormats", "MoonraftMVCC", "MoonraftMetrics",
    "MoonraftNode",
    "MoonraftPeering", "MoonraftPluginHost", "MoonraftPluginRuntime", "MoonraftReplica", "MoonraftSettings",
    "MoonraftStateMachine", "MoonraftTLS", "MoonraftThreads", "MoonraftWire", argumentParser, logging, nio, protobuf,
]

/// The features in Sources/Modules. Sources/Programs/moonraft/Main.swift puts them into the server.
let modules = [
    module(
        "Archive",
        [
            "CMoonraftCurl", "CMoonraftSupport", "CMoonraftZstd", "MoonraftBolt", "MoonraftCryptography",
            "MoonraftDisk", "MoonraftKVCodec", "MoonraftMember", "MoonraftProgress", "MoonraftRaftCore",
            "MoonraftSnapshots", "MoonraftStorage", "MoonraftTOML", "MoonraftText", "MoonraftUpgrade",
        ], exclude: ["archive.proto"]),
    module(
        "Migration",
        [
            "CMoonraftSupport", "MoonraftBolt", "MoonraftDisk", "MoonraftKVCodec", "MoonraftProgress",
            "MoonraftRaftCore", "MoonraftSnapshots", "MoonraftText",
        ]),
    module(
        "ManagedMembership",
        [
            "CMoonraftSupport", "MoonraftDisk", "MoonraftMember", "MoonraftRPC", "MoonraftRaftCore", "MoonraftTOML",
            "MoonraftText", nioPosix,
        ]),
    module("ReplicatedSettings", ["MoonraftAPIOptions", "MoonraftRPC", "MoonraftTOML"], exclude: ["history.proto"]),
    module(
        "Console", ["MoonraftAuditSearch", "MoonraftRPC", "MoonraftTOML"],
        exclude: ["console.proto"],
        embedsFiles: true),
    module(
        "Inspection",
        ["MoonraftAuditSearch", "MoonraftAuditView", "MoonraftKVCodec", "MoonraftRPC", "MoonraftText"],
        exclude: ["auditors.proto"]),
    module(
        "RemoteSinks",
        [
            "CMoonraftCurl", "CMoonraftSupport", "MoonraftCryptography", "MoonraftDNS", "MoonraftDisk", "MoonraftGzip",
            "MoonraftHTTPClient", "MoonraftLogging", "MoonraftPluginSinks", "MoonraftProgress", "MoonraftText", deque,
            nioPosix,
        ], exclude: ["sinks.proto"]),
    module(
        "SignOn",
        ["CMoonraftCurl", "MoonraftCryptography", "MoonraftHTTPClient", "MoonraftPluginSinks", "MoonraftText"]),
    module(
        "Providers",
        ["CMoonraftCurl", "MoonraftHTTPClient", "MoonraftLogging", "MoonraftPluginSinks", "MoonraftProgress", deque]),
    module(
        "Doctor",
        [
            "MoonraftCryptography", "MoonraftDisk", "MoonraftKVCodec", "MoonraftProgress",
            "MoonraftRPC", "MoonraftRaftCore", "MoonraftText", deque,
        ]),
    module(
        "Tracing",
        ["CMoonraftCurl", "CMoonraftSupport", "MoonraftProgress", "MoonraftRPC", "MoonraftTOML", "MoonraftText"],
        exclude: ["otlp.proto"]),
]

// A target lists exactly the modules that it imports (scripts/check-targets.py).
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
    targets: [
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
        .target(name: "CMoonraftCrypto", path: "Sources/System/CCrypto", linkerSettings: [.linkedLibrary("crypto")]),
        .target(
            name: "CMoonraftCurl", path: "Sources/System/CCurl",
            linkerSettings: [.linkedLibrary("curl"), .linkedLibrary("expat")]),
        .systemLibrary(
            name: "CMoonraftLMDB", path: "Sources/System/CLMDB"),
        .systemLibrary(name: "CMoonraftLZ4", path: "Sources/System/CLZ4"),
        .target(
            name: "CMoonraftLua", path: "Sources/System/CLua",
            exclude: ["formats", "schema"],
            linkerSettings: [.linkedLibrary("lua5.4"), .linkedLibrary("pcre2-8"), .linkedLibrary("yaml")]),
        .systemLibrary(
            name: "CMoonraftNGHTTP2",
            path: "Sources/System/CNGHTTP2"),
        .target(
            name: "CMoonraftSupport",
            path: "Sources/System/CSupport",
            linkerSettings: [.linkedLibrary("crypt"), .linkedLibrary("resolv")]),
        .target(
            name: "CMoonraftTLS",
            path: "Sources/System/CTLS",
            linkerSettings: [.linkedLibrary("ssl"), .linkedLibrary("crypto")]),
        .target(name: "CMoonraftTerminal", path: "Sources/System/CTerminal"),
        .systemLibrary(name: "CMoonraftYAML", path: "Sources/System/CYAML"),
        .systemLibrary(
            name: "CMoonraftZlib", path: "Sources/System/CZlib"),
        .systemLibrary(name: "CMoonraftZstd", path: "Sources/System/CZstd"),

        // Support: basic types, generated messages, threads, text, cryptography, TLS, metrics and logging.
        .target(
            name: "MoonraftAccounts", dependencies: ["MoonraftTOML", "MoonraftText", "MoonraftWire"],
            path: "Sources/Support/Accounts"),
        .target(
            name: "MoonraftAdminWire", dependencies: ["MoonraftWire", protobuf], path: "Sources/Support/AdminWire"),
        .target(name: "MoonraftBase", path: "Sources/Support/Base"),
        .target(
            name: "MoonraftCryptography",
            dependencies: ["CMoonraftCrypto", "MoonraftText"],
            path: "Sources/Support/Cryptography"),
        .target(
            name: "MoonraftDNS",
            dependencies: ["CMoonraftSupport", "MoonraftThreads", nio, nioLocks, nioPosix],
            path: "Sources/Support/DNS"),
        .target(
            name: "MoonraftFormats", dependencies: ["MoonraftWire", protobuf], path: "Sources/Support/Formats"),
        .target(name: "MoonraftGoText", dependencies: ["MoonraftBase"], path: "Sources/Support/GoText"),
        .target(name: "MoonraftGzip", dependencies: ["CMoonraftZlib"], path: "Sources/Support/Gzip"),
        .target(
            name: "MoonraftHTTPClient", dependencies: ["CMoonraftCurl", "MoonraftText"],
            path: "Sources/Support/HTTPClient"),
        .target(
            name: "MoonraftLogging", dependencies: ["MoonraftBase", "MoonraftMetrics", "MoonraftText", logging],
            path: "Sources/Support/Logging"),
        .target(
            name: "MoonraftMetrics",
            dependencies: ["MoonraftBase"],
            path: "Sources/Support/Metrics"),
        .target(
            name: "MoonraftProgress", dependencies: ["CMoonraftTerminal", deque], path: "Sources/Support/Progress"),
        .target(
            name: "MoonraftText",
            dependencies: ["MoonraftBase"],
            path: "Sources/Support/Text"),
        .target(
            name: "MoonraftThreads", dependencies: ["CMoonraftSupport", "MoonraftBase"],
            path: "Sources/Support/Threads"),
        .target(
            name: "MoonraftTLS",
            dependencies: [
                "CMoonraftSupport", "CMoonraftTLS", "MoonraftBase", "MoonraftMetrics", "MoonraftText",
                "MoonraftThreads",
                nio, nioPosix,
            ], path: "Sources/Support/TLS"),
        .target(
            name: "MoonraftTOML",
            dependencies: ["MoonraftBase", "MoonraftText"],
            path: "Sources/Support/TOML"),
        .target(
            name: "MoonraftWire", dependencies: [protobuf], path: "Sources/Support/Wire"),

        // Core: Raft, the store, and the threads and connections that make a node of them.
        .target(
            name: "MoonraftSnapshots",
            dependencies: [
                "CMoonraftSupport", "MoonraftBase", "MoonraftBolt", "MoonraftCryptography", "MoonraftDisk",
                "MoonraftFormats", "MoonraftKVCodec", "MoonraftMVCC", "MoonraftNode", "MoonraftRaftCore",
                "MoonraftReplica", "MoonraftStateMachine", "MoonraftStorage", "MoonraftText", "MoonraftThreads",
                "MoonraftUpgrade", "MoonraftWire",
            ], path: "Sources/Core/Snapshots"),
        .target(
            name: "MoonraftUpgrade",
            dependencies: [
                "CMoonraftZstd", "MoonraftDisk", "MoonraftFormats", "MoonraftKVCodec", "MoonraftStateMachine",
                "MoonraftStorage", "MoonraftWire",
            ], path: "Sources/Core/Upgrade"),
        .target(name: "MoonraftBolt", dependencies: ["MoonraftDisk"], path: "Sources/Core/Bolt"),
        .target(
            name: "MoonraftDisk", dependencies: ["CMoonraftSupport"], path: "Sources/Core/Disk"),
        .target(name: "MoonraftKVCodec", path: "Sources/Core/KVCodec"),
        .target(
            name: "MoonraftMVCC",
            dependencies: ["CMoonraftSupport", "MoonraftBase", "MoonraftKVCodec", deque, heap],
            path: "Sources/Core/MVCC"),
        .target(
            name: "MoonraftNode",
            dependencies: [
                "CMoonraftSupport", "MoonraftBase", "MoonraftCryptography", "MoonraftDNS", "MoonraftDisk",
                "MoonraftKVCodec", "MoonraftMVCC", "MoonraftMetrics", "MoonraftRaftCore", "MoonraftReplica",
                "MoonraftStateMachine", "MoonraftStorage", "MoonraftText", "MoonraftThreads", "MoonraftUpgrade", deque,
            ],
            path: "Sources/Core/Node"),
        .target(
            name: "MoonraftPeering",
            dependencies: [
                "CMoonraftSupport", "MoonraftBase", "MoonraftCryptography", "MoonraftDNS", "MoonraftDisk",
                "MoonraftFormats", "MoonraftMetrics", "MoonraftRaftCore", "MoonraftReplica", "MoonraftStateMachine",
                "MoonraftText", "MoonraftThreads", "MoonraftWire", nio, nioLocks, nioPosix,
            ],
            path: "Sources/Core/Peering"),
        .target(
            name: "MoonraftRaftCore",
            dependencies: ["MoonraftBase", deque],
            path: "Sources/Core/RaftCore"),
        .target(
            name: "MoonraftReplica",
            dependencies: [
                "MoonraftBase", "MoonraftDisk", "MoonraftFormats", "MoonraftMVCC", "MoonraftRaftCore",
                "MoonraftStateMachine", "MoonraftStorage", "MoonraftWire", deque,
            ],
            path: "Sources/Core/Replica"),
        .target(
            name: "MoonraftStateMachine",
            dependencies: [
                "CMoonraftSupport", "MoonraftBase", "MoonraftFormats", "MoonraftKVCodec", "MoonraftMVCC",
                "MoonraftWire", deque, hashTree, heap, protobuf,
            ],
            path: "Sources/Core/StateMachine"),
        .target(
            name: "MoonraftStorage",
            dependencies: [
                "CMoonraftLMDB", "CMoonraftLZ4", "CMoonraftSupport", "MoonraftBase", "MoonraftDisk",
                "MoonraftKVCodec",
                deque,
            ],
            path: "Sources/Core/Storage"),

        // Lua: the runtime of plugins, its host in a member, and its tools.
        .target(
            name: "MoonraftAuditSearch",
            dependencies: ["MoonraftPluginRuntime", "MoonraftPluginSinks", "MoonraftText", deque],
            path: "Sources/Lua/AuditSearch"),
        .target(
            name: "MoonraftAuditView", dependencies: ["MoonraftText"], path: "Sources/Lua/AuditView"),
        .target(
            name: "MoonraftPluginHost",
            dependencies: [
                "MoonraftAdminWire", "MoonraftBase", "MoonraftDisk", "MoonraftKVCodec", "MoonraftLogging",
                "MoonraftMVCC",
                "MoonraftMetrics", "MoonraftNode", "MoonraftPluginRuntime", "MoonraftPluginSinks", "MoonraftRPC",
                "MoonraftReplica", "MoonraftStateMachine", "MoonraftText", "MoonraftThreads", "MoonraftWire", deque,
                logging, nio,
            ],
            path: "Sources/Lua/PluginHost"),
        .target(
            name: "MoonraftPluginRuntime",
            dependencies: [
                "CMoonraftLua", "CMoonraftSupport", "MoonraftBase", "MoonraftCryptography", "MoonraftKVCodec",
                "MoonraftLogging", "MoonraftMVCC", "MoonraftMetrics", "MoonraftPluginSinks", "MoonraftStateMachine",
                "MoonraftTOML", "MoonraftText", "MoonraftThreads", "MoonraftWire", orderedCollections,
            ],
            path: "Sources/Lua/Runtime"),
        .target(
            name: "MoonraftPluginSinks",
            dependencies: [
                "CMoonraftSupport", "CMoonraftZlib", "MoonraftBase", "MoonraftCryptography", "MoonraftDisk",
                "MoonraftText", "MoonraftThreads", deque,
            ], path: "Sources/Lua/Sinks"),
        .target(
            name: "MoonraftPluginTools",
            dependencies: [
                "CMoonraftLua", "MoonraftBase", "MoonraftCryptography", "MoonraftLogging", "MoonraftPluginRuntime",
                "MoonraftPluginSinks", "MoonraftStateMachine", "MoonraftTOML", "MoonraftText",
            ],
            path: "Sources/Lua/Tools"),

        // EtcdAPI: the gRPC server, and etcd's services on it.
        .target(
            name: "MoonraftAPI",
            dependencies: [
                "CMoonraftSupport", "MoonraftAPIOptions", "MoonraftAdminWire", "MoonraftSnapshots", "MoonraftBase",
                "MoonraftBolt", "MoonraftCryptography", "MoonraftDisk", "MoonraftGzip", "MoonraftKVCodec",
                "MoonraftMVCC", "MoonraftMetrics", "MoonraftNode", "MoonraftPeering", "MoonraftPluginHost",
                "MoonraftPluginRuntime", "MoonraftRPC", "MoonraftReplica", "MoonraftStateMachine", "MoonraftStorage",
                "MoonraftText", "MoonraftThreads", "MoonraftWire", deque, logging, nio, nioHTTP1, nioLocks, nioPosix,
                protobuf,
            ], path: "Sources/EtcdAPI/API"),
        .target(
            name: "MoonraftAPIOptions", dependencies: ["MoonraftPeering", "MoonraftRPC", nio],
            path: "Sources/EtcdAPI/APIOptions"),
        .target(
            name: "MoonraftRPC",
            dependencies: [
                "CMoonraftNGHTTP2", "MoonraftBase", "MoonraftGzip", "MoonraftText", deque, heap, nio, nioHTTP1,
                nioLocks, nioPosix, nioWebSocket,
            ],
            path: "Sources/EtcdAPI/RPC"),

        // Server: the settings, the interface of modules, and the process that puts a member together.
        .target(
            name: "MoonraftMember",
            dependencies: [
                "CMoonraftBuild", "CMoonraftSupport", "MoonraftAPI", "MoonraftAPIOptions", "MoonraftAccounts",
                "MoonraftAdminWire", "MoonraftAuditSearch", "MoonraftAuditView", "MoonraftSnapshots", "MoonraftBase",
                "MoonraftBolt", "MoonraftCryptography", "MoonraftDNS", "MoonraftDisk", "MoonraftLogging",
                "MoonraftMetrics", "MoonraftModuleKit", "MoonraftNode", "MoonraftPeering", "MoonraftPluginHost",
                "MoonraftPluginRuntime", "MoonraftPluginSinks", "MoonraftPluginTools", "MoonraftProgress",
                "MoonraftRPC", "MoonraftRaftCore", "MoonraftReplica", "MoonraftSettings", "MoonraftStateMachine",
                "MoonraftStorage", "MoonraftTLS", "MoonraftTOML", "MoonraftText", "MoonraftThreads", "MoonraftUpgrade",
                "MoonraftWire", argumentParser, logging, nio, nioPosix, protobuf,
            ], path: "Sources/Server/Member"),
        .target(name: "MoonraftModuleKit", dependencies: kitDependencies, path: "Sources/Server/ModuleKit"),
        .target(
            name: "MoonraftSettings",
            dependencies: [
                "CMoonraftYAML", "MoonraftAPIOptions", "MoonraftBase", "MoonraftCryptography", "MoonraftDNS",
                "MoonraftDisk", "MoonraftLogging", "MoonraftNode", "MoonraftPeering", "MoonraftPluginRuntime",
                "MoonraftRPC", "MoonraftReplica", "MoonraftStateMachine", "MoonraftStorage", "MoonraftTOML",
                "MoonraftText", "MoonraftThreads", nio,
            ], path: "Sources/Server/Settings"),

        // Client: the library for Swift programs. Of our targets, it uses only the generated messages, and TLS if a trait asks for it.
        .target(
            name: "Moonraft",
            dependencies: [
                "MoonraftBase", "MoonraftWire", asyncAlgorithms, grpc, grpcTransport, logging, metrics, nio, nioHTTP2,
                nioPosix, nioSSL, nioTLS, openSSL, protobuf, serviceLifecycle, tracing,
            ],
            path: "Sources/Client/Moonraft"),
        .target(
            name: "MoonraftTesting",
            dependencies: ["Moonraft", nio, nioPosix, subprocess, system],
            path: "Sources/Client/Testing"),

        // Programs
        .target(name: "MoonraftPrograms", dependencies: ["MoonraftServer", "moonctl"], path: "Sources/Programs/Both"),
        .executableTarget(
            name: "moonctl",
            dependencies: [
                "CMoonraftCurl", "CMoonraftSupport", "CMoonraftTerminal", "Moonraft", "MoonraftAccounts",
                "MoonraftAdminWire", "MoonraftAuditView", "MoonraftBase", "MoonraftBolt", "MoonraftCryptography",
                "MoonraftDNS", "MoonraftDisk", "MoonraftFormats", "MoonraftGoText", "MoonraftKVCodec", "MoonraftMVCC",
                "MoonraftMetrics", "MoonraftProgress", "MoonraftStateMachine", "MoonraftTLS", "MoonraftTOML",
                "MoonraftText", "MoonraftWire", argumentParser, asyncAlgorithms, deque, logging, nio, nioPosix,
                protobuf,
            ], path: "Sources/Programs/moonctl"),
        // On a file system that ignores case, a target "moonraft" would share its build directory with the library.
        .executableTarget(
            name: "MoonraftServer", dependencies: ["MoonraftMember"] + modules.map { .target(name: $0[0].name) },
            path: "Sources/Programs/moonraft"),

        // Tests
        .target(
            name: "MoonraftSimulation",
            dependencies: [
                "MoonraftBase", "MoonraftDisk", "MoonraftKVCodec", "MoonraftMVCC", "MoonraftRaftCore",
                "MoonraftReplica", "MoonraftStateMachine", "MoonraftStorage", deque, heap,
            ],
            path: "Tests/Simulator/Simulation"),
        .executableTarget(
            name: "moonraft-sim",
            dependencies: ["MoonraftBase", "MoonraftSimulation", argumentParser],
            path: "Tests/Simulator/moonraft-sim"),
        .executableTarget(name: "moonraft-bare", dependencies: ["MoonraftMember"], path: "Tests/Support/moonraft-bare"),
        .target(
            name: "MoonraftBlockingClient",
            dependencies: ["MoonraftBase", "MoonraftRPC", "MoonraftText", deque, nio, nioHTTP2, nioLocks, nioPosix],
            path: "Tests/Support/BlockingClient"),
        .systemLibrary(name: "CMoonraftPlainLua", path: "Tests/Support/CPlainLua"),
        .systemLibrary(name: "CMoonraftSpawn", path: "Tests/Support/CSpawn"),
        .target(
            name: "MoonraftModuleFixture",
            dependencies: [
                "MoonraftAPI", "MoonraftArchive", "MoonraftConsole", "MoonraftDoctor", "MoonraftInspection",
                "MoonraftManagedMembership", "MoonraftMigration", "MoonraftModuleKit", "MoonraftPeering",
                "MoonraftPluginRuntime", "MoonraftProviders", "MoonraftRPC", "MoonraftRemoteSinks", "MoonraftReplica",
                "MoonraftReplicatedSettings", "MoonraftSettings", "MoonraftSignOn", "MoonraftStateMachine",
                "MoonraftTracing", logging, nio,
            ], path: "Tests/Support/ModuleFixture"),
        .target(name: "MoonraftShell", dependencies: ["CMoonraftSpawn"], path: "Tests/Support/Shell"),
        .target(name: "MoonraftTestScale", path: "Tests/Support/Scale"),
        .testTarget(
            name: "MoonraftAPITests",
            dependencies: [
                "MoonraftAPI", "MoonraftAPIOptions", "MoonraftAdminWire", "MoonraftBase", "MoonraftBlockingClient",
                "MoonraftConsole", "MoonraftDoctor", "MoonraftKVCodec", "MoonraftMVCC", "MoonraftMetrics",
                "MoonraftMigration", "MoonraftModuleFixture", "MoonraftModuleKit", "MoonraftNode", "MoonraftPeering",
                "MoonraftPluginHost", "MoonraftPluginRuntime", "MoonraftPluginTools", "MoonraftRPC",
                "MoonraftRemoteSinks", "MoonraftReplica", "MoonraftSettings", "MoonraftSignOn", "MoonraftStateMachine",
                "MoonraftTOML", "MoonraftThreads", "MoonraftWire", logging, nio, nioEmbedded, nioLocks, protobuf,
            ], path: "Tests/Unit/EtcdAPI/API"),
        .testTarget(
            name: "MoonraftBackupTests",
            dependencies: [
                "CMoonraftSupport", "MoonraftArchive", "MoonraftBase", "MoonraftBolt", "MoonraftCryptography",
                "MoonraftDisk", "MoonraftKVCodec", "MoonraftMigration", "MoonraftNode", "MoonraftRaftCore",
                "MoonraftReplica", "MoonraftSnapshots", "MoonraftStateMachine", "MoonraftStorage", "MoonraftTestScale",
                "MoonraftText", "MoonraftThreads", "MoonraftWire",
            ], path: "Tests/Unit/Modules/Archive"),
        .testTarget(
            name: "MoonraftBoltTests", dependencies: ["MoonraftBolt", "MoonraftDisk"], path: "Tests/Unit/Core/Bolt"),
        .testTarget(
            name: "MoonraftCryptographyTests",
            dependencies: ["MoonraftCryptography", "MoonraftText"],
            path: "Tests/Unit/Support/Cryptography"),
        .testTarget(
            name: "MoonraftDNSTests", dependencies: ["MoonraftDNS", nio, nioLocks, nioPosix],
            path: "Tests/Unit/Support/DNS"),
        .testTarget(
            name: "MoonraftDoctorTests",
            dependencies: [
                "MoonraftAPI", "MoonraftAdminWire", "MoonraftArchive", "MoonraftBase", "MoonraftDoctor",
                "MoonraftMetrics", "MoonraftMigration", "MoonraftModuleKit", "MoonraftProviders", "MoonraftRPC",
                "MoonraftRemoteSinks",
                "MoonraftReplica", "MoonraftSettings", "MoonraftTracing", "MoonraftWire", logging,
            ], path: "Tests/Unit/Modules/Doctor"),
        .testTarget(
            name: "MoonraftTracingTests", dependencies: ["MoonraftSettings", "MoonraftTracing"],
            path: "Tests/Unit/Modules/Tracing"),
        .testTarget(name: "MoonraftBaseTests", dependencies: ["MoonraftBase"], path: "Tests/Unit/Support/Base"),
        .testTarget(name: "MoonraftKVCodecTests", dependencies: ["MoonraftKVCodec"], path: "Tests/Unit/Core/KVCodec"),
        .testTarget(
            name: "MoonraftLibraryTests",
            dependencies: [
                "Moonraft", "MoonraftTesting", "MoonraftWire", inMemoryTracing, logging, metrics, metricsTestKit, nio,
                nioPosix, serviceLifecycle, subprocess, tracing,
            ],
            path: "Tests/Unit/Client/Moonraft",
            exclude: ["testdata"]),
        .testTarget(
            name: "MoonraftLoggingTests", dependencies: ["MoonraftLogging", logging], path: "Tests/Unit/Support/Logging"
        ),
        .testTarget(
            name: "MoonraftMVCCTests",
            dependencies: ["MoonraftKVCodec", "MoonraftMVCC", "MoonraftTestScale"],
            path: "Tests/Unit/Core/MVCC",
            exclude: ["testdata"]),
        .testTarget(
            name: "MoonraftMetricsTests", dependencies: ["MoonraftMetrics"], path: "Tests/Unit/Support/Metrics"),
        .testTarget(
            name: "MoonctlTests",
            dependencies: [
                "Moonraft", "MoonraftAdminWire", "MoonraftBase", "MoonraftBolt", "MoonraftCryptography", "MoonraftDisk",
                "MoonraftGoText", "MoonraftKVCodec", "MoonraftRPC", "MoonraftShell", "MoonraftStateMachine",
                "MoonraftTOML", "MoonraftText", "MoonraftWire", "moonctl", argumentParser, nioPosix, protobuf,
            ],
            path: "Tests/Unit/Programs/moonctl"),
        .testTarget(
            name: "MoonraftNodeTests",
            dependencies: [
                "CMoonraftSupport", "MoonraftArchive", "MoonraftBase", "MoonraftDNS", "MoonraftDisk", "MoonraftKVCodec",
                "MoonraftMVCC", "MoonraftNode", "MoonraftRaftCore", "MoonraftReplica", "MoonraftSnapshots",
                "MoonraftStateMachine", "MoonraftStorage", "MoonraftText", "MoonraftThreads",
            ], path: "Tests/Unit/Core/Node"),
        .testTarget(
            name: "MoonraftPeeringTests",
            dependencies: [
                "CMoonraftSupport", "MoonraftBase", "MoonraftDNS", "MoonraftDisk", "MoonraftFormats", "MoonraftPeering",
                "MoonraftRaftCore", "MoonraftReplica", "MoonraftStateMachine", "MoonraftTLS", "MoonraftTestScale", nio,
                nioLocks, nioPosix,
            ],
            path: "Tests/Unit/Core/Peering"),
        .testTarget(
            name: "MoonraftPluginRuntimeTests",
            dependencies: [
                "CMoonraftLua", "CMoonraftPlainLua", "CMoonraftSupport", "MoonraftAuditSearch", "MoonraftAuditView",
                "MoonraftBase", "MoonraftCryptography", "MoonraftHTTPClient", "MoonraftKVCodec", "MoonraftLogging",
                "MoonraftMVCC", "MoonraftMigration", "MoonraftModuleFixture", "MoonraftPluginRuntime",
                "MoonraftPluginSinks", "MoonraftPluginTools", "MoonraftProviders", "MoonraftRPC", "MoonraftRemoteSinks",
                "MoonraftSignOn", "MoonraftStateMachine", "MoonraftTOML", "MoonraftText",
            ], path: "Tests/Unit/Lua/Runtime"),
        .testTarget(
            name: "MoonraftRemoteSinksTests",
            dependencies: [
                "MoonraftBase", "MoonraftCryptography", "MoonraftDNS", "MoonraftHTTPClient", "MoonraftLogging",
                "MoonraftPluginSinks", "MoonraftRemoteSinks", "MoonraftText", "MoonraftThreads", nio, nioHTTP1,
                nioPosix,
            ], path: "Tests/Unit/Modules/RemoteSinks"),
        .testTarget(
            name: "MoonraftProgressTests", dependencies: ["MoonraftProgress"], path: "Tests/Unit/Support/Progress"),
        .testTarget(
            name: "MoonraftRPCTests",
            dependencies: [
                "CMoonraftNGHTTP2", "CMoonraftZlib", "MoonraftBase", "MoonraftBlockingClient",
                "MoonraftGzip", "MoonraftRPC", "MoonraftTestScale", nio, nioEmbedded, nioHTTP1, nioLocks, nioPosix,
            ],
            path: "Tests/Unit/EtcdAPI/RPC"),
        .testTarget(
            name: "MoonraftRaftCoreTests",
            dependencies: ["MoonraftBase", "MoonraftRaftCore", "MoonraftTestScale"],
            path: "Tests/Unit/Core/RaftCore",
            exclude: ["testdata"]),
        .testTarget(
            name: "MoonraftReplicaTests",
            dependencies: [
                "MoonraftBase", "MoonraftKVCodec", "MoonraftMVCC", "MoonraftRaftCore", "MoonraftReplica",
                "MoonraftSimulation", "MoonraftStateMachine", "MoonraftStorage", "MoonraftText",
            ],
            path: "Tests/Unit/Core/Replica"),
        .testTarget(
            name: "MoonraftSettingsTests",
            dependencies: [
                "MoonraftArchive", "MoonraftBase", "MoonraftDNS", "MoonraftLogging", "MoonraftModuleFixture",
                "MoonraftReplicatedSettings", "MoonraftSettings", "MoonraftStateMachine", "MoonraftTOML",
                "MoonraftText", logging,
            ], path: "Tests/Unit/Server/Settings"),
        .testTarget(
            name: "MoonraftSimulationTests",
            dependencies: [
                "MoonraftBase", "MoonraftDisk", "MoonraftRaftCore", "MoonraftReplica", "MoonraftSimulation",
                "MoonraftStateMachine", "MoonraftTestScale",
            ],
            path: "Tests/Simulator/SimulationTests"),
        .testTarget(
            name: "MoonraftStateMachineTests",
            dependencies: [
                "MoonraftBase", "MoonraftFormats", "MoonraftKVCodec", "MoonraftMVCC", "MoonraftStateMachine",
                "MoonraftTestScale", "MoonraftUpgrade", "MoonraftWire",
            ],
            path: "Tests/Unit/Core/StateMachine"),
        .testTarget(
            name: "MoonraftStorageTests",
            dependencies: [
                "CMoonraftLMDB", "CMoonraftSupport", "MoonraftBase", "MoonraftDisk", "MoonraftKVCodec",
                "MoonraftStorage", "MoonraftTestScale",
            ],
            path: "Tests/Unit/Core/Storage"),
        .testTarget(
            name: "MoonraftTLSTests",
            dependencies: [
                "MoonraftBlockingClient", "MoonraftRPC", "MoonraftShell", "MoonraftTLS", nio, nioLocks, nioPosix,
            ],
            path: "Tests/Unit/Support/TLS"),
        .testTarget(name: "MoonraftTextTests", dependencies: ["MoonraftText"], path: "Tests/Unit/Support/Text"),
        .testTarget(
            name: "MoonraftThreadsTests", dependencies: ["MoonraftThreads"], path: "Tests/Unit/Support/Threads"),
        .testTarget(
            name: "MoonraftWireTests", dependencies: ["MoonraftWire", protobuf], path: "Tests/Unit/Support/Wire"),
    ] + modules.joined()
)

// Tests that import a deleted module are left out, so that the programs still build. scripts/check-targets.py names them.
while let index = package.targets.firstIndex(where: { $0.path?.hasPrefix("Tests/") == true && lacksDependency($0) }) {
    package.targets.remove(at: index)
}

if Context.environment["MOONRAFT_FUZZ"] != nil {
    package.products = []
    package.targets = fuzzed(package.targets)
}

/// The targets of a module.
///
/// - Parameters:
///   - dependencies: what it imports besides `kitDependencies`.
///   - exclude: its files that are not Swift, besides README.md.
///   - embedsFiles: whether it has a directory `Files`, whose C code embeds `Files/pages` in the program.
@MainActor func module(
    _ name: String, _ dependencies: [Target.Dependency] = [], exclude: [String] = [], embedsFiles: Bool = false
) -> [Target] {
    let path = "Sources/Modules/\(name)"
    let files: [Target] =
        embedsFiles ? [.target(name: "CMoonraft\(name)", path: "\(path)/Files", exclude: ["pages"])] : []
    let code = Target.target(
        name: "Moonraft\(name)",
        dependencies: ["MoonraftModuleKit"] + kitDependencies + dependencies + files.map { .target(name: $0.name) },
        path: path, exclude: ["README.md"] + exclude + (embedsFiles ? ["Files"] : []))
    return [code] + files
}

@MainActor func lacksDependency(_ target: Target) -> Bool {
    target.dependencies.contains { dependency in
        guard case .byNameItem(let name, _) = dependency else { return false }
        return !package.targets.contains { $0.name == name }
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
    // A program cannot link another program, so moonctl becomes a library.
    let moonctl = all.filter { $0.name == "moonctl" }.map {
        Target.target(name: $0.name, dependencies: $0.dependencies, path: $0.path, exclude: ["Moonctl.swift"])
    }
    let libraries = all.filter { $0.type != .executable && !$0.isTest && $0.name != "MoonraftPrograms" } + moonctl
    let generated = ["MoonraftAdminWire", "MoonraftFormats", "MoonraftWire"]
    for target in libraries where target.type != .system && !generated.contains(target.name) {
        target.swiftSettings = [.unsafeFlags(["-sanitize=fuzzer,address"])]
        target.cSettings =
            (target.cSettings ?? [])
            + [.unsafeFlags(["-fsanitize=fuzzer-no-link,address,undefined", "-fno-sanitize-recover=all", "-g"])]
    }
    let fuzzer = Target.executableTarget(
        name: "moonraft-fuzz",
        dependencies: [
            "CMoonraftLua", "CMoonraftPlainLua", "CMoonraftZstd", "Moonraft", "MoonraftAPI", "MoonraftAPIOptions",
            "MoonraftAccounts", "MoonraftAdminWire", "MoonraftArchive", "MoonraftAuditSearch", "MoonraftAuditView",
            "MoonraftBase", "MoonraftBlockingClient", "MoonraftCryptography", "MoonraftDNS", "MoonraftDisk",
            "MoonraftDoctor", "MoonraftFormats", "MoonraftGzip", "MoonraftHTTPClient", "MoonraftKVCodec",
            "MoonraftMVCC", "MoonraftMigration", "MoonraftModuleFixture", "MoonraftNode", "MoonraftPeering",
            "MoonraftPluginHost", "MoonraftPluginRuntime", "MoonraftPluginSinks", "MoonraftPluginTools", "MoonraftRPC",
            "MoonraftRaftCore", "MoonraftRemoteSinks", "MoonraftReplica", "MoonraftSettings", "MoonraftSnapshots",
            "MoonraftStateMachine", "MoonraftStorage", "MoonraftTLS", "MoonraftTOML", "MoonraftText", "MoonraftTracing",
            "MoonraftWire", "moonctl", logging, nio, nioEmbedded, nioPosix,
        ],
        path: "Tests/Long/fuzz", exclude: ["README.md", "extremes.dict"],
        linkerSettings: [
            .unsafeFlags(["-sanitize=fuzzer,address", "-use-ld=lld", "-Xlinker", "--wrap=moonraft_crc32c"])
        ])
    return libraries + [fuzzer]
}
