-- Turns a schema into a program of the nodes that evaluation.lua describes. It builds a node for each subschema,
-- then links the references, then looks for references that would never end. A mistake aborts it with a message.
--
-- A resource is a document, or a subschema with an `$id`: { uri, location, schema, dialect, anchors,
-- dynamic_anchors }. References are resolved against its URI, and their fragments inside it.
local modules = ...
local values, evaluation, uri, dialects = modules.values, modules.evaluation, modules.uri, modules.dialects
local TYPES = modules.native.types

local VOCABULARIES = {
  core = true, applicator = true, unevaluated = true, validation = true, content = true,
  ["meta-data"] = true, ["format-annotation"] = true, format = true,
}
-- Subschemas and references in a row that apply to the same value.
local MAX_CHAIN = 128
-- The different unknown keywords of a schema that are compared with the known ones.
local MAX_UNKNOWN_KEYWORDS = 32

-- All keywords in the order of evaluation, and the index of each name.
local KEYWORDS, RANKS = {}, {}
for _, list in ipairs{ modules.assertions, modules.applicators } do
  for _, keyword in ipairs(list) do
    KEYWORDS[#KEYWORDS + 1] = keyword
    RANKS[keyword.name] = #KEYWORDS
  end
end

local function about(location, text) return location:gsub("[^/]+", values.shown) .. " " .. text end
local function invalid(location, text) values.abort(about(location, text)) end

local Compiler = {}
Compiler.__index = Compiler

local compile
-- The metaschemas that have been compiled.
local metaschema_programs = {}

local function check_form(schema, location, dialect)
  for _, metaschema in next, modules.metaschema do
    if schema == metaschema then return end
  end
  metaschema_programs[dialect.name] = metaschema_programs[dialect.name] or compile(dialect.metaschema, nil, {})
  local failure = evaluation.check_value(metaschema_programs[dialect.name], schema)
  if failure then invalid(location .. failure.pointer, failure.text) end
end

-- Whether the name is the keyword in another case, with separators, or with one letter wrong, missing, added or swapped.
local function resembles(name, keyword)
  name, keyword = name:lower():gsub("[-_ ]", ""), keyword:lower()
  if name == keyword then return true end
  if #keyword < 4 or math.abs(#name - #keyword) > 1 then return false end
  local at = 1
  while name:byte(at) == keyword:byte(at) do at = at + 1 end
  local swapped = name:sub(at + 1, at + 1) .. name:sub(at, at) .. name:sub(at + 2)
  local rest, expected = name:sub(at + 1), keyword:sub(at + 1)
  return rest == expected or name:sub(at) == expected or rest == keyword:sub(at) or swapped == keyword:sub(at)
end

-- The specification ignores unknown keywords, so a misspelled one would check nothing, and nobody would notice.
function Compiler:note_unknown(name, location)
  if name:sub(1, 2) == "x-" or self.unknown[name] or self.unknown_count == MAX_UNKNOWN_KEYWORDS then return end
  self.unknown[name], self.unknown_count = true, self.unknown_count + 1
  for _, keyword in ipairs(KEYWORDS) do
    if resembles(name, keyword.name) then
      local text = "is not a keyword and checks nothing; did you mean " .. keyword.name .. "?"
      return table.insert(self.warnings, about(location .. "/" .. values.escaped(name), text))
    end
  end
end

-- Keeps the first place of a keyword that could change a verdict, but is not checked.
function Compiler:note_unchecked(name, location)
  self.unchecked[name] = self.unchecked[name] or about(location .. "/" .. name, "cannot be checked")
end

-- Notes what the author of a schema expects in vain. `keywords` are those of its keywords that count.
function Compiler:note_ignored(schema, keywords, location, dialect)
  for name, argument in next, schema do
    if not dialect.metaschema.properties[name] then
      local could_decide = dialects.could_decide[name]
      if could_decide and could_decide(argument, schema) then self:note_unchecked(name, location) end
      if not (RANKS[name] or dialects.current.metaschema.properties[name]) then self:note_unknown(name, location) end
    end
  end
  -- `nullable` only widens `type`. Without that, tools disagree on whether null must satisfy the subschemas.
  if schema.nullable == true and not keywords.type and (schema["$ref"] or schema.allOf or schema.anyOf or schema.oneOf) then
    self:note_unchecked("nullable", location)
  end
end

-- ---- resources ----

-- The dialect that `$schema` names.
function Compiler:dialect(name, location)
  name = uri.resolve("", name)
  if dialects.at(name) then return dialects.at(name) end
  local document = self.find(name)
  if type(document) ~= "table" then invalid(location, "must name draft 4, 6, 7, 2019-09 or 2020-12, or one of the given schemas") end
  local is_2019 = tostring(document["$schema"]):find("/draft/2019-09/", 1, true)
  local base = is_2019 and dialects.at(uri.resolve("", document["$schema"])) or dialects.current
  check_form(document, name .. "#", base)
  if not document["$vocabulary"] then return base end
  local vocabularies, prefix = { core = true }, "https://json-schema.org/" .. base.name .. "/vocab/"
  for _, vocabulary in ipairs(values.names(document["$vocabulary"])) do
    local short = vocabulary:sub(#prefix + 1)
    if VOCABULARIES[short] and vocabulary == prefix .. short then
      vocabularies[short] = true
    elseif document["$vocabulary"][vocabulary] then
      invalid(location, "requires the unsupported vocabulary " .. values.shown(vocabulary))
    end
  end
  if is_2019 then vocabularies.unevaluated = vocabularies.applicator end
  return { name = base.name, metaschema = base.metaschema, vocabularies = vocabularies }
end

-- `outer` is the enclosing resource. For a document it has only `uri` and `dialect`.
function Compiler:add_resource(schema, location, outer)
  local keywords = type(schema) == "table" and schema or {}
  local dialect = outer.dialect
  if type(keywords["$schema"]) == "string" then dialect = self:dialect(keywords["$schema"], location .. "/$schema") end
  -- The check of a document covers its parts in the same dialect.
  if not outer.schema or dialect ~= outer.dialect then check_form(schema, location, dialect) end
  local id = dialect.name == "draft-04" and keywords.id and "id" or "$id"
  local resource = {
    uri = uri.resolve(outer.uri, type(keywords[id]) == "string" and keywords[id] or ""), location = location, schema = schema,
    dialect = dialect, anchors = {}, dynamic_anchors = {},
  }
  if self.resources[resource.uri] then invalid(location .. "/" .. id, "is the id of another schema") end
  self.resources[resource.uri] = resource
  return resource
end

-- A document without `$schema` has the given dialect.
function Compiler:add_document(schema, name, dialect)
  local location = name .. "#"
  local resource = self:add_resource(schema, location, { uri = name, dialect = dialect })
  self.resources[name] = resource
  return self:node(schema, location, resource)
end

local function add_anchor(node, keyword, name)
  local anchors = node.resource.anchors
  if (anchors[name] or node) ~= node then
    invalid(node.location .. "/" .. keyword, "is the anchor of another schema")
  end
  anchors[name] = node
  if keyword == "$dynamicAnchor" then node.resource.dynamic_anchors[name] = node end
end

-- ---- nodes ----

-- Notes that `node` applies `target` to its own value.
function Compiler:add_edge(node, target)
  if not self.edges[node] then
    self.edges[node] = {}
    self.sources[#self.sources + 1] = node
  end
  table.insert(self.edges[node], target)
end

-- The argument of a keyword, with nodes in place of its schemas.
function Compiler:children(keyword, argument, node)
  local function child(schema, suffix)
    local built = self:node(schema, node.location .. "/" .. keyword.name .. suffix, node.resource)
    if keyword.in_place then self:add_edge(node, built) end
    return built
  end
  -- In earlier dialects, `items` can also be a list, and `dependencies` can have arrays of names.
  if keyword.holds == "schema" and not json.is_array(argument) then return child(argument, "") end
  local children = {}
  if keyword.holds ~= "map" then
    for i, schema in ipairs(argument) do children[i] = child(schema, "/" .. i - 1) end
  else
    for _, name in ipairs(values.names(argument)) do
      if not json.is_array(argument[name]) then children[name] = child(argument[name], "/" .. values.escaped(name)) end
    end
  end
  return children
end

function Compiler:add_steps(node, schema)
  local ranks, vocabularies = {}, node.resource.dialect.vocabularies or VOCABULARIES
  for name in next, schema do ranks[#ranks + 1] = RANKS[name] end
  table.sort(ranks)
  for i = 1, #ranks do
    local keyword = KEYWORDS[ranks[i]]
    if vocabularies[keyword.vocabulary] then
      local argument = schema[keyword.name]
      if keyword.holds then
        argument = self:children(keyword, argument, node)
        node.children = node.children or {}
        node.children[keyword.name] = argument
      end
      local function add(step)
        step.node, step.keyword = node, step.keyword or keyword.name
        step.types = step.types or TYPES[keyword.kind or "any"]
        node[#node + 1] = step
      end
      if keyword.build then keyword.build(add, argument, node, schema, self) end
    end
  end
end

-- Up to draft 7, an id can name a place in the enclosing resource by its full URI and a fragment.
local function names_a_place(schema, id, resource)
  local written = schema[resource.dialect.name == "draft-04" and "id" or "$id"]
  return resource.dialect.translate and written:find("#.") and uri.resolve(resource.uri, id) == resource.uri
end

-- The recursion ends, because json.decode limits the nesting of a schema.
function Compiler:node(schema, location, resource)
  if self.nodes[location] then return self.nodes[location] end
  local node = { location = location, resource = resource, number = #self.list + 1 }
  self.nodes[location], self.list[node.number] = node, node
  if schema == false then
    node[1] = { operation = "never", types = TYPES.any, node = node, text = "is not allowed" }
  elseif schema ~= true then
    local keywords = dialects.keywords(schema, resource.dialect)
    if keywords["$id"] and location ~= resource.location and not names_a_place(schema, keywords["$id"], resource) then
      node.resource, node.has_id = self:add_resource(schema, location, resource), true
      keywords = dialects.keywords(schema, node.resource.dialect)
    end
    if keywords["$anchor"] then add_anchor(node, "$anchor", keywords["$anchor"]) end
    if keywords["$dynamicAnchor"] then add_anchor(node, "$dynamicAnchor", keywords["$dynamicAnchor"]) end
    -- It is a dynamic anchor without a name, which is the fragment of `"$recursiveRef": "#"`.
    if keywords["$recursiveAnchor"] and location == node.resource.location then node.resource.dynamic_anchors[""] = node end
    self:note_ignored(schema, keywords, location, node.resource.dialect)
    self:add_steps(node, keywords)
  end
  return node
end

function Compiler:regex(pattern, node, keyword)
  if not self.expressions[pattern] then
    local expression, problem = modules.patterns(pattern)
    if not expression then
      invalid(node.location .. "/" .. keyword, "has an invalid regular expression: " .. problem)
    end
    self.expressions[pattern] = expression
  end
  return self.expressions[pattern]
end

-- ---- references ----

-- Returns the nodes of its step, which `link` fills later.
function Compiler:reference(text, node, keyword)
  local reference = { text = text, node = node, keyword = keyword, targets = {} }
  reference.uri, reference.fragment = uri.resolve(node.resource.uri, text)
  self.references[#self.references + 1] = reference
  return reference.targets
end

function Compiler:target(resource, fragment)
  if fragment ~= "" and fragment:sub(1, 1) ~= "/" then return resource.anchors[fragment] end
  local location = resource.location .. fragment
  if self.nodes[location] then return self.nodes[location] end
  -- The pointer leads below an unknown keyword, as in "#/components/schemas/user".
  local schema = values.at(resource.schema, fragment)
  if schema == nil then return nil end
  check_form(schema, location, resource.dialect)
  return self:node(schema, location, resource)
end

function Compiler:link(reference)
  local resource, fragment = self.resources[reference.uri], reference.fragment
  local target = resource and self:target(resource, fragment)
  if not target then
    invalid(reference.node.location .. "/" .. reference.keyword, "finds no schema at " .. values.shown(reference.text))
  end
  reference.targets[1] = target
  if reference.keyword ~= "$ref" and resource.dynamic_anchors[fragment] then
    reference.dynamic_anchor = fragment
  else
    self:add_edge(reference.node, target)
  end
end

-- Both loops can add references. Documents are added first, because a reference may name an `$id` inside one of them.
function Compiler:link_all()
  local references, loaded = self.references, 0
  for _, reference in ipairs(references) do
    while loaded < #references do
      loaded = loaded + 1
      local name = references[loaded].uri
      if not self.resources[name] then
        local document, dialect = self.find(name), references[loaded].node.resource.dialect
        -- The vocabularies that a metaschema has chosen hold only for the documents that name it.
        if dialect.vocabularies then dialect = dialects.current end
        if document == nil and dialects.at(name) then document, dialect = dialects.at(name).metaschema, dialects.current end
        if document ~= nil then self:add_document(document, name, dialect) end
      end
    end
    self:link(reference)
  end
  for _, reference in ipairs(references) do
    for _, resource in next, reference.dynamic_anchor and self.resources or {} do
      reference.targets[#reference.targets + 1] = resource.dynamic_anchors[reference.dynamic_anchor]
    end
  end
end

-- Rejects a schema such as { "$ref": "#" }, which applies itself to the same value without end.
function Compiler:check_loops()
  local is_open = {} -- false once the node is done
  local function visit(node, length)
    if is_open[node] then invalid(node.location, "refers to itself without end") end
    if is_open[node] == false or not self.edges[node] then return end
    if length > MAX_CHAIN then invalid(node.location, "is behind more than " .. MAX_CHAIN .. " references") end
    is_open[node] = true
    for _, target in ipairs(self.edges[node]) do visit(target, length + 1) end
    is_open[node] = false
  end
  for _, node in ipairs(self.sources) do visit(node, 0) end
end

-- Returns the program of a decoded schema, a list of warnings, and a message for each keyword that is not checked.
-- `find(uri)` returns another decoded schema, or nil. The options are those of json.schema.
function compile(schema, find, options)
  local compiler = setmetatable({
    find = find, options = options, resources = {}, nodes = {}, list = {}, references = {}, expressions = {}, edges = {},
    sources = {}, unknown = {}, unknown_count = 0, warnings = {}, unchecked = {},
  }, Compiler)
  compiler:add_document(schema, "", dialects.current)
  compiler:link_all()
  compiler:check_loops()
  return modules.native.assemble(compiler.list), compiler.warnings, compiler.unchecked
end

return compile
