-- The form of each keyword of JSON Schema 2020-12, as a schema. Every schema is checked against it before it is
-- compiled, and schemas can refer to it. The specification spreads the same rules over several documents.
local schema = { ["$dynamicRef"] = "#meta" }
local list = { type = "array", minItems = 1, items = schema }
local map = { type = "object", additionalProperties = schema }

local text, number, flag = { type = "string" }, { type = "number" }, { type = "boolean" }
local count = { type = "integer", minimum = 0 }
local names = { type = "array", items = text, uniqueItems = true }
local anchor = { type = "string", pattern = "^[A-Za-z_][-A-Za-z0-9._]*$" }
local type_name = { enum = { "array", "boolean", "integer", "null", "number", "object", "string" } }

local function array_or(array, other) return { ["if"] = { type = "array" }, ["then"] = array, ["else"] = other } end

return {
  ["$id"] = "https://json-schema.org/draft/2020-12/schema",
  ["$dynamicAnchor"] = "meta",
  type = { "object", "boolean" },
  properties = {
    ["$id"] = { type = "string", pattern = "^[^#]*#?$" },
    ["$schema"] = text, ["$ref"] = text, ["$dynamicRef"] = text, ["$comment"] = text,
    ["$anchor"] = anchor, ["$dynamicAnchor"] = anchor,
    ["$vocabulary"] = { type = "object", additionalProperties = flag },
    ["$defs"] = map,

    allOf = list, anyOf = list, oneOf = list, prefixItems = list,
    properties = map, patternProperties = map, dependentSchemas = map,
    ["not"] = schema, ["if"] = schema, ["then"] = schema, ["else"] = schema,
    items = schema, contains = schema, additionalProperties = schema, propertyNames = schema,
    unevaluatedItems = schema, unevaluatedProperties = schema,

    type = array_or({ items = type_name, minItems = 1, uniqueItems = true }, type_name),
    const = true, enum = { type = "array" },
    multipleOf = { type = "number", exclusiveMinimum = 0 },
    minimum = number, maximum = number, exclusiveMinimum = number, exclusiveMaximum = number,
    minLength = count, maxLength = count, minItems = count, maxItems = count,
    minContains = count, maxContains = count, minProperties = count, maxProperties = count,
    pattern = text, uniqueItems = flag, required = names,
    dependentRequired = { type = "object", additionalProperties = names },

    -- Annotations: they never reject a value.
    title = text, description = text, default = true, examples = { type = "array" },
    deprecated = flag, readOnly = flag, writeOnly = flag,
    format = text, contentEncoding = text, contentMediaType = text, contentSchema = schema,

    -- Names from earlier drafts, which 2020-12 reserves.
    definitions = map, dependencies = { type = "object", additionalProperties = array_or(names, schema) },
    ["$recursiveAnchor"] = anchor, ["$recursiveRef"] = text,
  },
}
