-- The form of each keyword, as a schema for each dialect. Every schema is checked against it before it is compiled, and
-- schemas can refer to it. The specifications since 2019-09 spread the same rules over several documents.
local text, number, flag = { type = "string" }, { type = "number" }, { type = "boolean" }
local count = { type = "integer", minimum = 0 }
local names = { type = "array", items = text, uniqueItems = true }
local anchor = { type = "string", pattern = "^[A-Za-z_][-A-Za-z0-9._]*$" }
local type_name = { enum = { "array", "boolean", "integer", "null", "number", "object", "string" } }

local function array_or(array, other) return { ["if"] = { type = "array" }, ["then"] = array, ["else"] = other } end

local function list(schema) return { type = "array", minItems = 1, items = schema } end
local function map(schema) return { type = "object", additionalProperties = schema } end

local function add(keywords, more)
  for name, form in next, more do keywords[name] = form end
end

-- `version` is a number that grows with the dialects. `schema` is the reference to the dialect itself.
local function metaschema(version, schema)
  local keywords = {
    ["$schema"] = text, ["$ref"] = text, definitions = map(schema),

    allOf = list(schema), anyOf = list(schema), oneOf = list(schema), ["not"] = schema,
    properties = map(schema), patternProperties = map(schema), additionalProperties = schema,

    type = array_or({ items = type_name, minItems = 1, uniqueItems = true }, type_name),
    enum = { type = "array" }, multipleOf = { type = "number", exclusiveMinimum = 0 }, minimum = number, maximum = number,
    minLength = count, maxLength = count, minItems = count, maxItems = count,
    minProperties = count, maxProperties = count,
    pattern = text, format = text, uniqueItems = flag, required = names,
    -- From OpenAPI 3.0 and Kubernetes.
    nullable = true,

    title = text, description = text, default = true,
  }
  if version == 4 then add(keywords, { id = text, exclusiveMinimum = flag, exclusiveMaximum = flag }) end
  if version <= 7 then keywords.dependencies = map(array_or(names, schema)) end
  if version <= 2019 then add(keywords, { items = array_or(list(schema), schema), additionalItems = schema }) end
  if version >= 6 then
    add(keywords, {
      ["$id"] = text, exclusiveMinimum = number, exclusiveMaximum = number, const = true,
      contains = schema, propertyNames = schema, examples = { type = "array" },
    })
  end
  if version >= 7 then
    add(keywords, {
      ["$comment"] = text, ["if"] = schema, ["then"] = schema, ["else"] = schema,
      readOnly = flag, writeOnly = flag, contentEncoding = text, contentMediaType = text,
    })
  end
  if version >= 2019 then
    add(keywords, {
      ["$id"] = { type = "string", pattern = "^[^#]*#?$" }, ["$vocabulary"] = map(flag), ["$defs"] = map(schema),
      minContains = count, maxContains = count, dependentSchemas = map(schema), dependentRequired = map(names),
      unevaluatedItems = schema, unevaluatedProperties = schema, deprecated = flag, contentSchema = schema,
    })
  end
  if version == 2019 then
    add(keywords, {
      ["$recursiveRef"] = text, ["$recursiveAnchor"] = flag, ["$anchor"] = { type = "string", pattern = "^[A-Za-z][-A-Za-z0-9.:_]*$" },
    })
  end
  if version == 2020 then
    add(keywords, { ["$dynamicRef"] = text, ["$anchor"] = anchor, ["$dynamicAnchor"] = anchor, prefixItems = list(schema), items = schema })
  end
  -- Schemas such as Swagger's refer to these parts of the official documents.
  local definitions = version <= 7 and {
    positiveInteger = count, positiveIntegerDefault0 = count, nonNegativeInteger = count, nonNegativeIntegerDefault0 = count,
    schemaArray = list(schema), simpleTypes = type_name, stringArray = names,
  } or nil
  return {
    ["$dynamicAnchor"] = schema["$dynamicRef"] and "meta", type = { "object", "boolean" },
    properties = keywords, definitions = definitions,
  }
end

local itself = { ["$ref"] = "#" }
return {
  ["draft-04"] = metaschema(4, itself), ["draft-06"] = metaschema(6, itself), ["draft-07"] = metaschema(7, itself),
  ["draft/2019-09"] = metaschema(2019, itself), ["draft/2020-12"] = metaschema(2020, { ["$dynamicRef"] = "#meta" }),
}
