-- The form of each keyword, as a schema for each dialect. Every schema is checked against it before it is compiled, and
-- schemas can refer to it. The specification of 2020-12 spreads the same rules over several documents.
local text, number, flag = { type = "string" }, { type = "number" }, { type = "boolean" }
local count = { type = "integer", minimum = 0 }
local names = { type = "array", items = text, uniqueItems = true }
local anchor = { type = "string", pattern = "^[A-Za-z_][-A-Za-z0-9._]*$" }
local type_name = { enum = { "array", "boolean", "integer", "null", "number", "object", "string" } }

local function array_or(array, other) return { ["if"] = { type = "array" }, ["then"] = array, ["else"] = other } end

local function list(schema) return { type = "array", minItems = 1, items = schema } end
local function map(schema) return { type = "object", additionalProperties = schema } end

-- Adds the keywords that both dialects have. `schema` is the reference to the dialect itself.
local function with_common(schema, keywords)
  local common = {
    ["$schema"] = text, ["$ref"] = text, ["$comment"] = text,

    allOf = list(schema), anyOf = list(schema), oneOf = list(schema),
    properties = map(schema), patternProperties = map(schema),
    ["not"] = schema, ["if"] = schema, ["then"] = schema, ["else"] = schema,
    contains = schema, additionalProperties = schema, propertyNames = schema,

    type = array_or({ items = type_name, minItems = 1, uniqueItems = true }, type_name),
    const = true, enum = { type = "array" },
    multipleOf = { type = "number", exclusiveMinimum = 0 },
    minimum = number, maximum = number, exclusiveMinimum = number, exclusiveMaximum = number,
    minLength = count, maxLength = count, minItems = count, maxItems = count,
    minProperties = count, maxProperties = count,
    pattern = text, uniqueItems = flag, required = names,

    -- Annotations: they never reject a value.
    title = text, description = text, default = true, examples = { type = "array" }, readOnly = flag, writeOnly = flag,
    format = text, contentEncoding = text, contentMediaType = text,

    -- 2020-12 only reserves these names.
    definitions = map(schema), dependencies = map(array_or(names, schema)),
  }
  for name, form in next, keywords do common[name] = form end
  return common
end

local M = {}

local schema = { ["$dynamicRef"] = "#meta" }
M.current = {
  ["$id"] = "https://json-schema.org/draft/2020-12/schema",
  ["$dynamicAnchor"] = "meta",
  type = { "object", "boolean" },
  properties = with_common(schema, {
    ["$id"] = { type = "string", pattern = "^[^#]*#?$" },
    ["$dynamicRef"] = text, ["$anchor"] = anchor, ["$dynamicAnchor"] = anchor,
    ["$vocabulary"] = map(flag), ["$defs"] = map(schema),
    prefixItems = list(schema), items = schema, minContains = count, maxContains = count,
    dependentSchemas = map(schema), dependentRequired = map(names),
    unevaluatedItems = schema, unevaluatedProperties = schema,
    deprecated = flag, contentSchema = schema,
    ["$recursiveAnchor"] = anchor, ["$recursiveRef"] = text,
  }),
}

schema = { ["$ref"] = "#" }
M.draft07 = {
  ["$id"] = "http://json-schema.org/draft-07/schema",
  type = { "object", "boolean" },
  properties = with_common(schema, { ["$id"] = text, items = array_or(list(schema), schema), additionalItems = schema }),
}

return M
