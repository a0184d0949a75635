// Property: `plugin new` makes a package that is ready to push, and never touches what exists. Method: every template,
// written to a temporary directory.

import Foundation
import MoonraftPluginTools
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct PluginTemplateTests {
    @Test(arguments: PluginTemplate.allCases)
    func aNewPluginPassesItsChecksAndTests(_ template: PluginTemplate) throws {
        let fixture = try PluginFixture()
        let path = fixture.root + "/plugins/my-rule/"
        let package = try template.create(at: path)
        #expect(try PluginPackage(directory: path).digest == package.digest)
        #expect(try PluginReports.check(path: path).hasPrefix("my-rule 0.1.0: ok\n"))
        let report = try PluginTestRunner.run(path: path)
        #expect(!report.cases.isEmpty && report.failures.isEmpty, "\(report.text)")
        let readme = String(decoding: try #require(package.file("README.md")).bytes, as: UTF8.self)
        let binding = try #require(readme.split(separator: "```").first { $0.hasPrefix("toml") }).dropFirst(4)
        #expect(fixture.loadError(String(binding)) == "loaded")
    }

    @Test func anEditorGetsTheTypesAndKnowsWhatTheSandboxLacks() throws {
        let fixture = try PluginFixture()
        let path = fixture.root + "/p"
        _ = try PluginTemplate.validate.create(at: path)
        let settings = try JSONSerialization.jsonObject(with: Data(contentsOf: URL(filePath: path + "/.luarc.json")))
        let disabled = try #require((settings as? [String: Any])?["runtime.builtin"] as? [String: String])
        #expect(Set(disabled.keys) == ["coroutine", "debug", "io", "os", "package"])
        let library = try #require(((settings as? [String: Any])?["workspace.library"] as? [String])?.first)
        #expect(
            try String(contentsOfFile: "\(path)/\(library)/moonraft.lua", encoding: .utf8) == LuaTypes.generate(.init())
        )
    }

    @Test func hiddenFilesAreNoPartOfAPackage() throws {
        let fixture = try PluginFixture()
        let package = try PluginTemplate.validate.create(at: fixture.root + "/p")
        for path in [".git/objects/a b", "lua/.x.lua.swp"] { try fixture.write("p/" + path, "x") }
        #expect(try PluginPackage(directory: fixture.root + "/p").digest == package.digest)
    }

    @Test func nothingIsOverwritten() throws {
        let fixture = try PluginFixture()
        try fixture.write("mine/init.lua", "my work")
        let error = #expect(throws: PluginError.self) { try PluginTemplate.validate.create(at: fixture.root + "/mine") }
        #expect(error?.message == "it exists already; nothing was changed")
        #expect(try PluginPackage(directory: fixture.root + "/mine").files.map(\.bytes) == [Array("my work".utf8)])
    }

    @Test(arguments: ["Upper", "a b", "a\"b", ".."])
    func anInvalidNameCreatesNothing(_ name: String) throws {
        let fixture = try PluginFixture()
        let error = #expect(throws: PluginError.self) {
            try PluginTemplate.validate.create(at: "\(fixture.root)/parent/\(name)")
        }
        #expect(error?.message.contains("is not a plugin name") == true)
        #expect(!FileManager.default.fileExists(atPath: fixture.root + "/parent"))
    }
}
