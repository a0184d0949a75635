import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

/// The parser of JSON, and the trees that the plugins of a thread share. The scripts run as hooks.
@Suite struct JSONTreeTests {
    @Test func aScriptNeverSeesWhatAnotherHasChangedInTheSameValue() throws {
        try PluginFixture().check(
            #"""
            local text = '{"a": {"b": [1, 2]}}'
            local first = json.decode(text) first.a.b[1], first.c = 9, true
            eq(json.encode(json.decode(text)), '{"a":{"b":[1,2]}}')
            json.get(text, "a.b")[2] = 9 eq(json.get(text, { "a", "b", 2 }), 2)
            """#)
    }

    @Test func numbersThatAScriptHasNotChangedKeepTheirText() throws {
        try PluginFixture().check(
            #"""
            local numbers = '[1.0,1.50,1e3,1E+400,0.00001,-0.0,0.1234567890123456,0.1,0.10,18446744073709551615]'
            local members = {}
            for i = 10, 40 do members[#members + 1] = ('"n%d":%d.0'):format(i, i) end
            for _, text in ipairs{ numbers, '{"a":' .. numbers .. ',"b":{' .. table.concat(members, ",") .. '},"c":2.0}' } do
              eq(json.encode(json.decode(text)), text)
            end
            local value = json.decode('{"a":1.0,"b":2.0,"id":12345678901234567890123}')
            value.a = value.a + 1
            eq(json.encode(value), '{"a":2,"b":2.0,"id":12345678901234567890123}')
            eq(json.encode{ moved = value.id }, '{"moved":12345678901234567890123}')
            local ids = json.decode("[12345678901234567891,12345678901234567892]")
            table.remove(ids, 1)
            fails("told apart", json.encode, ids)
            """#)
    }

    @Test func textsOfOneLengthAreToldApartInEveryOrder() throws {
        try PluginFixture().check(
            #"""
            for i, digit in ipairs{ 1, 2, 1, 3, 2, 2, 1, 3 } do
              eq(json.get('["\\n' .. digit .. '"]', { 1 }), "\n" .. digit)
              if i > 5 then eq(select(2, json.decode('["\\n' .. digit .. '"}')), "expected ',' or ']' at byte 7") end
            end
            """#)
    }

    @Test func aTextCostsTheSameBudgetWhetherOrNotItWasParsedBefore() throws {
        let loop = try PluginFixture().loop(
            hook: "admit_validate", body: "for _ = 1, tonumber(a.value) do json.get(text, 'a') end",
            binding: "[plugin.budget]\ninstructions = 5000", head: "local text = '[' .. ('0,'):rep(999) .. '0]'")
        for _ in 0..<2 {
            #expect(loop.validate(put("/a", "2"), alice) == .allow)
            #expect(!loop.validate(put("/a", "3"), alice).isAllowed)
        }
    }

    @Test func aLimitIsToldApartFromAnErrorInTheText() throws {
        try PluginFixture().check(
            #"""
            local function deep(levels) return ('['):rep(levels) .. (']'):rep(levels) end
            local function failure(...) return table.concat({ select(2, ...) }, ', ') end
            eq(json.encode(json.decode(deep(1000))), deep(1000))
            eq(failure(json.decode(deep(1001))), 'nested more than 1000 levels at byte 1001, limit')
            eq(failure(json.get('"\\ud800"', 'a')), 'lone surrogate at byte 8, limit')
            eq(failure(json.set('"\255"', 'a', 1)), 'text that is not UTF-8 at byte 2, limit')
            eq(failure(json.decode('[')), 'unexpected end at byte 2')
            eq(json.decode('1.' .. ('0'):rep(99)), 1.0)
            """#)
    }

    @Test func anIntegerBecomesAFloatOnlyBeyondItsRange() throws {
        try PluginFixture().check(
            #"""
            for text, kind in pairs{
              ['-0'] = 'integer', ['9223372036854775807'] = 'integer', ['9223372036854775808'] = 'float',
              ['-9223372036854775808'] = 'integer', ['-9223372036854775809'] = 'float', ['92233720368547758070'] = 'float',
            } do
              eq(json.decode(text), tonumber(text)) eq(math.type(json.decode(text)), kind)
            end
            """#)
    }

    @Test func numbersAreWrittenAsPrintfWritesThem() throws {
        try PluginFixture().check(
            #"""
            for _, digits in ipairs{ 0, 1, 10, 99, -125, 1000001, 999999999999999, 1234567890123456, math.mininteger } do
              eq(json.encode(digits), ('%d'):format(digits))
              for power = -3, 12 do
                local number = digits / 10 ^ power
                local short = ('%.15g'):format(number)
                eq(json.encode(number), tonumber(short) + 0.0 == number and short or ('%.17g'):format(number))
              end
            end
            eq(json.encode(-0.0), '-0') eq(pcall(json.encode, { a = 0 / 0 }), false)
            """#)
    }

    @Test func aStringIsEscapedAtEveryPosition() throws {
        try PluginFixture().check(
            #"""
            for raw, escaped in pairs{ ['"'] = '\\"', ['\\'] = '\\\\', ['\0'] = '\\u0000', ['é'] = 'é', ['\127'] = '\127' } do
              for count = 0, 17 do
                local before, after = ('x'):rep(count), ('y'):rep(17 - count)
                eq(json.encode(before .. raw .. after), '"' .. before .. escaped .. after .. '"')
              end
            end
            """#)
    }

    @Test func nestedMapsAreSortedAlsoAfterAnError() throws {
        try PluginFixture().check(
            #"""
            eq(pcall(json.encode, { a = 1, b = { c = print } }), false)
            eq(json.encode{ b = { z = 1, [''] = { y = 2, x = 3 } }, ['é'] = {}, ab = { 4 }, a = 5 },
              '{"a":5,"ab":[4],"b":{"":{"x":3,"y":2},"z":1},"é":{}}')
            """#)
    }

    @Test func theLargestValueCanBeReadChangedAndWritten() throws {
        let loop = try PluginFixture().loop(
            hook: "admit_validate",
            body: "return json.get(json.set(json.encode(json.decode(a.value)), 'b', 2), 'b') == 2")
        #expect(loop.validate(put("/a", #"{"a":"\#(String(repeating: "x", count: 3 << 19))"}"#), alice) == .allow)
    }

    @Test func findGivesTheFirstAndLastOccurrenceWithExactNumbers() throws {
        try PluginFixture().check(
            #"""
            local function find(text, path)
              local parts = {}
              for i, field in ipairs(json.find(text, path)) do parts[i] = field.type .. ' ' .. (field.text or '') end
              return table.concat(parts, ', ')
            end
            eq(find('{"a": {"b": "x\\n"}, "c": {"b": 1}, "a": {"b": 2, "b": null}, "a": {}}', 'a.b'), 'string x\n, null null')
            eq(find('[[], [1, [7], {"a": true}], [0, 0, {"a": 0}]]', { 2, 3, 'a' }), 'boolean true')
            eq(find('{"a": [{"b": 1}], "b": {}}', 'b'), 'object ') eq(find('{"a": [{"b": 1}]}', 'a.b'), '')
            eq(find('{"a.b\\\\": {"c\\\\d": 1}}', 'a\\.b\\\\.c\\d'), 'number 1')
            for text, exact in pairs{
              ['1.50e3'] = '1500', ['-0.0'] = '0', ['-12.340'] = '-12.34', ['25e-4'] = '0.0025', ['0.5'] = '0.5',
              ['18446744073709551615'] = '18446744073709551615', ['1.5e100'] = '15e99', ['0.1e-99'] = '1e-100',
            } do eq(find(text, ''), 'number ' .. exact) end
            """#)
    }

    @Test func findAndDecodeRejectTheSameErrors() throws {
        try PluginFixture().check(
            #"""
            local whole = '{"a": [1, {}, [], "x"], "b": {"c": null}}'
            for i = 1, #whole do
              for _, other in ipairs{ '', ',', ']', '}', '[', '{', '"', ':', '\0' } do
                local text = whole:sub(1, i - 1) .. other .. whole:sub(i + 1)
                eq(select(2, json.find(text, 'a')) or false, select(2, json.decode(text)) or false)
              end
            end
            """#)
    }

    @Test func getFindsOneFieldButChecksTheWholeText() throws {
        try PluginFixture().check(
            #"""
            local text = '{"a.b": 1, "a": {"b": [null, {"c": false}]}, "\\u0064": 2.5}'
            eq(json.get(text, { "a.b" }), 1) eq(json.get(text, "d"), 2.5) eq(json.get("7", ""), 7)
            eq(json.get(text, { "a", "b", 1 }), json.null) eq(json.get(text, { "a", "b", 2, "c" }), false)
            eq(json.is_array(json.get(text, "a.b")), true)
            for _, path in ipairs{ "x", "d.e", "a.b.1", { 1 }, { "a", "b", 0 }, { "a", "b", 3 } } do
              eq(select("#", json.get(text, path)), 1) eq(json.get(text, path), nil)
            end
            eq(select(2, json.get('{"a": 1, "b": }', "a")), "unexpected character at byte 15")
            fails("a path has names", json.get, text, { true }) fails("more than 32 steps", json.get, text, ("a."):rep(40))
            """#)
    }

    @Test func aRepeatedKeyIsFoundInObjectsOfEverySize() throws {
        try PluginFixture().check(
            #"""
            for _, size in ipairs{ 1, 15, 16, 17, 100 } do
              local members = {}
              for i = 1, size do members[i] = '"k' .. i .. '": {"k1": 0}' end
              local open = "{" .. table.concat(members, ",")
              eq(type(json.decode(open .. "}")), "table")
              for _, key in ipairs{ "k1", "\\u006b" .. size } do
                eq(select(2, json.decode(open .. ',"' .. key .. '": 1}')):sub(1, 12), "repeated key")
              end
            end
            """#)
    }

    @Test func aSpecialByteIsNoticedAtEveryPositionOfAString() throws {
        try PluginFixture().check(
            #"""
            for count = 0, 17 do
              local plain = ("#"):rep(count)
              eq(json.decode('"' .. plain .. '\\"é!]"'), plain .. '"é!]')
              eq(select(2, json.decode('"' .. plain .. '\31"')), "control character in a string at byte " .. count + 2)
              eq(select(2, json.decode('"' .. plain .. '\255"')), "text that is not UTF-8 at byte " .. count + 2)
              eq(select(2, json.decode('"' .. plain)), "unfinished string at byte " .. count + 2)
            end
            """#)
    }
}
