// Property: every function that the sandbox replaces or wraps has the results, errors and side effects of Lua's own, within
// the documented limits. Method: a script generates one call from a seed, and describes all that it did. Its arguments are
// small and large, of the right and the wrong type, and lists behind metamethods.

import Testing

@testable import MoonraftPluginFixture

@Suite struct LuaLibraryTests {
    private static let script = #"""
        local state, log
        local function random(bound)
          state = state * 6364136223846793005 + 1442695040888963407
          return (state >> 33) % bound + 1
        end
        local function pick(list) return list[random(#list)] end

        local function show(value)
          if type(value) == "string" and #value > 200 then
            local sum = 0
            for i = 1, #value - 7, 8 do sum = sum * 31 + string.unpack("i8", value, i) end
            return #value .. " bytes " .. sum .. ("%q"):format(value:sub(-8))
          end
          local kind = type(value)
          if kind == "table" then return "table " .. tostring(rawget(value, "id")) end
          return kind == "function" and kind or ("%q"):format(value)
        end
        local sum
        local function note(...)
          for i = 1, select("#", ...) do
            local text = show((select(i, ...)))
            if #log < 60 then log[#log + 1] = text else sum = sum * 31 + #text + text:byte(-1) + text:byte(#text // 2 + 1) end
          end
        end

        -- Generators of arguments

        local WORDS = { "a", "b", "ab", "Z", "1", "0x1p4", "1e2", " ", ".", "%", "(", "-", "\0", "é", "€", "\xff", "\u{7FFFFFFF}" }
        local function short()
          local text = ""
          for _ = 2, random(6) do text = text .. pick(WORDS) end
          return text
        end
        local function text() return random(12) > 1 and short() or pick(WORDS):rep(pick{ 300, 5000, 40000 }) .. short() end
        local function small() return random(17) - 7 end
        local function integer()
          if random(5) > 1 then return small() end
          return pick{ 2.0, "3", 255, 7999, 8001, 70000, -70000, math.maxinteger, math.maxinteger - 1, math.mininteger }
        end
        local function repeated(items)
          return function()
            local result = ""
            for _ = 1, random(3) do result = result .. pick(items):rep(random(12) > 1 and 1 or pick{ 31, 33, 190, 201, 2500 }) end
            return result
          end
        end
        local pattern = repeated{ "a", "b?", ".?", "%s*", "x-", "a+", "()", "(.)", "%1", "%0", "[^a]", "%f[%w]", "^", "$", "(", ")", "[", "%" }
        local format = repeated{ "%s", "%d", "%5.2f", "%q", "%x", "%-8s", "%%", "text", "%" }
        local layout = repeated{ "b", "i2", "z", "s1", "c3", "<", "x", "!4", "d" }
        local date = repeated{ "%Y", "%d ", "%H:%M", "text", "%" }
        local numeral = repeated{ "1", "0", " ", ".", "0x", "e", "-", "z" }
        local function template() return pick{ "", "x", "%0%0", "%1", "%2", "%", 7, { a = "A", b = false, Z = {} }, string.upper } end
        local function moment() return { year = 2000 + small(), month = small(), day = pick{ 1, 40, "2", 1.5 }, hour = small() } end

        local lists
        local function element() return random(40) > 1 and random(9) or pick{ "a", 1.5, true, { id = 0 } } end
        local function ranked(i) return { id = i, rank = random(4) } end
        -- A plain list, or one behind metamethods that note each access.
        local function list_of(make, size)
          local items = {}
          for i = 1, size do items[i] = make(i) end
          lists[#lists + 1] = items
          local function read(_, i) note("read", i) return table.concat{ "reentered" } and items[i] end
          local function write(_, i, value) note("write", i, value) items[i] = value end
          local function length() note("length") return size end
          local meta = pick{
            false, false, { __index = read, __newindex = write, __len = length }, { __index = items, __len = length },
            { __index = items, __newindex = items, __len = length, __eq = function() return true end },
            { __len = function() return pick{ -1, 2.0, 2.5, "2" } end }, { __metatable = "mine" },
          }
          return meta and setmetatable(meta.__index and {} or items, meta) or items
        end
        local function list() return list_of(element, random(15) > 1 and random(8) - 1 or 3000) end
        local function numbers() return list_of(function() return random(50) end, pick{ 3, 20, 1000 }) end
        -- Above 100 elements Lua may choose pivots at random, and with them the order of equal elements.
        local function records() return list_of(ranked, random(100)) end
        local function texts() return list_of(short, pick{ 2, 7, 100 }) end
        -- Some of these are equal but can be told apart, and some are the same only when they are rounded.
        local function mixed()
          local some = { 1, 1.0, 0, 0.0, -0.0, 0.5, -1 / 0, 2.0 ^ 53, (1 << 53) + 1, 1 << 53, math.mininteger, 0 / 0 }
          local chosen = { pick(some), pick(some), pick(some) }
          return list_of(function() return pick(chosen) end, random(30))
        end
        local function by_rank()
          return pick{ function(a, b) return a.rank < b.rank end, function(a, b) return a.rank <= b.rank end, rawequal }
        end
        local function anything() return pick{ short, small, element, moment, function() end }() end
        local function metatable() return pick{ {}, { __index = {} }, { __metatable = 1 } } end
        local function raise(value) error(value, 0) end
        local function callable() return pick{ raise, select, type, assert, setmetatable({}, { __call = rawlen }) } end

        local function collected(iterate)
          return function(...)
            local step, subject, position = select(2, assert(pcall(iterate, ...)))
            for a, b in step, subject, position do note(a, b) end
          end
        end
        local function sorted(...)
          local ok, problem = pcall(table.sort, ...)
          if #lists > 0 and #lists[1] > 100 then log, sum = {}, 0 end
          return ok, problem
        end

        local CALLS = {
          { string.find, text, pattern, integer, anything }, { string.match, text, pattern, integer },
          { collected(string.gmatch), text, pattern, integer }, { string.gsub, text, pattern, template, integer },
          { string.rep, function() return text() .. "x" end, integer, text }, { string.byte, text, integer, integer },
          { string.lower, text }, { string.upper, text }, { string.reverse, text }, { string.packsize, layout },
          { string.format, format, text, integer, integer }, { string.pack, layout, integer, text, integer },
          { string.unpack, layout, text, integer }, { collected(utf8.codes), text, anything },
          { utf8.len, text, integer, integer, anything }, { utf8.codepoint, text, integer, integer, anything },
          { utf8.offset, text, integer, integer }, { tonumber, numeral }, { tonumber, numeral, integer },
          { table.insert, list, element }, { table.insert, list, integer, element }, { table.remove, list, integer },
          { table.move, list, integer, integer, integer, list }, { table.move, list, small, small, small },
          { table.concat, list, short, integer, integer }, { table.unpack, list, integer, integer },
          { table.pack, anything, anything }, { table.sort, records, by_rank }, { sorted, numbers },
          { table.sort, function() return list_of(element, 30) end }, { next, list, small }, { rawget, list, anything },
          { setmetatable, list, metatable }, { pcall, callable, anything, anything }, { os.time, moment },
          { os.date, date, integer }, { table.sort, texts }, { table.sort, mixed },
        }

        local function probe(seed)
          state, log, sum, lists = seed, {}, 0, {}
          local index = seed % #CALLS + 1
          local call, arguments = CALLS[index], {}
          -- Without their last argument, the functions of `os` would read the clock. A format would show the address of a table.
          local is_exact = call[1] == os.time or call[1] == os.date or call[1] == string.format
          local count = (is_exact or random(3) > 1) and #call - 1 or random(#call) - 1
          for i = 1, count do arguments[i] = (is_exact or random(20) > 1) and call[i + 1]() or anything() end
          local results = table.pack(pcall(call[1], table.unpack(arguments, 1, count)))
          if not results[1] and type(results[2]) == "string" then
            local problem = results[2]
            if problem:find("larger than 1 MiB", 1, true) or problem:find("more than 8000 results", 1, true) then return "" end
            -- Leave out the place in this script, and a wrong number that early releases of Lua 5.4 have in this message.
            results[2] = problem:gsub("^[^:]*:%d+: ", ""):gsub("#%d to 'table.remove'", "to 'table.remove'")
          end
          note(results.n)
          for i = 1, results.n do note(results[i]) end
          for _, items in ipairs(lists) do
            for i = -7, math.max(20, rawlen(items) > 0 and 3020 or 0) do
              if rawget(items, i) ~= nil then note(i, rawget(items, i)) end
            end
          end
          return ("call %d with %s: %s %d"):format(index, show(arguments[1]), table.concat(log, " "), sum)
        end
        """#

    @Test func generatedCallsDoWhatTheyDoInLua() throws {
        let comparison = LuaComparison(script: Self.script, instructions: 2_000_000)
        var compared = 0
        for seed in 0..<4000 {
            guard let found = comparison.differences(.init(texts: [], numbers: [seed])) else { continue }
            try #require(found == [], "seed \(seed)")
            compared += 1
        }
        #expect(compared > 3900)
    }

    @Test func aResultMayReachItsLimit() throws {
        try PluginFixture().check(
            """
            local half = ('x'):rep(1 << 19)
            eq(#table.concat({ half, half:sub(3) }, ', '), 1 << 20) eq(pcall(table.concat, { half, half }, ','), false)
            eq(('a'):rep(1, half .. half), 'a') eq(#(''):rep((1 << 20) + 1, 'x'), 1 << 20)
            eq(select('#', table.unpack({}, 1, 8000)), 8000) eq(pcall(table.unpack, {}, 1, 8001), false)
            """)
    }

    @Test func aWalkThroughALongTextFitsTheBudget() throws {
        try PluginFixture().check(
            """
            local text = ('é'):rep(50000)
            for i = 1, 1000 do eq(utf8.codepoint(text, utf8.offset(text, 2, 2 * i - 1)), 233) string.unpack('B', text, i) end
            eq(utf8.len(text), 50000)
            """)
    }

    @Test func librariesCanBeListedButNotChanged() throws {
        try PluginFixture().check(
            """
            local names = {}
            for name in pairs(table) do names[#names + 1] = name end
            table.sort(names)
            eq(table.concat(names, ' '), 'concat insert move pack remove sort unpack')
            eq(rawget(_G, 'type'), type) eq(rawget(math, 'pi'), math.pi) eq(next(utf8) ~= nil, true)
            local _, listed = pairs(string)
            eq(pcall(function() listed.find = nil end), false)
            """)
    }
}
