-- Counts the objects of an application, which the configuration describes by paths such as "/service/*/members/".
local MAX_LOOKUPS = 5000 -- of one scrape, because audit records wait for the same thread
local MAX_GROUPS = 200 -- of one kind

local lookups_left, groups_left, is_complete
local names_groups -- they are parts of stored keys, and anybody can read the metrics
local totals -- of one kind, by the label of the group

-- Iterates over the distinct segments that follow a prefix which ends in a slash. It skips the keys below each segment,
-- so its cost does not depend on their number. The second value says whether the segment has keys below it.
local function segments(prefix)
  local from, range_end = prefix, prefix:sub(1, -2) .. "0"
  return function()
    if lookups_left == 0 then
      is_complete = false
      return nil
    end
    lookups_left = lookups_left - 1
    local pair = kv.range{ key = from, range_end = range_end, limit = 1, keys_only = true }[1]
    if not pair then return nil end
    local name, slash = pair.key:match("^([^/]*)(/?)", #prefix + 1)
    from = prefix .. name .. (slash == "/" and "0" or "\0")
    return name, slash == "/"
  end
end

local function count_names(prefix)
  local seen, count = {}, 0
  for name in segments(prefix) do
    if not seen[name] then count = count + 1 end
    seen[name] = true
  end
  return count
end

local function measure(object, path, group)
  if not totals[group] then
    groups_left = groups_left - 1
    totals[group] = { count = 0, bytes = 0, revision = 0 }
  end
  local total = totals[group]
  if object.counts == "key" then
    local pair = kv.range{ key = path, keys_only = true }[1]
    if pair then total.count, total.revision = total.count + 1, math.max(total.revision, pair.mod_revision) end
    return
  end
  local stats = kv.stats(path)
  total.count = total.count + (object.counts == "names" and count_names(path) or stats.keys)
  total.bytes = total.bytes + stats.bytes
end

local function report(object)
  for group, total in pairs(totals) do
    metric.objects:set(total.count, object.kind, group)
    if object.counts == "key" then
      metric.object_revision:set(total.revision, object.kind, group)
    else
      metric.object_bytes:set(total.bytes, object.kind, group)
    end
  end
end

-- Appends the parts of the object's path from the `i`th on, with each existing segment between them.
local function expand(object, i, path, group)
  path = path .. object.parts[i]
  if i == #object.parts then return measure(object, path, names_groups and group or "") end
  for name, has_children in segments(path) do
    if has_children and groups_left == 0 then
      is_complete = false
      return
    end
    if has_children then expand(object, i + 1, path .. name, group and group .. "/" .. name or name) end
  end
end

local M = {}

-- Splits each path at its stars. Returns a message if the list is invalid.
function M.prepare(objects)
  local known = {}
  for i, object in ipairs(objects) do
    if known[object.kind] then return ("the kind %q is given twice"):format(object.kind) end
    known[object.kind] = true
    local path = object.path
    if path:find("^%*") or path:find("[^/]%*") or path:find("%*[^/]") then
      return ("objects[%d].path: a * must be a whole segment, and not the first one"):format(i)
    end
    object.counts = path:find("%*$") and "names" or path:find("/$") and "keys" or "key"
    object.parts = {}
    for part in path:gmatch("[^*]+") do object.parts[#object.parts + 1] = part end
  end
end

function M.collect(objects, name_groups)
  lookups_left, names_groups = MAX_LOOKUPS, name_groups
  for _, object in ipairs(objects) do
    groups_left, is_complete, totals = MAX_GROUPS, true, {}
    expand(object, 1, "", nil)
    report(object)
    metric.objects_complete:set(is_complete and 1 or 0, object.kind)
  end
end

return M
