// The bundled plugins pass their own tests, and editors know the Lua library with all that the modules add.

import MoonraftModuleKit
import MoonraftServer
import Testing

@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools
@testable import MoonraftTestBasics

@Suite struct BundledPluginTests {
    private let extensions = PluginExtensions(of: allModules)

    @Test func committedEditorTypesAreTheGeneratedOnes() throws {
        try Repository.expect("plugins/types/moonraft.lua", is: LuaTypes.generate(extensions))
    }

    @Test(arguments: ["auth", "key-validation", "json-schema", "audit-log", "change-feed", "metrics", "index"])
    func bundledPlugins(_ name: String) throws {
        let path = Repository.path("plugins/\(name)")
        let report = try PluginTestRunner.run(path: path, extensions: extensions)
        #expect(report.succeeded, "\(report.failures.map { "\($0.name): \($0.failure ?? "")" })")
        #expect(try PluginReports.check(path: path, extensions: extensions).contains(": ok\n"))
        #expect(try PluginReports.digest(path: path).hasPrefix("sha256:"))
    }
}
