-- Rejects puts whose values violate the JSON Schema of their prefix. A schema comes from a file, or from a key.
local INVALID, CONFLICT = "invalid_argument", "failed_precondition"

-- The largest schema under a key. The budget in plugin.toml depends on it.
local MAX_SCHEMA_BYTES = 64 << 10
-- The cache is emptied when the texts of its schemas exceed this. A compiled schema is many times larger.
local MAX_CACHED_BYTES = 256 << 10

local rules, check_formats, ignored_keywords
local schema_keys = {} -- the format of the values for each
local references = {} -- the text of each schema, by URI
local cache, cached_bytes = { json = {}, yaml = {} }, 0

-- A key, formatted for an error message.
local function show(key)
  if #key > 80 then key = key:sub(1, 77) .. "..." end
  return '"' .. key:gsub("[^ -~]", "?") .. '"'
end

-- Returns { check, warning, unchecked }, or nil and a message. `check` takes a text in this format, and `unchecked` names the
-- keywords that have no effect although the binding does not accept that.
local function compile(text, format)
  local options = { decoded = format == "yaml", formats = check_formats, ignored = ignored_keywords, schemas = references }
  local check, problem, warning, unchecked = json.schema(text, options)
  if not check then return nil, problem end
  local function check_yaml(document)
    local value, malformed = yaml.decode(document)
    return malformed and "the document cannot be read as YAML: " .. malformed or check(value)
  end
  return {
    check = format == "yaml" and check_yaml or check, warning = warning,
    unchecked = unchecked and unchecked .. "; to accept that, list the keyword in ignored_keywords",
  }
end

-- The results of `compile` for a schema under a key. The cache uses the text and not the revision, because a
-- schema in a transaction has no revision yet.
local function compile_stored(text, format)
  if cache[format][text] then return cache[format][text] end
  if #text > MAX_SCHEMA_BYTES then return nil, ("it has %d bytes, at most %d"):format(#text, MAX_SCHEMA_BYTES) end
  local schema, problem = compile(text, format)
  if not schema then return nil, problem end
  if cached_bytes + #text > MAX_CACHED_BYTES then cache, cached_bytes = { json = {}, yaml = {} }, 0 end
  cache[format][text], cached_bytes = schema, cached_bytes + #text
  return schema
end

-- Whether the op runs whenever `other` does: it is in the same branch of a transaction, or in an enclosing one.
local function runs_with(op, other)
  local branch = op.path:gsub("%d+$", "")
  return other.path:sub(1, #branch) == branch
end

-- The text of the schema under `key`, as it is after the write with this put; nil if there is none.
local function schema_for(put, key, schema_puts)
  for _, op in ipairs(schema_puts) do
    if op.key == key and runs_with(op, put) then return op.value end
  end
  local pair = kv.get(key)
  return pair and pair.value
end

local function check_put(rule, op, schema_puts)
  local schema = rule.schema
  if not schema then
    local text = schema_for(op, rule.key, schema_puts)
    if not text and rule.missing == "allow" then return nil end
    if not text then return ("%s needs a schema: put it at %s"):format(show(op.key), show(rule.key)), CONFLICT end
    local reason
    schema, reason = compile_stored(text, rule.values)
    if not schema then return ("the schema at %s is invalid: %s"):format(show(rule.key), reason), CONFLICT end
    -- The schema is in force already, so its keywords must not stop the writers.
    if schema.unchecked and not schema.is_logged then
      log.warn("a schema may have a mistake", { key = rule.key, reason = schema.unchecked })
      schema.is_logged = true
    end
  end
  local problem = schema.check(op.value)
  if problem then return ("value of %s: %s"):format(show(op.key), problem), INVALID end
end

local M = {}

function M.init(conf)
  rules, check_formats, ignored_keywords = conf.rules, conf.check_formats, conf.ignored_keywords
  for uri, file in pairs(conf.references) do references[uri] = file:read() end
  for i, rule in ipairs(rules) do
    hook.check_prefix(("rules[%d].prefix"):format(i), rule.prefix, "put")
    if (rule.file == nil) == (rule.key == nil) then return false, ("rules[%d]: set either file or key"):format(i) end
    if rule.key then
      schema_keys[rule.key] = rule.values
    else
      local schema, problem = compile(rule.file:read(), rule.values)
      if not schema then return false, ("rules[%d]: %s: %s"):format(i, rule.file:path(), problem) end
      if schema.warning then log.warn("a schema may have a mistake", { file = rule.file:path(), reason = schema.warning }) end
      if schema.unchecked then hook.mistake(("rules[%d].file"):format(i), schema.unchecked) end
      rule.schema = schema
    end
  end
  if #rules == 0 then hook.skip("admit_validate") end
  return true
end

function M.admit_validate(req)
  local puts, schema_puts = {}, {}
  for _, op in req:ops() do
    if op.kind == "put" and not op.ignore_value then
      puts[#puts + 1] = op
      if schema_keys[op.key] then schema_puts[#schema_puts + 1] = op end
    end
  end
  for _, op in ipairs(schema_puts) do
    local schema, problem = compile_stored(op.value, schema_keys[op.key])
    problem = problem or schema.unchecked
    if problem then return false, ("invalid schema for %s: %s"):format(show(op.key), problem), INVALID end
    if schema.warning then req:warn(("schema for %s: %s"):format(show(op.key), schema.warning)) end
  end
  for _, op in ipairs(puts) do
    for _, rule in ipairs(rules) do
      if op:within(rule.prefix) and op.key ~= rule.key then
        local problem, code = check_put(rule, op, schema_puts)
        if problem then return false, problem, code end
      end
    end
  end
  return true
end

return M
