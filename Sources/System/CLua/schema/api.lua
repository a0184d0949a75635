-- json.schema(schema [, options]) and the function that it returns. docs/plugins/develop.md describes them.
local modules = ...
local values, evaluation, compile = modules.values, modules.evaluation, modules.compiler

local OPTIONS = { decoded = "boolean", formats = "boolean", ignored = "table", schemas = "table" }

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

-- The messages of a table as one text, or nil.
local function joined(messages, separator)
  local list = {}
  for _, message in next, messages do list[#list + 1] = message end
  table.sort(list)
  return list[1] and table.concat(list, separator)
end

local function compile_with(schema, options)
  local others = options.schemas or {}
  local program, warnings, unchecked = compile(decode_schema(schema, "the schema"), function(uri)
    if others[uri] ~= nil then return decode_schema(others[uri], "the schema " .. values.shown(uri)) end
  end, options)
  for _, name in ipairs(options.ignored or {}) do unchecked[name] = nil end
  return { program = program, warning = joined(warnings, " "), unchecked = joined(unchecked, "; ") }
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
  local compiled, problem = catching(compile_with, schema, options)
  if not compiled then return nil, problem end
  local program = compiled.program
  local function check_value(value) return check(evaluation.check_value, program, value) end
  local function check_text(text)
    if type(text) ~= "string" then error("the check takes JSON text; for values, set the option decoded", 2) end
    return check(evaluation.check_text, program, text)
  end
  -- The type of the argument cannot decide this: a decoded document can be a string that looks like JSON.
  local result = options.decoded and check_value or check_text
  -- An unchecked keyword is no error here, because a plugin that is in force must keep loading.
  if compiled.warning or compiled.unchecked then return result, nil, compiled.warning, compiled.unchecked end
  return result
end
