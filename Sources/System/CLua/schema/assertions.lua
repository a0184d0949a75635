-- The keywords that test a value without a subschema (JSON Schema Validation, section 6), in the order of evaluation.
--
-- A keyword has a `name`, a `vocabulary`, and the `kind` of value to which it applies, if only to one. Its function
-- build(add, argument, node, schema, compiler) calls `add` with each of its steps (see evaluation.lua). The metaschema
-- has already checked the argument.
local modules = ...
local values, TYPES = modules.values, modules.native.types

local keywords = {}

local function keyword(name, kind, build)
  keywords[#keywords + 1] = { name = name, vocabulary = "validation", kind = kind, build = build }
end

-- A part of the schema, for a message. json.encode rejects a number that has overflowed, such as 1e999.
local function quoted(value)
  local ok, text = pcall(json.encode, value)
  return ok and values.shown(text) or "what the schema names"
end

-- The parser makes floats of such integers.
local function exceeds_64_bits(number) return math.abs(number) >= 2 ^ 63 end

keyword("type", nil, function(add, names, node, schema)
  if type(names) == "string" then names = { names } end
  local allowed = schema.nullable == true and TYPES.null or 0
  for i = 1, #names do allowed = allowed | TYPES[names[i]] end
  local text = "must be " .. table.concat(names, " or ") .. ", is "
  local function explain(kind) return text .. kind end
  add{ operation = allowed & TYPES.integer ~= 0 and "whole" or "never", types = TYPES.any & ~allowed, explain = explain }
  -- In draft 4, 1.0 is not an integer.
  if node.resource.dialect.name == "draft-04" and allowed & TYPES.number == TYPES.integer then
    add{ operation = "ask_lua", types = TYPES.number & ~allowed, holds = exceeds_64_bits, explain = explain }
  end
end)

keyword("const", nil, function(add, expected)
  add{ operation = "one_of_values", values = { expected }, text = "must be " .. quoted(expected) }
end)

-- Long lists have strings or numbers, such as time zones or ports. These are sorted, so that a check need not read them all.
keyword("enum", nil, function(add, list)
  local sorted, others, text = { string = {}, number = {} }, {}, "must be one of " .. quoted(list)
  for _, item in ipairs(list) do table.insert(sorted[type(item)] or others, item) end
  for _, kind in ipairs{ "string", "number" } do
    table.sort(sorted[kind])
    add{ operation = "one_of_sorted", types = TYPES[kind], values = sorted[kind], text = text }
  end
  add{ operation = "one_of_values", types = TYPES.any & ~(TYPES.string | TYPES.number), values = others, text = text }
end)

keyword("multipleOf", "number", function(add, divisor)
  add{ operation = "ask_lua", holds = values.multiple_of(divisor), text = "must be a multiple of " .. divisor }
end)

-- A keyword whose argument is a number. The message has it between two texts.
local function limit(name, kind, operation, before, after)
  keyword(name, kind, function(add, number)
    add{ operation = operation, values = { number }, text = before .. number .. (after or "") }
  end)
end

limit("minimum", "number", "at_least", "must be at least ")
limit("maximum", "number", "at_most", "must be at most ")
limit("exclusiveMinimum", "number", "above", "must be greater than ")
limit("exclusiveMaximum", "number", "below", "must be less than ")
limit("minLength", "string", "at_least", "must have ", " or more characters")
limit("maxLength", "string", "at_most", "must have ", " or fewer characters")
limit("minItems", "array", "at_least", "must have ", " or more items")
limit("maxItems", "array", "at_most", "must have ", " or fewer items")
limit("minProperties", "object", "at_least", "must have ", " or more properties")
limit("maxProperties", "object", "at_most", "must have ", " or fewer properties")

keyword("pattern", "string", function(add, pattern, node, _, compiler)
  local expression = compiler:regex(pattern, node, "pattern")
  add{ operation = "pattern", expressions = { expression }, text = "must match " .. values.shown(pattern) }
end)

local format_expressions = {}

keyword("format", "string", function(add, name, node, _, compiler)
  if not compiler.options.formats then return end
  local format, text = modules.formats[name], "must have the format " .. name
  if not format then return compiler:note_unchecked("format", node.location) end
  if type(format) == "function" then return add{ operation = "ask_lua", holds = format, text = text } end
  format_expressions[name] = format_expressions[name] or assert(regex.compile("^(?:" .. format .. ")$", "su"))
  add{ operation = "pattern", expressions = { format_expressions[name] }, text = text }
end)

keyword("uniqueItems", "array", function(add, is_unique)
  if is_unique then add{ operation = "unique", explain = function(_, earlier) return "repeats item " .. earlier end } end
end)

keyword("required", "object", function(add, names) add{ operation = "required", values = names, text = "is missing" } end)

keyword("dependentRequired", "object", function(add, dependents)
  for _, name in ipairs(values.names(dependents)) do
    add(modules.evaluation.required_with("dependentRequired", name, dependents[name]))
  end
end)

return keywords
