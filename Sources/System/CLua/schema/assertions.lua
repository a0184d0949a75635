-- The keywords that test a value without a subschema (JSON Schema Validation, section 6), in the order of evaluation.
--
-- A keyword has a `name`, a `vocabulary`, and the `kind` of value to which it applies, if only to one. Its function
-- build(argument, node, schema, compiler) returns a step (see evaluation.lua), or nil if there is nothing to test. The
-- metaschema has already checked the argument.
local modules = ...
local values, length = modules.values, modules.native.length
local failure, below = modules.evaluation.failure, modules.evaluation.below

local keywords = {}

local function keyword(name, kind, build)
  keywords[#keywords + 1] = { name = name, vocabulary = "validation", kind = kind, build = build }
end

-- A part of the schema, for a message. json.encode rejects a number that has overflowed, such as 1e999.
local function quoted(value)
  local ok, text = pcall(json.encode, value)
  return ok and values.shown(text) or "what the schema names"
end

keyword("type", nil, function(types, node)
  if type(types) == "string" then types = { types } end
  local allowed = {}
  for i = 1, #types do allowed[types[i]] = true end
  local text = "must be " .. table.concat(types, " or ") .. ", is "
  return function(value, _, _, kind)
    if allowed[kind] or kind == "number" and allowed.integer and value % 1 == 0 then return nil end
    return failure(node, "type", text .. kind)
  end
end)

keyword("const", nil, function(expected, node)
  local text = "must be " .. quoted(expected)
  return function(value)
    if not values.equal(expected, value) then return failure(node, "const", text) end
  end
end)

keyword("enum", nil, function(list, node)
  local scalars, tables, text = {}, {}, "must be one of " .. quoted(list)
  for _, item in ipairs(list) do
    if type(item) == "table" then tables[#tables + 1] = item else scalars[item] = true end
  end
  return function(value)
    if scalars[value] then return nil end
    for i = 1, #tables do
      if values.equal(tables[i], value) then return nil end
    end
    return failure(node, "enum", text)
  end
end)

keyword("multipleOf", "number", function(divisor, node)
  local is_multiple, text = values.multiple_of(divisor), "must be a multiple of " .. divisor
  return function(value)
    if not is_multiple(value) then return failure(node, "multipleOf", text) end
  end
end)

-- A keyword whose argument is a number. `holds(value, limit)` tests it. The message has it between two texts.
local function limit(name, kind, holds, before, after)
  keyword(name, kind, function(number, node)
    local text = before .. number .. (after or "")
    return function(value)
      if not holds(value, number) then return failure(node, name, text) end
    end
  end)
end

local function size(object)
  local count = 0
  for _ in next, object do count = count + 1 end
  return count
end

limit("minimum", "number", function(value, n) return value >= n end, "must be at least ")
limit("maximum", "number", function(value, n) return value <= n end, "must be at most ")
limit("exclusiveMinimum", "number", function(value, n) return value > n end, "must be greater than ")
limit("exclusiveMaximum", "number", function(value, n) return value < n end, "must be less than ")
limit("minLength", "string", function(value, n) return length(value) >= n end, "must have ", " or more characters")
limit("maxLength", "string", function(value, n) return length(value) <= n end, "must have ", " or fewer characters")
limit("minItems", "array", function(value, n) return #value >= n end, "must have ", " or more items")
limit("maxItems", "array", function(value, n) return #value <= n end, "must have ", " or fewer items")
limit("minProperties", "object", function(value, n) return size(value) >= n end, "must have ", " or more properties")
limit("maxProperties", "object", function(value, n) return size(value) <= n end, "must have ", " or fewer properties")

keyword("pattern", "string", function(pattern, node, _, compiler)
  local expression, text = compiler:regex(pattern, node, "pattern"), "must match " .. values.shown(pattern)
  return function(value)
    if not expression:test(value) then return failure(node, "pattern", text) end
  end
end)

keyword("uniqueItems", "array", function(is_unique, node)
  if not is_unique then return nil end
  return function(array)
    local number_of, first = values.numbering(), {}
    for i = 1, #array do
      local number = number_of(array[i])
      if first[number] then return below(failure(node, "uniqueItems", "repeats item " .. first[number]), i - 1) end
      first[number] = i - 1
    end
  end
end)

local function first_missing(object, names)
  for i = 1, #names do
    if object[names[i]] == nil then return names[i] end
  end
end

keyword("required", "object", function(names, node)
  return function(object)
    local missing = first_missing(object, names)
    if missing then return below(failure(node, "required", "is missing"), missing) end
  end
end)

keyword("dependentRequired", "object", function(dependents, node)
  local names = values.names(dependents)
  return function(object)
    for _, name in ipairs(names) do
      local missing = object[name] ~= nil and first_missing(object, dependents[name])
      if missing then
        return below(failure(node, "dependentRequired/" .. values.escaped(name), "is missing"), missing)
      end
    end
  end
end)

return keywords
