-- The dialects of JSON Schema. The compiler knows the keywords of all, and a dialect says which of them count:
--   name          the part of its URI that differs from the others
--   metaschema    the form of its schemas; its `properties` are the keywords
--   translate     if needed, a function that rewrites the keywords of one subschema to what they mean in 2020-12
--   vocabularies  only if a metaschema of the user chooses among them: the set of those that apply
local modules = ...

-- `$ref` hides its siblings, and the fragment of `$id` is an anchor.
local function from_draft_7(keywords)
  if keywords["$ref"] then return { ["$ref"] = keywords["$ref"], definitions = keywords.definitions } end
  local id = keywords["$id"]
  if id then keywords["$id"], keywords["$anchor"] = id:match("^[^#]+"), id:match("#([^/].*)") end
  return keywords
end

-- The exclusive limits are flags that change the meaning of the inclusive ones.
local function from_draft_4(keywords)
  keywords["$id"] = keywords.id
  keywords.exclusiveMinimum = keywords.exclusiveMinimum and keywords.minimum or nil
  keywords.exclusiveMaximum = keywords.exclusiveMaximum and keywords.maximum or nil
  if keywords.exclusiveMinimum then keywords.minimum = nil end
  if keywords.exclusiveMaximum then keywords.maximum = nil end
  return from_draft_7(keywords)
end

local TRANSLATIONS = { ["draft-04"] = from_draft_4, ["draft-06"] = from_draft_7, ["draft-07"] = from_draft_7 }

local DIALECTS = {}
for name, metaschema in next, modules.metaschema do
  DIALECTS[name] = { name = name, metaschema = metaschema, translate = TRANSLATIONS[name] }
end

local M = { current = DIALECTS["draft/2020-12"] }

-- The dialect with this URI, or nil. Schemas use both http and https. The URI without a version meant the latest
-- dialect until draft 7.
function M.at(uri)
  local path = uri:match("^https?://json%-schema%.org/(.*)")
  return path and DIALECTS[path == "schema" and "draft-07" or path:match("(.*)/schema$")]
end

-- The keywords of a schema that count in a dialect, with the meaning that the compiler gives them.
function M.keywords(schema, dialect)
  local keywords, known = {}, dialect.metaschema.properties
  for name, argument in next, schema do
    if known[name] then keywords[name] = argument end
  end
  return dialect.translate and dialect.translate(keywords) or keywords
end

-- ---- keywords that are not checked ----

local function always() return true end

-- Whether Kubernetes' generators have spelled the keyword out, as they usually do.
local function has_both_types(schema)
  local function type_at(position) return modules.values.at(schema, "/anyOf/" .. position .. "/type") end
  return type_at(0) == "integer" and type_at(1) == "string" and #schema.anyOf == 2
end

-- For a keyword of another dialect or tool, a function of its argument and its schema: whether it could change a verdict.
M.could_decide = {
  ["x-kubernetes-validations"] = function(rules) return not json.is_array(rules) or #rules > 0 end,
  ["x-kubernetes-list-type"] = function(kind) return kind ~= "atomic" end,
  ["x-kubernetes-int-or-string"] = function(flag, schema) return flag == true and not has_both_types(schema) end,
  ["x-kubernetes-embedded-resource"] = function(flag) return flag == true end,
  additionalItems = function(_, schema) return schema.prefixItems ~= nil end,
}
for name in ([[
  $dynamicRef $recursiveRef const contains minContains maxContains prefixItems unevaluatedItems if
  propertyNames dependencies dependentRequired dependentSchemas unevaluatedProperties divisibleBy disallow extends
  formatMinimum formatMaximum formatExclusiveMinimum formatExclusiveMaximum patternRequired uniqueItemProperties
]]):gmatch("%S+") do
  M.could_decide[name] = always
end

return M
