// Runs the same script in the sandbox and in plain Lua, to compare our string and table functions with Lua's own.
// Tests/Long/fuzz uses this file too.

import CMoonraftLua
import CMoonraftPlainLua
import Glibc

@testable import MoonraftPluginRuntime

final class LuaComparison {
    /// Reports the results of every function that the sandbox implements itself. Messages of errors may differ.
    static let script = #"""
        local function probe(s, p, r, i, j)
          local out = {}
          local function show(name, ok, ...)
            local line = name .. ":"
            if not ok then line = line .. " error" end
            for k = 1, ok and select("#", ...) or 0 do line = line .. " " .. ("%q"):format((select(k, ...))) end
            out[#out + 1] = line
          end
          local function try(name, f, ...) show(name, pcall(f, ...)) end
          local function joined(...) return table.concat({ ... }, ",") end
          local function matches(...)
            local all = ""
            for a, b in string.gmatch(...) do all = all .. a .. "," .. tostring(b) .. ";" end
            return all
          end
          try("find", string.find, s, p)
          try("find from", string.find, s, p, i)
          try("find plain", string.find, s, r, i, true)
          try("match", string.match, s, p)
          try("match from", string.match, s, p, i)
          try("gmatch", matches, s, p)
          try("gmatch from", matches, s, p, i)
          try("gsub", string.gsub, s, p, r)
          try("gsub at most", string.gsub, s, p, j, i)
          try("gsub table", string.gsub, s, p, { a = r, b = false, [1] = 7, ab = true })
          try("gsub function", string.gsub, s, p, joined)
          try("rep", string.rep, r, i % 8 - 2, j > 0 and p or nil)
          try("byte", string.byte, s, i)
          try("bytes", string.byte, s, i, j)
          try("codepoint", utf8.codepoint, s, i, j)
          try("tonumber", tonumber, s, j > 0 and j or nil)

          local function change(name, f, ...)
            local list = { s:byte(1, 6) }
            local ok, result = pcall(f, list, ...)
            local items = ""
            for k = -1, 12 do items = items .. tostring(list[k]) .. "," end
            show(name, ok, result ~= list and result, items)
          end
          change("insert", table.insert, i, 0)
          change("remove", table.remove, i)
          change("remove last", table.remove)
          change("move", table.move, i, j, #r)
          change("concat", table.concat, r, i, j)
          change("sort", table.sort, j > 0 and function(a, b) return a > b end or nil)
          try("unpack", table.unpack, { s:byte(1, 6) }, i, j)
          return table.concat(out, "\n")
        end
        """#

    private let sandbox: SandboxProbe
    private let state = luaL_newstate()

    /// - Parameter script: defines `probe`, which returns an empty string for input beyond a limit of the sandbox.
    init(script: String = LuaComparison.script, instructions: UInt64 = 50_000) {
        sandbox = SandboxProbe(script, instructions: instructions)
        luaL_openlibs(state)
        let isLoaded = luaL_loadstring(state, script + "\nreturn probe") == LUA_OK
        precondition(isLoaded && lua_pcallk(state, 0, 1, 0, 0, nil) == LUA_OK, "the script does not load")
    }

    deinit { lua_close(state) }

    /// The results that differ. Nil if the sandbox reached its budget or a limit: plain Lua has none, so it does not get that input.
    func differences(_ input: SandboxProbe.Input) -> [String]? {
        guard let ours = sandbox.run(input), !ours.isEmpty else { return nil }
        lua_pushvalue(state, 1)
        for text in input.texts { lua_pushlstring(state, text.map { CChar(bitPattern: $0) }, text.count) }
        for number in input.numbers { lua_pushinteger(state, lua_Integer(number)) }
        _ = lua_pcallk(state, Int32(input.texts.count + input.numbers.count), 1, 0, 0, nil)
        var count = 0
        let start = lua_tolstring(state, -1, &count)
        let theirs = [UInt8](UnsafeRawBufferPointer(start: start, count: count))
        lua_settop(state, 1)
        if ours == theirs { return [] }
        func lines(_ bytes: [UInt8]) -> [String] {
            bytes.split(separator: 0x0A).map { String(decoding: $0, as: UTF8.self) }
        }
        let pairs = zip(lines(ours), lines(theirs)).filter { $0 != $1 }
        return pairs.isEmpty ? ["the results differ"] : pairs.map { "\($0), but Lua has \($1)" }
    }
}

/// A sandbox with the functions that are written in C. It calls the function `probe` of a script.
final class SandboxProbe {
    struct Input {
        var texts: [[UInt8]]
        var numbers: [Int] = []
    }

    private static let natives = HostFunction.allCases.map(\.definition).filter(\.isNative).map { ($0.module, $0.name) }

    private let budget: moonraft_budget
    private let source: [UInt8]
    private var vm: OpaquePointer?
    private var input = Input(texts: [])
    private var result: [UInt8] = []

    init(_ script: String, instructions: UInt64 = 50_000) {
        budget = moonraft_budget(instructions: instructions, nanoseconds: 60_000_000_000)
        source = Array((script + "\nreturn { health = function() report(probe(input())) end }").utf8)
        load()
    }

    deinit { moonraft_vm_destroy(vm) }

    /// The string that `probe` returns, or nil if it ran out of budget. An error in the script stops the process.
    func run(_ input: Input) -> [UInt8]? {
        self.input = input
        let status = moonraft_vm_call(vm, PluginHook.health.rawValue, nil, 0, 0, nil, 0, 0, budget)
        if status == MOONRAFT_OK { return result }
        precondition(status != MOONRAFT_LUA_ERROR, failure)
        // A node does not use such a VM again either.
        moonraft_vm_destroy(vm)
        load()
        return nil
    }

    private var failure: String {
        let outcome = moonraft_vm_outcome(vm).pointee
        return String(decoding: UnsafeBufferPointer(start: outcome.text, count: outcome.text_count), as: UTF8.self)
    }

    private func load() {
        let names = [("", "input"), ("", "report")] + Self.natives
        var functions = names.enumerated().map { index, name in
            moonraft_function(
                module: strdup(name.0), name: strdup(name.1), id: index < 2 ? Int32(index) : -1, phases: .max,
                is_paged: 0)
        }
        functions.withUnsafeMutableBufferPointer { functions in
            var options = moonraft_vm_options()
            options.memory_bytes = 16 << 20
            options.functions = UnsafePointer(functions.baseAddress)
            options.hooks = PluginHook.namesByPhase
            options.function_count = Int32(functions.count)
            options.host.context = Unmanaged.passUnretained(self).toOpaque()
            options.host.call = { context, id, arguments, _ in
                guard let context else { return 1 }
                Unmanaged<SandboxProbe>.fromOpaque(context).takeUnretainedValue().call(id, arguments)
                return 0
            }
            vm = moonraft_vm_create(&options)
        }
        for name in functions.flatMap({ [$0.module, $0.name] }) { free(UnsafeMutablePointer(mutating: name)) }
        precondition(moonraft_vm_load(vm, "=probe", source, source.count, 0, budget) == MOONRAFT_OK, failure)
    }

    private func call(_ id: Int32, _ arguments: UnsafePointer<moonraft_value>?) {
        if id == 0 {
            for text in input.texts { moonraft_vm_return_string(vm, text, text.count) }
            for number in input.numbers { moonraft_vm_return_integer(vm, Int64(number)) }
        } else if let text = arguments?.pointee {
            result = Array(UnsafeBufferPointer(start: text.bytes, count: text.count))
        }
    }
}
