-- json.schema(schema [, options]) and the function that it returns. docs/plugins/develop.md describes them.
local modules = ...
local values, evaluation, compile = modules.values, modules.evaluation, modules.compiler

local OPTIONS = { decoded = "boolean", schemas = "table" }

-- Returns the result of `body`, or nil and the message of `values.abort`. Other errors go on to the script.
local function catching(body, ...)
  local ok, result = pcall(body, ...)
  if ok then return result end
  if type(result) ~= "table" then error(result, 0) end
  return nil, result.message
end

-- A table also passes through JSON. That copies it, limits its depth, and rejects what JSON cannot represent.
local function decode_schema(schema, name)
  local ok, text = true, schema
  if type(schema) ~= "string" then ok, text = pcall(json.encode, schema) end
  local decoded, problem, limit = nil, text, nil
  if ok then decoded, problem, limit = json.decode(text) end
  if decoded == nil then values.abort(name .. (limit and " cannot be read: " or " is not JSON: ") .. problem) end
  return decoded
end

local function compile_with(schema, others, warnings)
  return compile(decode_schema(schema, "the schema"), function(uri)
    if others[uri] ~= nil then return decode_schema(others[uri], "the schema " .. values.shown(uri)) end
  end, warnings)
end

local function check(method, program, document)
  local failure, problem = catching(method, program, document)
  return failure and evaluation.message(failure) or problem
end

return function(schema, options)
  options = options or {}
  for name, value in next, options do
    -- Level 3 is the script, because a C function calls this one.
    if not OPTIONS[name] then error("json.schema has no option " .. tostring(name), 3) end
    if type(value) ~= OPTIONS[name] then error("the option " .. name .. " must be a " .. OPTIONS[name], 3) end
  end
  local warnings = {}
  local program, problem = catching(compile_with, schema, options.schemas or {}, warnings)
  if not program then return nil, problem end
  local function check_value(value) return check(evaluation.check_value, program, value) end
  local function check_text(text)
    if type(text) ~= "string" then error("the check takes JSON text; for values, set the option decoded", 2) end
    return check(evaluation.check_text, program, text)
  end
  -- The type of the argument cannot decide this: a decoded document can be a string that looks like JSON.
  local result = options.decoded and check_value or check_text
  if #warnings == 0 then return result end
  table.sort(warnings)
  return result, nil, table.concat(warnings, " ")
end
