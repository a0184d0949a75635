-- Applies a compiled schema to a value.
--
-- A node is one compiled schema or subschema. It is an array of steps, one for each keyword, and has these fields:
--   location   where it is, as URI and JSON Pointer: "#/properties/port"
--   resource   the closest schema with an `$id`, or the document; see compiler.lua
--   kinds      kinds[i] is the only kind of value to which step i applies, or false
--   has_id     it starts a resource inside another one
--   collects   collects[kind] is true if it has an unevaluated* keyword for this kind
--
-- A step is a function(value, seen, scope, kind) that returns nil or a failure.
--   seen       the set of the value's names or indexes that keywords have evaluated; nil if no keyword needs it
--   scope      the resources that the evaluation has entered, innermost first: { resource, outer, depth }
--
-- A failure is { node, keyword, text } and, as its array part, the path to the value from the inside out.
local modules = ...
local kind_of, values = modules.native.kind, modules.values

-- References in progress. Only they recurse: a document of 32 levels can use 8 for each level.
local MAX_DEPTH = 256

local M = {}

function M.failure(node, keyword, text) return { node = node, keyword = keyword, text = text } end

-- Adds the name or the index (from 0) under which the parent has the failed value.
function M.below(failure, name)
  failure[#failure + 1] = name
  return failure
end

function M.enter(scope, resource)
  local depth = scope and scope.depth + 1 or 0
  if depth > MAX_DEPTH then values.abort("the check follows more than " .. MAX_DEPTH .. " nested references") end
  return { resource = resource, outer = scope, depth = depth }
end

function M.merge(seen, more)
  for name in next, more do seen[name] = true end
end

-- Returns nil or the first failure. After a failure, `seen` may have entries that do not count.
function M.apply(node, value, seen, scope)
  local kind, kinds, own = kind_of(value), node.kinds, seen
  if not kind then values.abort("the document has a value that JSON cannot represent") end
  if node.has_id then scope = M.enter(scope, node.resource) end
  -- unevaluated* must not see what the keywords of the parent schema have evaluated.
  if node.collects and node.collects[kind] then own = {} end
  for i = 1, #node do
    local only = kinds[i]
    if not only or only == kind then
      local failure = node[i](value, own, scope, kind)
      if failure then return failure end
    end
  end
  if seen and own ~= seen then M.merge(seen, own) end
end

-- The JSON Pointer of the failed value; empty for the document.
function M.path(failure)
  local parts = {}
  for i = #failure, 1, -1 do parts[#parts + 1] = "/" .. values.escaped(values.shown(tostring(failure[i]))) end
  return table.concat(parts)
end

-- Names the value, the problem and the keyword. It has names from the document, but none of its values.
function M.message(failure)
  local rule = failure.node.location .. (failure.keyword and "/" .. failure.keyword or "")
  local subject = #failure > 0 and M.path(failure) or "the document"
  return subject .. " " .. failure.text .. " (rule " .. rule:gsub("[^/]+", values.shown) .. ")"
end

return M
