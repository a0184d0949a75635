-- The keywords that apply subschemas (JSON Schema Core, sections 8.2, 10 and 11), in the order of evaluation.
--
-- They have the fields that assertions.lua describes, and two more. `holds` is the form of the argument: a "schema", or
-- a "list" or "map" of schemas. `build` gets it with nodes in place of the schemas, and finds the compiled arguments of
-- other keywords in `node.children`. `in_place` is true if the subschemas apply to the value itself, not to its parts.
local modules = ...
local values, evaluation = modules.values, modules.evaluation

local keywords = {}

local function keyword(definition, build)
  definition.vocabulary, definition.build = definition.vocabulary or "applicator", build
  keywords[#keywords + 1] = definition
end

-- ---- references ----

-- These hold subschemas only for references. `definitions` is the name from earlier drafts.
keyword{ name = "$defs", vocabulary = "core", holds = "map" }
keyword{ name = "definitions", vocabulary = "core", holds = "map" }
keyword{ name = "contentSchema", vocabulary = "content", holds = "schema" }

for _, name in ipairs{ "$ref", "$dynamicRef", "$recursiveRef" } do
  keyword({ name = name, vocabulary = "core" }, function(add, text, node, _, compiler)
    add{ operation = "reference", nodes = compiler:reference(text, node, name) }
  end)
end

-- ---- logic ----

local NO_ALTERNATIVE = "matches none of the alternatives"

keyword({ name = "allOf", holds = "list", in_place = true }, function(add, list)
  add{ operation = "all_of", nodes = list }
end)

keyword({ name = "anyOf", holds = "list", in_place = true }, function(add, list)
  add{ operation = "any_of", nodes = list, text = NO_ALTERNATIVE }
end)

keyword({ name = "oneOf", holds = "list", in_place = true }, function(add, list)
  local function explain(_, first, second)
    return first < 0 and NO_ALTERNATIVE or "matches both alternatives " .. first .. " and " .. second
  end
  add{ operation = "one_of", nodes = list, explain = explain }
end)

keyword({ name = "not", holds = "schema", in_place = true }, function(add, forbidden)
  add{ operation = "none_of", nodes = { forbidden }, text = "matches a forbidden schema" }
end)

keyword{ name = "then", holds = "schema", in_place = true }
keyword{ name = "else", holds = "schema", in_place = true }
keyword({ name = "if", holds = "schema", in_place = true }, function(add, condition, node)
  add{ operation = "branch", nodes = { condition, node.children["then"] or false, node.children["else"] or false } }
end)

local function schema_with(name, dependent) return { operation = "schema_with", values = { name }, nodes = { dependent } } end

keyword({ name = "dependentSchemas", kind = "object", holds = "map", in_place = true }, function(add, dependents)
  for _, name in ipairs(values.names(dependents)) do add(schema_with(name, dependents[name])) end
end)

-- Each entry is a schema, or the names of further required properties.
keyword({ name = "dependencies", kind = "object", holds = "map", in_place = true },
  function(add, dependents, _, schema)
    for _, name in ipairs(values.names(schema.dependencies)) do
      add(dependents[name] and schema_with(name, dependents[name])
        or evaluation.required_with("dependencies", name, schema.dependencies[name]))
    end
  end)

-- ---- objects ----

keyword({ name = "propertyNames", kind = "object", holds = "schema" }, function(add, names)
  add{ operation = "names", nodes = { names } }
end)

-- The step that applies `properties` unless it `only_skips` them, and `additional` to the other members.
local function properties_step(properties, additional, only_skips)
  local names, nodes = values.names(properties), {}
  for i, name in ipairs(names) do nodes[i] = not only_skips and properties[name] end
  nodes[#names + 1] = additional or false
  return { operation = "properties", values = names, nodes = nodes }
end

keyword({ name = "properties", kind = "object", holds = "map" }, function(add, properties)
  add(properties_step(properties))
end)

-- The expressions of `patternProperties`, and the node of each.
local function pattern_properties(node, compiler)
  local expressions, nodes, properties = {}, {}, node.children.patternProperties or {}
  for i, pattern in ipairs(values.names(properties)) do
    expressions[i], nodes[i] = compiler:regex(pattern, node, "patternProperties"), properties[pattern]
  end
  return expressions, nodes
end

keyword({ name = "patternProperties", kind = "object", holds = "map" }, function(add, _, node, _, compiler)
  local expressions, nodes = pattern_properties(node, compiler)
  add{ operation = "pattern_properties", expressions = expressions, nodes = nodes }
end)

keyword({ name = "additionalProperties", kind = "object", holds = "schema" }, function(add, additional, node, _, compiler)
  local step = properties_step(node.children.properties or {}, additional, true)
  step.expressions = pattern_properties(node, compiler)
  add(step)
end)

-- ---- arrays ----

local function first_items(list) return { operation = "first_items", nodes = list } end
local function items_after(skipped, items) return { operation = "later_items", values = { skipped }, nodes = { items } } end

keyword({ name = "prefixItems", kind = "array", holds = "list" }, function(add, list) add(first_items(list)) end)

keyword({ name = "items", kind = "array", holds = "schema" }, function(add, items, node, schema)
  add(json.is_array(schema.items) and first_items(items) or items_after(#(node.children.prefixItems or {}), items))
end)

keyword({ name = "additionalItems", kind = "array", holds = "schema" }, function(add, rest, _, schema)
  if json.is_array(schema.items) then add(items_after(#schema.items, rest)) end
end)

keyword({ name = "contains", kind = "array", holds = "schema" }, function(add, wanted, node, schema)
  local dialect = node.resource.dialect
  local limits = (not dialect.vocabularies or dialect.vocabularies.validation) and schema or {}
  local least, most = limits.minContains or 1, limits.maxContains
  local function explain(_, count)
    if count >= least then return "must have " .. most .. " or fewer matching items", "maxContains" end
    return "must have " .. least .. " or more matching items", limits.minContains and "minContains"
  end
  local operation = dialect.name == "draft/2019-09" and "contains_unmarked" or "contains"
  add{ operation = operation, values = { least, most }, nodes = { wanted }, explain = explain }
end)

-- ---- what no other keyword has evaluated; these come last ----

local function unevaluated(name, kind, operation)
  keyword({ name = name, vocabulary = "unevaluated", kind = kind, holds = "schema" }, function(add, rest, node)
    node.collects = (node.collects or 0) | modules.native.types[kind]
    add{ operation = operation, nodes = { rest } }
  end)
end

unevaluated("unevaluatedItems", "array", "unevaluated_items")
unevaluated("unevaluatedProperties", "object", "unevaluated_properties")

return keywords
