-- Dialects, formats, and keywords that cannot be checked.
local KEY = "/schema"
local DRAFT_4, DRAFT_6 = "http://json-schema.org/draft-04/schema#", "http://json-schema.org/draft-06/schema#"
local DRAFT_2019, UNVERSIONED = "https://json-schema.org/draft/2019-09/schema", "http://json-schema.org/schema#"

local function bind(t, config, stored)
  config.rules = { { prefix = "/app/", key = KEY } }
  return t.plugin{ config = config, kv = { [KEY] = stored } }
end

local function put(p, key, value) return p:admit_validate{ rpc = "put", key = key, value = value } end

local function schema_of(dialect, keywords) return "{" .. (dialect and ('"$schema": "%s", '):format(dialect) or "") .. keywords .. "}" end

-- The schema is accepted, the first value passes, and the others do not.
local function verdicts(t, p, schema, valid, ...)
  t.allowed(put(p, KEY, schema), schema)
  p:kv_put(KEY, schema)
  t.allowed(put(p, "/app/a", valid), schema)
  for _, invalid in ipairs{ ... } do t.denied(put(p, "/app/a", invalid), "invalid_argument", "(rule ") end
end

test("each dialect gives its keywords their meaning", function(t)
  local p = bind(t, {})
  for _, case in ipairs{
    { UNVERSIONED, '"properties": {"n": {"type": "integer"}}', '{"n": 3}', '{"n": "3"}' },
    { UNVERSIONED, '"items": [{"const": 1}], "additionalItems": false', "[1]", "[2]", "[1, 1]" },
    { DRAFT_4, '"minimum": 0, "exclusiveMinimum": true, "maximum": 1, "exclusiveMaximum": false', "1", "0", "2" },
    { DRAFT_4, '"maximum": 1, "exclusiveMaximum": true, "exclusiveMinimum": true', "0", "1" },
    { DRAFT_4, '"type": "integer"', "12345678901234567890123", "1.0", '"1"' },
    { DRAFT_4, '"not": {"$ref": "a#b"}, "definitions": {"a": {"id": "a", "not": {"id": "#b", "enum": [1]}}}', "2", "1" },
    { DRAFT_4, '"id": "http://x.test/r#", "properties": {"a": {"id": "http://x.test/r#/a", "enum": [1]}}', '{"a": 1}', '{"a": 2}' },
    { DRAFT_6, '"$id": "http://x.test/r", "not": {"$ref": "#b"}, "items": {"$id": "http://x.test/r#b", "const": 1}', "2", "1" },
    { DRAFT_4, '"$ref": "' .. DRAFT_4 .. '/definitions/stringArray"', '["a"]', "[1]" },
    { DRAFT_4, [["pattern": "^[\\w-.]+$"]], '"a-b.c"', '"a,b"' },
    { DRAFT_6, '"type": "integer", "exclusiveMinimum": 0', "1.0", "0" },
    { DRAFT_2019, '"properties": {"n": {"type": "integer"}}', '{"n": 3}', '{"n": "3"}' },
    { DRAFT_2019, '"items": [true], "contains": {"const": 1}, "unevaluatedItems": false', "[1]", "[0]", "[0, 1]" },
    { DRAFT_2019, [["$recursiveAnchor": true, "$ref": "tree", "maxItems": 1,
      "$defs": {"a": {"$id": "tree", "$recursiveAnchor": true, "items": {"$recursiveRef": "#"}}}]], "[[1]]", "[[1, 2]]" },
    { false, '"type": "string", "nullable": true', "null", "3" },
    { false, '"type": "string", "nullable": false', '""', "null" },
    { false, '"type": "string", "nullable": true, "enum": ["a"]', '"a"', "null" },
  } do
    verdicts(t, p, schema_of(case[1], case[2]), table.unpack(case, 3))
  end
end)

test("formats are checked only on request", function(t)
  verdicts(t, bind(t, {}), '{"format": "date", "items": {"format": "int32"}}', '"today"')
  local p = bind(t, { check_formats = true })
  for format, texts in pairs{
    date = { "2024-02-29", "2100-02-29", "2024-13-01" },
    time = { "00:59:60.5+01:00", "23:59:60+01:00", "24:00:00Z", "12:00:00" },
    ["date-time"] = { "2027-01-08T20:00:00Z", "2027-01-08 20:00:00Z" },
    duration = { "P1DT2H", "PT", "1h" },
    email = { "ann+shop@example.com", "ann", "a..b@example.com" },
    hostname = { "db-1.example.com", "db_1", "-db", ("a"):rep(64) },
    ipv4 = { "192.0.2.1", "192.0.2.256", "192.0.2.01", "192.0.2.1\n" },
    ipv6 = { "1:2:3:4:5::192.0.2.1", "1::2::3", "1:2:3:4::5:6:7:8", "1:2:3:4:5:6::192.0.2.1" },
    uri = { "https://ann@[2001:db8::1]:8443/a%20b?c#d", "/a", "https://a/%2", "https://a:b/", "https://é" },
    ["uri-reference"] = { "../a:b", "1:b" },
    iri = { "https://é/é", "é" },
    ["uri-template"] = { "/users/{id}{?a,b*}", "/users/{id" },
    uuid = { "123e4567-e89b-12d3-a456-426614174000", "123e4567e89b12d3a456426614174000" },
    ["json-pointer"] = { "/a~1b", "a", "/~" },
    regex = { "^a+$", "(" },
  } do
    for i, text in ipairs(texts) do texts[i] = json.encode(text) end
    verdicts(t, p, json.encode{ format = format }, table.unpack(texts))
    t.allowed(put(p, "/app/a", "17"))
  end
end)

test("a keyword that cannot be checked is an error unless the binding accepts it", function(t)
  for keyword, case in pairs{
    ["x-kubernetes-validations"] = { '[{"rule": "self > 0"}]' }, ["x-kubernetes-list-type"] = { '"set"' },
    ["x-kubernetes-int-or-string"] = { "true" }, ["x-kubernetes-embedded-resource"] = { "true" },
    ["$recursiveRef"] = { '"#"' }, dependencies = { '{"a": ["b"]}' }, format = { '"int32"' },
    nullable = { 'true, "allOf": [{"type": "string"}]' },
    const = { "1", DRAFT_4 }, unevaluatedProperties = { "false", UNVERSIONED }, prefixItems = { "[false]", DRAFT_2019 },
  } do
    local schema = schema_of(case[2], ('"properties": {"a": {"%s": %s}}'):format(keyword, case[1]))
    t.denied(put(bind(t, { check_formats = true }), KEY, schema), "invalid_argument", "#/properties/a/" .. keyword .. " cannot be checked")
    verdicts(t, bind(t, { check_formats = true, ignored_keywords = { keyword } }), schema, "{}")
  end
end)

test("keywords that change no verdict need no consent", function(t)
  verdicts(t, bind(t, {}), [[{"x-kubernetes-list-type": "atomic", "x-kubernetes-preserve-unknown-fields": true,
    "x-kubernetes-int-or-string": true, "anyOf": [{"type": "integer"}, {"type": "string"}],
    "properties": {"x-kubernetes-validations": true}, "default": {"dependencies": 1}}]], "1", "1.5")
end)

test("a stored schema with such a keyword stays in force", function(t)
  local p = bind(t, {}, '{"type": "array", "x-kubernetes-list-type": "set"}')
  t.allowed(put(p, "/app/a", "[1, 1]"))
  t.denied(put(p, "/app/a", "1"), "invalid_argument", "must be array")
end)

test("in a file, such a keyword is a mistake of the binding", function(t)
  local rules = { { prefix = "/app/", file = "tests/fixtures/set.json" } }
  t.contains(t.load_error{ config = { rules = rules } }, "rules[1].file: #/x-kubernetes-list-type cannot be checked")
  t.allowed(put(t.plugin{ config = { rules = rules, ignored_keywords = { "x-kubernetes-list-type" } } }, "/app/a", "[1, 1]"))
end)
