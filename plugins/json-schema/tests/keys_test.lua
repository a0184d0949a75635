-- Schemas under keys.
local KEY, NUMBER, TEXT = "/app/schema", '{"type": "number"}', '{"type": "string"}'

local function bind(t, schema, missing)
  local rule = { prefix = "/app/", key = KEY, missing = missing }
  return t.plugin{ config = { rules = { rule } }, kv = { [KEY] = schema } }
end

local function put(key, value) return { rpc = "put", key = key, value = value } end

test("a new schema applies to the next write", function(t)
  local p = bind(t, NUMBER)
  t.allowed(p:admit_validate(put("/app/a", "17")))
  t.denied(p:admit_validate(put("/app/a", '"x"')), "invalid_argument", "must be number, is string (rule #/type)")
  p:kv_put(KEY, TEXT)
  t.allowed(p:admit_validate(put("/app/a", '"x"')))
  t.denied(p:admit_validate(put("/app/a", "17")), "invalid_argument")
end)

test("the key accepts only schemas, and its own rule does not apply to it", function(t)
  local p = bind(t, NUMBER)
  t.allowed(p:admit_validate(put(KEY, TEXT)))
  t.allowed(p:admit_validate{ rpc = "put", key = KEY, ignore_value = true })
  t.denied(p:admit_validate(put(KEY, '{"minimum": "1"}')), "invalid_argument",
    'invalid schema for "/app/schema": #/minimum must be number, is string')
  t.denied(p:admit_validate(put(KEY, TEXT .. (" "):rep(65536))), "invalid_argument", "at most 65536")
  t.allowed(p:admit_validate(put("/app/a", "17")), "a schema that was only checked does not apply")
end)

test("without a schema, puts are rejected unless the rule allows them", function(t)
  local p = bind(t, NUMBER)
  t.allowed(p:admit_validate(put("/app/a", "17")))
  p:kv_delete(KEY)
  t.denied(p:admit_validate(put("/app/a", "17")), "failed_precondition", 'needs a schema: put it at "/app/schema"')
  t.allowed(bind(t, nil, "allow"):admit_validate(put("/app/a", "anything")))
end)

test("an invalid schema from before the rule rejects puts, and can be replaced", function(t)
  local p = bind(t, "{", "allow")
  t.denied(p:admit_validate(put("/app/a", "17")), "failed_precondition", 'the schema at "/app/schema" is invalid')
  t.allowed(p:admit_validate(put(KEY, NUMBER)))
end)

test("a transaction uses its own schema only where it is certain to be written", function(t)
  local p = bind(t, NUMBER)
  local function txn(schema_path, value_path, value)
    return p:admit_validate{ rpc = "txn", ops = {
      { kind = "put", path = value_path, key = "/app/a", value = value },
      { kind = "put", path = schema_path, key = KEY, value = TEXT },
    } }
  end
  for _, paths in ipairs{ { "success.1", "success.0" }, { "failure.1", "failure.0.success.0" } } do
    t.allowed(txn(paths[1], paths[2], '"x"'))
    t.denied(txn(paths[1], paths[2], "17"), "invalid_argument", "must be string")
  end
  for _, paths in ipairs{ { "failure.0", "success.0" }, { "success.1.success.0", "success.0" } } do
    t.allowed(txn(paths[1], paths[2], "17"))
    t.denied(txn(paths[1], paths[2], '"x"'), "invalid_argument", "must be number")
  end
end)

test("old schemas leave the cache", function(t)
  local p = t.plugin{ config = { rules = { { prefix = "/app/", key = KEY } } }, budget = { memory = "2MiB" } }
  for i = 1, 60 do t.allowed(p:admit_validate(put(KEY, json.encode{ title = ("x"):rep(60000) .. i }))) end
end)

test("large and deep values are checked, and a limit is named", function(t)
  local schema = '{"properties": {"ids": {"uniqueItems": true, "items": {"type": "integer"}}}}'
  local p = t.plugin{ config = { rules = { { prefix = "/v/", key = "/schema" } } }, kv = { ["/schema"] = schema } }
  local function try(value) return p:admit_validate{ rpc = "put", key = "/v/a", value = value } end
  local function deep(levels) return ("["):rep(levels) .. ("]"):rep(levels) end
  t.allowed(try('{"photo": "' .. ("x"):rep(750000) .. ("x"):rep(750000) .. '"}'))
  t.allowed(try(deep(1000)))
  t.denied(try(deep(1001)), "invalid_argument", "cannot be read: nested more than 1000 levels")
  t.allowed(try('{"ids": [18446744073709551614, 18446744073709551615]}'))
  t.denied(try('{"ids": [18446744073709551615, 18446744073709551615]}'), "invalid_argument")
end)

test("a misspelled keyword gets a warning, and an extension gets none", function(t)
  local p = bind(t, NUMBER)
  for name, keyword in pairs{ requried = "required", maxlength = "maxLength", min_items = "minItems", ref = "$ref" } do
    local schema = ('{"properties": {"a": {"%s": 1}}}'):format(name)
    t.contains(p:admit_validate(put(KEY, schema)).warnings[1],
      ("#/properties/a/%s is not a keyword and checks nothing; did you mean %s?"):format(name, keyword))
  end
  local d = p:admit_validate(put(KEY, '{"x-type": 1, "example": 1, "id": "a", "properties": {"requried": true}}'))
  t.allowed(d)
  t.equal(d.warnings[1], nil)
end)
