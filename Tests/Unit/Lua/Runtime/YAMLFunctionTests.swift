// Property: the YAML functions read the core schema of YAML 1.2 into the values of `json.decode`, write text that reads
// back the same, and stay within their limits. Method: scripts that check themselves.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct YAMLFunctionTests {
    private let fixture: PluginFixture
    private let helpers = """
        local function reads(text, expected) eq(json.encode(assert(yaml.decode(text))), expected) end \
        local function rejects(text, expected) local value, why = yaml.decode(text) eq(value, nil) eq(why, expected) end

        """

    init() throws { fixture = try PluginFixture() }

    @Test func scalarsFollowTheCoreSchema() throws {
        try fixture.check(
            helpers + #"""
                for text, value in pairs {
                  [''] = json.null, ['~'] = json.null, NULL = json.null, True = true, ['false'] = false,
                  ['010'] = 10, ['-7'] = -7, ['0o17'] = 15, ['0xfF'] = 255, ['9223372036854775807'] = math.maxinteger,
                  ['9223372036854775808'] = 2.0 ^ 63, ['1.'] = 1.0, ['-.5'] = -0.5, ['1e3'] = 1000.0,
                  ['-.inf'] = -math.huge, ['"1"'] = '1', ['!!str 1'] = '1', ['! 1'] = '1', ['!!int "1"'] = 1,
                  ['!!float 1'] = 1.0, ['"a\\0b"'] = 'a\0b', ['|\n a\n'] = 'a\n',
                } do
                  eq(yaml.decode(text), value) eq(tostring(yaml.decode(text)), tostring(value))
                end
                for text in ('no on tRUE 1_000 0b1 0o8 -0x1 1:30 1e . + 1.2.3 2001-12-14 inf'):gmatch('%S+') do
                  eq(yaml.decode(text), text)
                end
                local nan = yaml.decode('.nan') assert(nan ~= nan)
                """#)
    }

    @Test func collectionsLookLikeThoseOfJSON() throws {
        try fixture.check(
            helpers + #"""
                reads('a: []\nb: {}\nc: [1, ~]\nd:\n', '{"a":[],"b":{},"c":[1,null],"d":null}')
                reads('80: http\ntrue: 1', '{"80":"http","true":1}')
                reads('\u{FEFF}a: 1\nb: 2', '{"a":1,"b":2}')
                eq(json.encode(yaml.decode_all('a: 1\n---\n---\n- 2')), '[{"a":1},null,[2]]')
                eq(json.encode(yaml.decode_all('# nothing')), '[]')
                """#)
    }

    @Test func aliasesAreCopiesAndOwnKeysWinOverMergedOnes() throws {
        try fixture.check(
            helpers + #"""
                local value = yaml.decode('a: &x {list: []}\nb: *x')
                value.a.list[1] = 1
                eq(json.encode(value.b), '{"list":[]}')
                reads('- &x {a: 1, b: 1}\n- {b: 2, <<: *x}', '[{"a":1,"b":1},{"a":1,"b":2}]')
                reads('<<: [{a: 1}, {a: 2, b: 2}]', '{"a":1,"b":2}')
                reads('"<<": {a: 1}', '{"<<":{"a":1}}')
                reads('[&x [&x false], *x]', '[[false],false]')
                eq(select(2, yaml.decode_all('&x a\n--- *x')), 'an alias without an anchor at line 2')
                """#)
    }

    @Test func badTextGetsAMessageWithItsLine() throws {
        try fixture.check(
            helpers + #"""
                rejects('a: 1\nb: c: d', 'mapping values are not allowed in this context at line 2')
                rejects('a: 1\nb: \xff', 'invalid leading UTF-8 octet at line 2')
                rejects('a: false\n"a": 2', 'repeated key at line 2')
                rejects('<<: {}\n<<: {}', 'repeated key at line 2')
                rejects('a\n---\nb', 'more than one document at line 2')
                rejects('[a]: 1', 'a key that is not a string at line 1')
                rejects('&x [*x]', 'an alias inside its own anchor at line 1')
                rejects('<<: 1', '<< needs a mapping or a list of mappings at line 1')
                rejects('%TAG ! tag:example.com,2000:\n--- a', '%TAG is not supported at line 1')
                for _, text in ipairs { '!Ref a', '!!int a', '!!map []', '!!set {}', '!!binary YQ==' } do
                  rejects(text, 'a tag that is unknown or does not fit its value at line 1')
                end
                """#)
    }

    @Test func depthAndSizeAreLimited() throws {
        try fixture.check(
            helpers + #"""
                local function nested(levels, inner) return ('['):rep(levels) .. inner .. (']'):rep(levels) end
                assert(yaml.decode(nested(32, '1')))
                rejects(nested(33, '1'), 'nested more than 32 levels at line 1')
                rejects('- &x ' .. nested(20, '1') .. '\n- ' .. nested(12, '*x'), 'nested more than 32 levels at line 2')
                rejects(('a'):rep(1 << 20) .. 'a', 'the YAML text is larger than 1 MiB')
                """#)
        let copies = "yaml.decode('- &x [' .. ('1,'):rep(499) .. ']' .. ('\\n- *x'):rep(COUNT))"
        let budget = "instructions = 1000000"
        #expect(try fixture.stop("assert(\(copies))", head: "local COUNT = 100", budget: budget) == "ok")
        #expect(
            try fixture.stop("assert(\(copies))", head: "local COUNT = 101", budget: budget)
                .hasSuffix("aliases repeat more than 50000 values at line 102"))
    }

    @Test func encodedValuesReadBackTheSame() throws {
        try fixture.check(
            #"""
            eq(yaml.encode{ b = { 1, 2.0, 1e20, json.null }, a = { on = 'no', text = 'x\ny\n' }, c = {}, d = json.array{} },
              'a:\n  "on": "no"\n  text: |\n    x\n    y\nb:\n- 1\n- 2.0\n- 1.0e+20\n- null\nc: {}\nd: []\n')
            for _, value in ipairs {
              '', '1', '0x1', '~', 'null', '<<', '- a', 'a: b', ' a ', 'a #b', '\n', ' a\n\n', '\0', 'é', '*x', '---',
              0.1, 1 / 3, math.mininteger, math.huge, false,
            } do
              eq(yaml.decode(yaml.encode(value)), value)
              if type(value) == 'string' then eq(yaml.decode(yaml.encode{ [value] = value })[value], value) end
            end
            local cycle = {} cycle[1] = cycle
            fails('nested more than 32', yaml.encode, cycle)
            fails('not UTF-8', yaml.encode, { '\xff' })
            fails('has no YAML form', yaml.encode, { print })
            fails('neither an array nor a map', yaml.encode, { 1, a = 2 })
            """#)
    }

    @Test func encodedTextHasAMaximumSize() throws {
        let large = "local text = ('a'):rep(900000) yaml.encode{ text, text, text, text, text }"
        #expect(
            try fixture.stop(large, budget: "instructions = 5000000\ntime = \"1s\"").hasSuffix(
                "the YAML text is larger than 4 MiB"))
    }

    @Test(arguments: ["pcall(yaml.decode, text)", "pcall(yaml.encode, value)"])
    func workIsCharged(_ call: String) throws {
        let head = "local text = ('- 1\\n'):rep(1000) local value = { text:byte(1, 1000) }"
        #expect(try fixture.stop(call, head: head, budget: "instructions = 10000") == "ok")
        #expect(try fixture.stop(call, head: head, budget: "instructions = 2000") == "instructions")
    }

    @Test func valuesUseTheMemoryOfTheVM() throws {
        let body = "pcall(yaml.decode, ('- {a: 1}\\n'):rep(7000))"
        #expect(try fixture.stop(body, budget: "memory = \"4MiB\"") == "ok")
        #expect(try fixture.stop(body, budget: "memory = \"512KiB\"") == "memory")
    }
}
