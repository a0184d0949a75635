import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

/// `json.schema`. The scripts run as hooks.
@Suite struct JSONSchemaTests {
    /// `case(schema, valid, invalid…)`: the first document passes, and the others do not.
    /// `says(schema, document, message)`: the rejection is exactly this.
    /// `invalid(schema, message)`: the schema does not compile, and the reason begins like this.
    private static let helpers = """
        local function case(schema, valid, ...) local check = assert(json.schema(schema)) \
        if check(valid) then error(check(valid), 2) end \
        for _, text in ipairs{ ... } do if not (check(text) or ''):find('(rule ', 1, true) then error(text, 2) end end end \
        local function says(schema, text, message) eq(assert(json.schema(schema))(text), message) end \
        local function invalid(schema, message, options) local check, problem = json.schema(schema, options) \
        eq(check, nil) eq(problem:sub(1, #message), message) end
        """

    private func run(_ script: String, sourceLocation: SourceLocation = #_sourceLocation) throws {
        try PluginFixture().check(
            Self.helpers + " " + script, manifest: "[budget]\ninstructions = 2000000",
            sourceLocation: sourceLocation)
    }

    @Test func typesAndEquality() throws {
        try run(
            #"""
            case(true, 'null') case('{}', 'false')
            case({ type = 'integer' }, '2.0', '2.5', '"2"', 'null', '1e999')
            case({ type = { 'array', 'null' } }, '[]', '{}', 'false')
            case('{"const": {"a": [1, false]}}', '{"a": [1.0, false]}', '{"a": [1, 0]}', '{"a": [1]}', '{"a": [1, false], "b": 1}')
            case('{"const": false}', 'false', '0', 'null')
            case('{"enum": [null, 1, []]}', '1.0', '"1"', '{}', 'true') case('{"enum": [null, 1, []]}', '[]')
            case({ uniqueItems = true }, '[1, "1", true, [], {}, [1, 2], [2, 1]]', '[1, 1.0]', '[{"a": 1, "b": [2]}, {"b": [2], "a": 1}]')
            """#)
    }

    @Test func numbersAndSizes() throws {
        try run(
            #"""
            case({ minimum = 1, maximum = 1 }, '1', '0.9', '1.1') case({ minimum = 1 }, '"only numbers"')
            case({ exclusiveMinimum = 1, exclusiveMaximum = 2 }, '1.5', '1', '2')
            case({ maximum = 9007199254740992 }, '9007199254740992', '9007199254740993')
            case({ multipleOf = 0.01 }, '19.99', '19.995', '1e999') case({ multipleOf = 0.25 }, '-1e300', '0.3')
            case({ multipleOf = 20 }, '0', '10', '30', '9007199254740993') case({ multipleOf = 20 }, '100')
            case({ minLength = 2, maxLength = 2 }, '"é😀"', '"é"', '"abc"')
            case({ maxLength = 70000 }, '"' .. ('é'):rep(70000) .. '"', '"' .. ('a'):rep(70001) .. '"')
            case({ minItems = 1, maxItems = 1 }, '[1]', '[]', '[1, 2]')
            case({ minProperties = 1, maxProperties = 1 }, '{"a": 1}', '{}', '{"a": 1, "b": 2}')
            case({ format = 'email', contentMediaType = 'application/json', unknown = false }, '"only annotations"')
            """#)
    }

    @Test func patternsAreThoseOfECMAScript() throws {
        try run(
            #"""
            case({ pattern = 'b+' }, '"abc"', '"ac"') case({ pattern = '^[a-z]+$' }, '"abc"', [["abc\n"]])
            case({ pattern = '^.$' }, '"😀"', [["\r"]], [["\u2028"]]) case({ pattern = [[^[.]\.$]] }, '".."', '"a."', '".a"')
            case({ pattern = [[^\s[\s]\S[\S]$]] }, [["\u00a0\ufeffab"]], [["  \u00a0b"]], [["  a\u3000"]])
            case({ pattern = [[^\u00e9\u{41}\ud83d\ude00\\u0041$]] }, [["éA😀\\u0041"]], '"éA😀A"')
            case({ pattern = [[^\p{Letter}\P{gc=Uppercase_Letter}\d$]] }, '"πa1"', '"πA1"', '"πa٣"')
            case({ pattern = '^[^][[:]$|[]' }, [["\n["]], '"ab"')
            """#)
    }

    @Test func draft07HasItsOwnKeywords() throws {
        try run(
            #"""
            local function old(text) return '{"$schema": "http://json-schema.org/draft-07/schema#", ' .. text .. '}' end
            case(old'"items": [{"const": 1}], "additionalItems": {"const": 2}', '[1, 2]', '[2]', '[1, 1]')
            case(old'"items": {}, "additionalItems": false, "prefixItems": [false]', '[1]')
            case(old'"dependencies": {"a": ["b"], "c": {"required": ["d"]}, "b": []}', '{"a": 1, "b": 1}', '{"a": 1}', '{"c": 1}')
            case(old'"$ref": "#small", "minimum": 9, "definitions": {"a": {"$id": "#small", "maximum": 1}}', '1', '9')
            says(old'"items": [{"minimum": 1}]', '[0]', '/0 must be at least 1 (rule #/items/0/minimum)')
            invalid(old'"additionalItems": 1', '#/additionalItems must be') invalid('{"items": [{}]}', '#/items must be')
            """#)
    }

    @Test func objectsAndArrays() throws {
        try run(
            #"""
            case('{"required": ["a"], "dependentRequired": {"b": ["c"]}}', '{"a": false}', '{}', '{"a": 1, "b": false}')
            case('{"dependentSchemas": {"a": {"required": ["b"]}}}', '{"c": 1}', '{"a": false}')
            case([[{"properties": {"a": {"minimum": 1}}, "patternProperties": {"^[ax]": {"maximum": 2}},
              "additionalProperties": {"type": "null"}}]], '{"a": 1, "x": 0, "y": null}', '{"a": 0}', '{"a": 3}', '{"y": 1}')
            case('{"prefixItems": [{"const": 1}], "items": {"const": 2}}', '[1, 2, 2]', '[2]', '[1, 1]')
            case('{"contains": {"const": 1}}', '[0, 1]', '[]', '[0]')
            case('{"contains": {"const": 1}, "minContains": 2, "maxContains": 2}', '[1, 0, 1]', '[1]', '[1, 1, 1]')
            case('{"contains": false, "minContains": 0}', '[]')
            """#)
    }

    @Test func logic() throws {
        try run(
            #"""
            local low, high = { maximum = 5 }, { minimum = 3 }
            case({ allOf = { low, high } }, '4', '2', '6') case({ oneOf = { low, high } }, '6', '4')
            case({ anyOf = { { const = 1 }, high } }, '4', '2') case({ ['not'] = low }, '6', '5')
            local branches = { ['if'] = low, ['then'] = high, ['else'] = { const = 9 } }
            case(branches, '4', '2', '8') case(branches, '9') case({ ['then'] = false }, '1')
            """#)
    }

    @Test func unevaluatedKeywordsSeeWhatPassedBelowThem() throws {
        try run(
            #"""
            case([[{"anyOf": [{"properties": {"a": {"const": 1}}}, {"properties": {"b": {"const": 1}}}],
              "unevaluatedProperties": false}]], '{"a": 1, "b": 1}', '{"a": 1, "b": 2}', '{"c": 1}')
            case('{"if": {"properties": {"a": {"const": 1}}}, "unevaluatedProperties": false}', '{"a": 1}', '{"a": 2}')
            case('{"properties": {"a": true}, "allOf": [{"unevaluatedProperties": false}]}', '{}', '{"a": 1}')
            case('{"allOf": [{"unevaluatedProperties": true}], "unevaluatedProperties": false}', '{"a": 1}')
            case('{"not": {"not": {"properties": {"a": true}}}, "unevaluatedProperties": false}', '{}', '{"a": 1}')
            case([[{"$ref": "#/$defs/a", "$defs": {"a": {"prefixItems": [true]}}, "contains": {"const": 1},
              "unevaluatedItems": false}]], '[0, 1, 1]', '[0, 1, 0]')
            """#)
    }

    @Test func references() throws {
        try run(
            #"""
            case('{"type": "array", "items": {"$ref": "#"}}', '[[], [[]]]', '[[1]]')
            case('{"$ref": "#/$defs/a~1b%20c", "$defs": {"a/b c": {"const": 1}}}', '1', '2')
            case('{"$ref": "#one", "$defs": {"a": {"$anchor": "one", "const": 1}}}', '1', '2')
            case('{"$ref": "#/components/list/1", "components": {"list": [false, {"const": 1}]}}', '1', '2')
            case([[{"$id": "https://example.com/a/b/root", "$ref": "../c/./one",
              "$defs": {"a": {"$id": "/a/c/one", "$ref": "#/$defs/a", "$defs": {"a": {"const": 1}}}}}]], '1', '2')
            local schemas = { ['port.json'] = '{"$ref": "urn:x:small"}', ['urn:x:small'] = { maximum = 9 }, unused = '{' }
            eq(json.schema({ ['$ref'] = 'port.json' }, { schemas = schemas })('10'),
              'the document must be at most 9 (rule urn:x:small#/maximum)')
            """#)
    }

    @Test func theOutermostDynamicAnchorWins() throws {
        try run(
            #"""
            local tree = '{"$id": "tree", "$dynamicAnchor": "node", "items": {"$dynamicRef": "#node"}}'
            case(tree, '[[1, 2]]')
            case('{"$dynamicAnchor": "node", "$ref": "tree", "maxItems": 1, "$defs": {"a": ' .. tree .. '}}', '[[1]]', '[[1, 2]]')
            case('{"$anchor": "node", "$ref": "tree", "maxItems": 1, "$defs": {"a": ' .. tree .. '}}', '[[1, 2]]')
            """#)
    }

    @Test func metaschemas() throws {
        try run(
            #"""
            case({ ['$ref'] = 'https://json-schema.org/draft/2020-12/schema' }, '{"items": {}}', '{"items": {"type": 1}}')
            local schemas = {
              plain = { ['$vocabulary'] = { ['https://json-schema.org/draft/2020-12/vocab/applicator'] = true, x = false } },
              exotic = { ['$vocabulary'] = { x = true } },
            }
            local check = json.schema({ ['$schema'] = 'plain', minimum = 5, items = false }, { schemas = schemas })
            eq(check('1'), nil) eq(check('[1]'), '/0 is not allowed (rule #/items)')
            invalid({ ['$schema'] = 'exotic' }, '#/$schema requires the unsupported vocabulary x', { schemas = schemas })
            invalid({ ['$schema'] = 'http://json-schema.org/draft-03/schema#' }, '#/$schema must name draft 4, 6, 7,')
            """#)
    }

    @Test func aRejectionNamesThePathAndTheRuleButNoValue() throws {
        try run(
            #"""
            says('{"properties": {"a/b": {"items": {"$ref": "#/$defs/id"}}}, "$defs": {"id": {"pattern": "^x"}}}',
              '{"a/b": ["x", "hunter2"]}', '/a~1b/1 must match ^x (rule #/$defs/id/pattern)')
            says({ enum = { 'a', 'b' } }, '"hunter2"', 'the document must be one of ["a","b"] (rule #/enum)')
            says({ required = { 'a' } }, '{}', '/a is missing (rule #/required)')
            says({ uniqueItems = true }, '[7, 8, 7]', '/2 repeats item 0 (rule #/uniqueItems)')
            says({ propertyNames = { maxLength = 1 } }, '{"a\\n": 1}',
              '/a? has a name that must have 1 or fewer characters (rule #/propertyNames/maxLength)')
            says(false, '1', 'the document is not allowed (rule #)')
            says(true, '{', 'the document is not JSON: expected a key at byte 2')
            local closed, many = { additionalProperties = false }, {}
            for i = 10, 40 do many['p' .. i] = i end
            says(closed, json.encode(many), '/p10 is not allowed (rule #/additionalProperties)')
            says(closed, json.encode{ [('€'):rep(99)] = 1 }, '/' .. ('€'):rep(26) .. '... is not allowed (rule #/additionalProperties)')
            local nullable = { anyOf = { { type = 'null' }, { type = 'object', required = { 'a' } } } }
            says(nullable, '{}', '/a is missing (rule #/anyOf/1/required)')
            says(nullable, '1', 'the document matches none of the alternatives (rule #/anyOf)')
            """#)
    }

    @Test func anInvalidSchemaDoesNotCompile() throws {
        try run(
            #"""
            invalid('{', 'the schema is not JSON: ') invalid({ const = print }, 'the schema is not JSON: ')
            invalid('7', '# must be object or boolean, is number')
            invalid('{"properties": {"a": {"minimum": "1"}}}', '#/properties/a/minimum must be number, is string')
            invalid('{"$defs": {"unused": {"type": "int"}}}', '#/$defs/unused/type must be one of ["array",')
            invalid('{"items": [{}]}', '#/items must be object or boolean, is array')
            invalid('{"multipleOf": 0}', '#/multipleOf must be greater than 0')
            invalid('{"pattern": "("}', '#/pattern has an invalid regular expression: ')
            invalid('{"patternProperties": {"[": {}}}', '#/patternProperties has an invalid regular expression: ')
            invalid('{"not": {"$ref": "#/$defs/a"}}', '#/not/$ref finds no schema at #/$defs/a')
            invalid('{"$ref": "https://example.com/a"}', '#/$ref finds no schema at https://example.com/a')
            invalid('{"$ref": "#/x", "x": {"required": 1}}', '#/x/required must be array, is number')
            invalid('{"$ref": "a"}', 'a#/title must be string', { schemas = { a = { title = 1 } } })
            invalid('{"allOf": [{"$id": "a"}, {"$id": "a"}]}', '#/allOf/1/$id is the id of another schema')
            invalid('{"allOf": [{"$anchor": "a"}, {"$anchor": "a"}]}', '#/allOf/1/$anchor is the anchor of another schema')
            fails('string or table expected', json.schema) fails('no option decode', json.schema, true, { decode = true })
            """#)
    }

    @Test func aDecodedStringIsNotReadAsJSON() throws {
        try run(
            #"""
            local schema = { type = 'object', properties = { list = { type = 'array' } } }
            local check = json.schema(schema, { decoded = true })
            eq(check{ list = { 1 } }, nil) eq(check(json.decode('{"list": []}')), nil)
            eq(check('{}'), 'the document must be object, is string (rule #/type)')
            eq(check(nil), 'the document has a value that JSON cannot represent') eq(check{ list = 0 / 0 }, check(nil))
            fails('set the option decoded', json.schema(schema), {})
            """#)
    }

    @Test func aScriptCannotEnterACheckByReplacingGlobalsWithRawset() throws {
        try run(
            #"""
            local function intruder() error('the script has run') end
            rawset(math, 'abs', intruder) rawset(table, 'sort', intruder) rawset(_G, 'pcall', intruder)
            case('{"items": {"multipleOf": 2}}', '[2, 4]', '[2, 3]')
            """#)
    }

    @Test func recursionIsBounded() throws {
        try run(
            #"""
            invalid('{"anyOf": [{"$ref": "#"}]}', '# refers to itself without end')
            -- `not` must not turn the limit into a pass.
            says('{"not": {"$dynamicAnchor": "a", "$dynamicRef": "#a"}}', '1', 'the check follows more than 256 nested references')
            case('{"items": {"$ref": "#"}}', ('['):rep(33) .. (']'):rep(33))
            says('{"$dynamicAnchor": "a", ' .. ('"not": {'):rep(9) .. '"$dynamicRef": "#a"' .. ('}'):rep(10), '1',
              'the check applies more than 1024 nested schemas')
            local ring = {} ring[1] = ring
            eq(json.schema({ uniqueItems = true }, { decoded = true })(ring), 'the document is nested more than 1000 levels')
            invalid(ring, 'the schema is not JSON: ')
            local chain = {}
            for i = 1, 140 do chain['a' .. i] = { ['$ref'] = '#/$defs/a' .. i + 1 } end
            chain.a141 = true
            eq(select(2, json.schema{ ['$defs'] = chain }), '#/$defs/a130 is behind more than 128 references')
            """#)
    }

    @Test func aDocumentOfOneKilobyteNeedsAHundredthOfTheDefaultBudget() throws {
        let loop = try PluginFixture().loop(
            hook: "admit_validate", body: "return #document > 1000 and check(document) == nil",
            binding: "[plugin.budget]\ninstructions = 2000",
            head: #"""
                local check = json.schema[[{"type": "array", "items": {"$ref": "#/$defs/service"}, "$defs": {"service": {
                  "type": "object", "required": ["name", "port"], "additionalProperties": false, "properties": {
                    "name": {"type": "string", "pattern": "^[a-z-]+$"}, "tier": {"enum": ["web", "db"]},
                    "port": {"type": "integer", "minimum": 1, "maximum": 65535}}}}}]]
                local document = '[' .. ('{"name": "web-shop", "tier": "web", "port": 8080}'):rep(21, ',') .. ']'
                """#)
        #expect(loop.validate(put("/a"), alice) == .allow, "\(loop.records.last?.detail?.text ?? "")")
    }

    @Test func aLongEnumOfStringsDoesNotUseUpTheBudget() throws {
        try run(
            #"""
            local names = { json.null, 'a\0b', 'a', 'é' }
            for i = 1, 3000 do names[#names + 1] = 'n' .. i end
            case({ items = { enum = names } }, json.encode(names), '["n0"]', [[["a\u0000"] ]], '[1]')
            """#)
    }

    @Test func aLongEnumOfNumbersDoesNotUseUpTheBudget() throws {
        try run(
            #"""
            local ports = { 0.5, -1, 'http' }
            for i = 3000, 1, -1 do ports[#ports + 1] = i end
            case({ items = { enum = ports } }, json.encode(ports), '[0]', '[1.5]', '["1"]')
            """#)
    }

    @Test func theBudgetStopsACheck() throws {
        let loop = try PluginFixture().loop(
            hook: "admit_validate", body: "return check(a.value == 'long' and long or a.value) == nil",
            binding: "[plugin.budget]\ninstructions = 20000",
            head: "local check, long = json.schema{ items = { minimum = 1 } }, '[' .. ('1,'):rep(5000) .. '1]'")
        #expect(loop.validate(put("/a", "[1,2,3]"), alice) == .allow)
        #expect(!loop.validate(put("/a", "long"), alice).isAllowed)
        #expect(loop.records.last?.detail?.text.contains("instruction budget") == true)
    }
}
