// Property: `plugin check` accepts every name that the documents on plugins mention, and the sandbox has what the check accepts.
// Method: the names are read from the pages themselves.

import Foundation
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftTestBasics

@Suite struct LintReferenceTests {
    private static func page(_ name: String) throws -> String {
        try Repository.text(of: "docs/\(name).md")
    }

    private static func section(_ title: String, of name: String) throws -> Substring {
        let text = try page(name)
        let rest = text[try #require(text.firstRange(of: "# \(title)\n")).upperBound...]
        return rest[..<(rest.firstRange(of: "\n#")?.lowerBound ?? rest.endIndex)]
    }

    /// The lint's errors about expressions, in a plugin with every capability. A variable has the object or table of its name.
    private func errors(_ expressions: [String]) throws -> [String] {
        let capabilities = PluginCapability.allCases.map { "\"\($0.rawValue)\"" }.joined(separator: ", ")
        let fixture = try PluginFixture()
        // Inside a local function, the lint allows the functions of every hook.
        try fixture.package(
            "p",
            manifest:
                #"hooks = ["authn", "authz", "audit", "on_event"]\#nwrites = [""]\#ncapabilities = [\#(capabilities)]"#,
            lua: """
                local cred, peer, req, id, rec, op, event, pair, object
                local M = {}
                function M.authn(a, b) cred, peer = a, b end
                function M.authz(a, b) req, id, op, pair, object = a, b, a:op(1), kv.get(""), kubernetes.object("") end
                function M.audit(a) rec = a end
                function M.on_event(batch) event = batch[1] end
                local function use()
                \(expressions.map { "print(\($0))" }.joined(separator: "\n"))
                end
                return M
                """)
        let package = try PluginPackage(directory: fixture.root + "/plugins/p")
        return PluginLint.errors(package, try PluginManifest(package)).map(\.message)
    }

    @Test(arguments: ["cred", "peer", "req", "id", "rec", "op", "event", "pair", "object", "plugin", "kv"])
    func theseTestsWouldNoticeAnUnknownName(_ owner: String) throws {
        #expect(try errors([owner + ".nonsense"]).count == 1)
    }

    @Test(arguments: [
        "plugins/hooks", "plugins/develop", "plugins/other-systems", "plugins/scripts", "generated/functions",
        "generated/fields",
    ])
    func everyFieldAndFunctionOfAPageIsAccepted(_ page: String) throws {
        let modules = Set(HostFunction.allCases.map(\.definition.module)).union(LuaVocabulary.libraries.keys)
        let owners = modules.union(["cred", "peer", "req", "id", "rec", "op", "event", "plugin"])
        // These look like fields, but are a file and capabilities.
        let others = ["plugin.toml", "kv.read", "kv.write"]
        let names = try Self.page(page).matches(of: /`([a-z0-9]+)([.:])([a-z_0-9]+)/).compactMap { match in
            let name = "\(match.1)\(match.2)\(match.3)"
            return owners.contains(String(match.1)) && !others.contains(name)
                ? name + (match.2 == ":" ? "()" : "") : nil
        }
        #expect(!names.isEmpty)
        #expect(try errors(names) == [])
    }

    @Test func theFieldsAndTypesOfEventsAreAccepted() throws {
        let section = try Self.section("Events", of: "plugins/other-systems")
        let tables = section.split(separator: "\n\n").filter { $0.hasPrefix("|") }.map { table in
            table.split(separator: "\n").flatMap { $0.split(separator: "|")[0].matches(of: /`(\w+)`/).map(\.1) }
        }
        #expect(tables.map(\.isEmpty) == [false, false])
        #expect(try errors(tables[0].map { "event.\($0)" } + tables[1].map { "event.type == '\($0)'" }) == [])
    }

    @Test func theFieldsOfARunAreThoseOfItsType() throws {
        let documented = try Self.page("plugins/scripts").matches(of: /\| `run\.(\w+)`/).map { String($0.1) }
        #expect(Set(documented) == Set(TableType.jobRun.fields.map(\.name)))
    }

    @Test func theSandboxHasEveryStandardNameThatTheCheckAccepts() throws {
        let section = try Self.section("Lua standard library", of: "plugins/develop")
        let listed = try #require(section.firstMatch(of: /Available: `([^`]+)`/)).1
        let functions = LuaVocabulary.libraries.flatMap { library, names in names.map { "require('\(library)').\($0)" }
        }
        let names = listed.split(whereSeparator: \.isWhitespace).map(String.init) + functions
        #expect(try errors(names + PluginField.allCases.map { "plugin.\($0)" }) == [])
        try PluginFixture().check(names.map { "assert(\($0), [[\($0)]])" }.joined(separator: "\n"))
    }

    @Test func aLibraryMayUseTheMetricsOfItsPlugin() throws {
        let fixture = try PluginFixture()
        try fixture.package("l", manifest: "library = true", lua: "return function() metric.seen_total:inc() end")
        let package = try PluginPackage(directory: fixture.root + "/plugins/l")
        #expect(PluginLint.errors(package, try PluginManifest(package)) == [])
    }
}
