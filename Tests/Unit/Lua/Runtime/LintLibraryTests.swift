// Property: `plugin check` accepts the idioms of portable Lua libraries, and still finds errors beside them. Method:
// one idiom or error at a time, in the entry file or in a module.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct LintLibraryTests {
    /// The report of `plugin check`, or its error.
    private func check(entry: String = "", module: String = "") throws -> String {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"health\"]", lua: "require('p.lib') \(entry) return { health = function() end }",
            files: ["lua/lib.lua": module])
        do { return try PluginReports.check(path: fixture.root + "/plugins/p") } catch { return "\(error)" }
    }

    @Test(arguments: [
        "local unpack = unpack or table.unpack", "local unpack = table.unpack or unpack", "local setfenv = setfenv",
        "local atan2 = math.atan2 or math.atan", "local get = debug and debug.getmetatable or getmetatable",
        "if setfenv then setfenv(1, {}) end", "if jit ~= nil then jit.off() end", "local globals = _G or _ENV",
        "local isWindows = type(package) == 'table' and package.config:sub(1, 1) ~= '/'",
        "local ok = pcall(string.dump, print)", "local ok, lpeg = pcall(require, 'lpeg')",
        "local char, concat = require'string'.char, require('table').concat", "local next = require('_G').next",
        "local utf8, os, math = require 'utf8', require 'os', require 'math' assert(os.time() and utf8.len('') < math.pi)",
        "local t = type(1) local isOpaque = t == 'thread' or t == 'cdata'",
    ])
    func anyFileMayAskWhichLuaItRunsOn(_ code: String) throws {
        for report in [try check(entry: code), try check(module: code)] {
            #expect(report.hasPrefix("p 1.0.0: ok") && !report.contains("warning"), "\(report)")
        }
    }

    @Test(arguments: [
        ("io.write('a') os.exit(1) io.flush()", "io, os.exit"), ("return math.pow(2, 3)", "math.pow"),
        ("return xpcall(print, debug.traceback)", "debug, xpcall"), ("return require 'lpeg'", "require(\"lpeg\")"),
        ("if love then love.draw() end", "love"), ("return string.trim and string.trim('')", "string.trim"),
    ])
    func onlyALibraryMayUseWhatTheSandboxLacks(_ code: String, _ names: String) throws {
        let function = "local function optional() \(code) end"
        let report = try check(module: function)
        #expect(report.hasPrefix("p 1.0.0: ok"))
        #expect(report.contains("warning       lua/lib.lua uses \(names), which plugins do not have"))
        #expect(try check(entry: function).contains("p has errors"))
        #expect(try check(module: function + " log.info('a module of the plugin')").contains("p has errors"))
    }

    @Test(arguments: [
        ("return strng.format('')", "strng is not defined"), ("return string.fromat('')", "there is no string.fromat"),
        ("return require('string').fromat", "there is no string.fromat"),
        ("count = 1", "count is global"), ("return require 'p.other'", "no module \"p.other\""),
        ("return require 'lib'", "no module \"lib\""), ("return type(1) == 'int'", "type() is never"),
        ("if io.open('a') then log.info('a') end", "plugins do not have io"),
        ("return kv.gett and kv.gett('a')", "there is no kv.gett"),
    ])
    func errorsInAModuleAreStillFound(_ code: String, _ text: String) throws {
        let report = try check(module: "local function f() \(code) end")
        #expect(report.contains("p has errors") && report.contains(text), "\(report)")
    }
}
