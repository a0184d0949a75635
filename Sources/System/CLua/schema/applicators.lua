-- The keywords that apply subschemas (JSON Schema Core, sections 8.2, 10 and 11), in the order of evaluation.
--
-- They have the fields that assertions.lua describes, and two more. `holds` is the form of the argument: a "schema", or
-- a "list" or "map" of schemas. `build` gets it with nodes in place of the schemas, and finds the compiled arguments of
-- other keywords in `node.children`. `in_place` is true if the subschemas apply to the value itself, not to its parts.
local modules = ...
local values, evaluation = modules.values, modules.evaluation
local apply, enter, failure, below = evaluation.apply, evaluation.enter, evaluation.failure, evaluation.below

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

for _, name in ipairs{ "$ref", "$dynamicRef" } do
  keyword({ name = name, vocabulary = "core" }, function(text, node, _, compiler)
    local reference = compiler:reference(text, node, name)
    return function(value, seen, scope)
      local target, entered = reference.target, reference.dynamic_anchor and scope
      while entered do -- the outermost resource with the anchor wins
        target, entered = entered.resource.dynamic_anchors[reference.dynamic_anchor] or target, entered.outer
      end
      return apply(target, value, seen, enter(scope, target.resource))
    end
  end)
end

-- ---- logic ----

-- Applies a schema that is allowed to fail. What it has evaluated counts only if it passes.
local function try(node, value, seen, scope)
  local own = seen and {}
  local failed = apply(node, value, own, scope)
  if own and not failed then evaluation.merge(seen, own) end
  return failed
end

-- Explains why no alternative passed. If one got deeper into the value than all others, the writer probably meant it.
local function best_failure(failures, node, name)
  local best, depth = nil, 0
  for _, failed in ipairs(failures) do
    if #failed == depth then best = nil end
    if #failed > depth then best, depth = failed, #failed end
  end
  return best or failure(node, name, "matches none of the alternatives")
end

keyword({ name = "allOf", holds = "list", in_place = true }, function(list)
  return function(value, seen, scope)
    for i = 1, #list do
      local failed = apply(list[i], value, seen, scope)
      if failed then return failed end
    end
  end
end)

keyword({ name = "anyOf", holds = "list", in_place = true }, function(list, node)
  return function(value, seen, scope)
    local failures = {}
    for i = 1, #list do
      local failed = try(list[i], value, seen, scope)
      if not failed and not seen then return nil end
      failures[#failures + 1] = failed
    end
    if #failures == #list then return best_failure(failures, node, "anyOf") end
  end
end)

keyword({ name = "oneOf", holds = "list", in_place = true }, function(list, node)
  return function(value, seen, scope)
    local failures, passed = {}, nil
    for i = 1, #list do
      local failed = try(list[i], value, seen, scope)
      if failed then
        failures[#failures + 1] = failed
      elseif passed then
        return failure(node, "oneOf", "matches both alternatives " .. passed - 1 .. " and " .. i - 1)
      else
        passed = i
      end
    end
    if not passed then return best_failure(failures, node, "oneOf") end
  end
end)

keyword({ name = "not", holds = "schema", in_place = true }, function(forbidden, node)
  return function(value, _, scope)
    if not apply(forbidden, value, nil, scope) then return failure(node, "not", "matches a forbidden schema") end
  end
end)

keyword{ name = "then", holds = "schema", in_place = true }
keyword{ name = "else", holds = "schema", in_place = true }
keyword({ name = "if", holds = "schema", in_place = true }, function(condition, node)
  local branches = node.children
  return function(value, seen, scope)
    local branch = branches[try(condition, value, seen, scope) and "else" or "then"]
    return branch and apply(branch, value, seen, scope)
  end
end)

keyword({ name = "dependentSchemas", kind = "object", holds = "map", in_place = true }, function(dependents)
  local names = values.names(dependents)
  return function(object, seen, scope)
    for _, name in ipairs(names) do
      local failed = object[name] ~= nil and apply(dependents[name], object, seen, scope)
      if failed then return failed end
    end
  end
end)

-- Each entry is a schema, or the names of further required properties.
keyword({ name = "dependencies", vocabulary = "draft07", kind = "object", holds = "map", in_place = true },
  function(dependents, node, schema)
    local names = values.names(schema.dependencies)
    local function check(name, object, seen, scope)
      if dependents[name] then return apply(dependents[name], object, seen, scope) end
      for _, required in ipairs(schema.dependencies[name]) do
        if object[required] == nil then
          return below(failure(node, "dependencies/" .. values.escaped(name), "is missing"), required)
        end
      end
    end
    return function(object, seen, scope)
      for _, name in ipairs(names) do
        local failed = object[name] ~= nil and check(name, object, seen, scope)
        if failed then return failed end
      end
    end
  end)

-- ---- objects ----

-- A step that calls check(name, item, seen, scope) for the properties. Of several failures it reports the one with the
-- lowest name, because the order of `next` differs between VMs.
local function each_property(check)
  return function(object, seen, scope)
    local first, first_name
    for name, item in next, object do
      if not first or name < first_name then
        local failed = check(name, item, seen, scope)
        if failed then first, first_name = failed, name end
      end
    end
    return first and below(first, first_name)
  end
end

keyword({ name = "propertyNames", kind = "object", holds = "schema" }, function(names)
  return each_property(function(name, _, _, scope)
    local failed = apply(names, name, nil, scope)
    if failed then failed.text = "has a name that " .. failed.text end
    return failed
  end)
end)

keyword({ name = "properties", kind = "object", holds = "map" }, function(properties)
  return each_property(function(name, item, seen, scope)
    local property = properties[name]
    if not property then return nil end
    if seen then seen[name] = true end
    return apply(property, item, nil, scope)
  end)
end)

-- The entries of `patternProperties` as an array of { expression, node }.
local function pattern_properties(node, compiler)
  local entries, properties = {}, node.children.patternProperties or {}
  for i, pattern in ipairs(values.names(properties)) do
    entries[i] = { expression = compiler:regex(pattern, node, "patternProperties"), node = properties[pattern] }
  end
  return entries
end

keyword({ name = "patternProperties", kind = "object", holds = "map" }, function(_, node, _, compiler)
  local entries = pattern_properties(node, compiler)
  return each_property(function(name, item, seen, scope)
    for i = 1, #entries do
      if entries[i].expression:test(name) then
        if seen then seen[name] = true end
        local failed = apply(entries[i].node, item, nil, scope)
        if failed then return failed end
      end
    end
  end)
end)

keyword({ name = "additionalProperties", kind = "object", holds = "schema" }, function(additional, node, _, compiler)
  local properties, entries = node.children.properties or {}, pattern_properties(node, compiler)
  return each_property(function(name, item, seen, scope)
    if properties[name] then return nil end
    for i = 1, #entries do
      if entries[i].expression:test(name) then return nil end
    end
    if seen then seen[name] = true end
    return apply(additional, item, nil, scope)
  end)
end)

-- ---- arrays ----

local function apply_to_item(node, array, index, seen, scope)
  if seen then seen[index] = true end
  local failed = apply(node, array[index], nil, scope)
  return failed and below(failed, index - 1)
end

local function first_items(list)
  return function(array, seen, scope)
    for i = 1, math.min(#list, #array) do
      local failed = apply_to_item(list[i], array, i, seen, scope)
      if failed then return failed end
    end
  end
end

local function items_from(first, items)
  return function(array, seen, scope)
    for i = first, #array do
      local failed = apply_to_item(items, array, i, seen, scope)
      if failed then return failed end
    end
  end
end

keyword({ name = "prefixItems", kind = "array", holds = "list" }, first_items)

keyword({ name = "items", kind = "array", holds = "schema" }, function(items, node, schema)
  if json.is_array(schema.items) then return first_items(items) end
  return items_from(#(node.children.prefixItems or {}) + 1, items)
end)

keyword({ name = "additionalItems", vocabulary = "draft07", kind = "array", holds = "schema" }, function(rest, _, schema)
  if json.is_array(schema.items) then return items_from(#schema.items + 1, rest) end
end)

keyword({ name = "contains", kind = "array", holds = "schema" }, function(wanted, node, schema)
  local limits = node.resource.vocabularies.validation and schema or {}
  local least, most = limits.minContains or 1, limits.maxContains
  return function(array, seen, scope)
    local count = 0
    for i = 1, #array do
      if count >= least and not most and not seen then return nil end
      if not apply(wanted, array[i], nil, scope) then
        count = count + 1
        if seen then seen[i] = true end
      end
    end
    if count < least then
      local name = limits.minContains and "minContains" or "contains"
      return failure(node, name, "must have " .. least .. " or more matching items")
    end
    if most and count > most then
      return failure(node, "maxContains", "must have " .. most .. " or fewer matching items")
    end
  end
end)

-- ---- what no other keyword has evaluated; these come last ----

local function collect(node, kind)
  node.collects = node.collects or {}
  node.collects[kind] = true
end

keyword({ name = "unevaluatedItems", vocabulary = "unevaluated", kind = "array", holds = "schema" },
  function(rest, node)
    collect(node, "array")
    return function(array, seen, scope)
      for i = 1, #array do
        local failed = not seen[i] and apply_to_item(rest, array, i, seen, scope)
        if failed then return failed end
      end
    end
  end)

keyword({ name = "unevaluatedProperties", vocabulary = "unevaluated", kind = "object", holds = "schema" },
  function(rest, node)
    collect(node, "object")
    return each_property(function(name, item, seen, scope)
      if seen[name] then return nil end
      seen[name] = true
      return apply(rest, item, nil, scope)
    end)
  end)

return keywords
