// `moonraft plugin test|check|digest|types`: works on plugin packages without a node.

import Configuration
import FoundationEssentials
import Plugins

#if canImport(Glibc)
    import Glibc
#endif

/// The offline commands for plugin folders.
enum PluginVerb {
    static func run(_ arguments: [String]) throws {
        if arguments == ["types"] { return print(LuaTypes.generate(), terminator: "") }
        let rest = Array(arguments.dropFirst())
        let paths = rest.filter { !$0.hasPrefix("--") }
        guard !paths.isEmpty else {
            throw ConfigurationError(message: "name at least one plugin folder\n\(Usage.text)")
        }
        switch arguments.first {
        case "test": try test(paths, update: rest.contains("--update"))
        case "check": for path in paths { print(try PluginReports.check(path: path), terminator: "") }
        case "digest":
            for path in paths { print(try PluginReports.digest(path: path), terminator: "") }
        default: throw ConfigurationError(message: "unknown plugin verb\n\(Usage.text)")
        }
    }

    private static func test(_ paths: [String], update: Bool) throws {
        var passed = 0
        var failed = 0
        for path in paths {
            let report = try PluginTestRunner.run(path: path, updatesGolden: update)
            print(report.text, terminator: "")
            passed += report.cases.count - report.failures.count
            // A package without tests counts as a failure, because it has proven nothing.
            failed += report.cases.isEmpty ? 1 : report.failures.count
        }
        print("\(passed) passed, \(failed) failed")
        if failed > 0 { exit(1) }
    }
}
