-- The kinds "index" and "unique". Both have an entry for every key, so stored duplicates do not make an index inexact.
local fields, steps = require("index.fields"), require("index.steps")
local M = {}
local UNTRACKED = { tracked = false }

local function entry_in(conf, group, pair) return group and conf.prefix .. group .. "/" .. pair.key:sub(#conf.source + 1) end

-- The key of the pair's entry or nil, a reason if the value is malformed, and a second entry if it repeats the field.
local function entry_of(conf, pair)
  if not pair then return nil end
  local group, problem, second = fields.group(conf, pair)
  return entry_in(conf, group, pair), problem, entry_in(conf, second, pair)
end

-- The first entry in the group of this one, and whether there are others. Long keys can fill a page with one entry.
local function first_holder(conf, entry, tracked)
  local group = entry:sub(1, (entry:find("/", #conf.prefix + 1, true)))
  local found, more = kv.range{ prefix = group, limit = 2, keys_only = true, tracked = tracked }
  return found[1] and found[1].key, more or #found > 1
end

local function in_use(conf) return ("this %s is in use"):format(conf.by or "name") end

-- Returns a function that takes each change of a request, one for a delete of the whole source, and one that decides.
function M.follow(conf)
  local claims = {}

  local function change(before, after)
    local old, _, second = entry_of(conf, before)
    local new, problem = entry_of(conf, after)
    if problem then return problem end
    if second and second == new then old, second = second, old end
    if second then kv.delete(second) end
    if old == new then return end
    if old then
      kv.delete(old)
      claims[old] = nil
    end
    if new then
      kv.put(new, after.key)
      claims[new] = true
    end
  end

  local function clear()
    kv.delete{ prefix = conf.prefix }
    claims = {}
  end

  -- After all changes, so a transaction can swap two values.
  local function finish()
    if conf.kind ~= "unique" or not next(claims) then return end
    if kv.state(conf.prefix) ~= "ready" then return false, "the index is not ready; try again", "failed_precondition" end
    for entry in pairs(claims) do
      local _, is_shared = first_holder(conf, entry, true)
      if is_shared then return false, in_use(conf), "failed_precondition" end
    end
  end

  return change, clear, finish
end

-- Whether the key that an entry names has that entry, and the size of the key's value.
local function is_right(conf, entry, options)
  local pair = steps.within(entry.value, conf.source) and kv.get(entry.value, options)
  local first, _, second = entry_of(conf, pair)
  return entry.key == first or entry.key == second, pair and #pair.value
end

local function remove_if_wrong(conf, entry)
  local right, bytes = is_right(conf, entry, UNTRACKED)
  local present = not right and kv.get(entry.key)
  if present and not is_right(conf, present) then kv.delete(entry.key) end
  return bytes, right
end

local function add_if_missing(conf, pair)
  local first, problem, second = entry_of(conf, pair)
  if problem then job.report(pair.key, problem) end
  local right = (not first or kv.get(first, UNTRACKED)) and (not second or kv.get(second, UNTRACKED))
  if not right then
    local present = kv.get(pair.key)
    if not present or present.value ~= pair.value then first, problem, second = entry_of(conf, present) end
    for _, entry in ipairs{ first, second } do
      if not kv.get(entry) then kv.put(entry, pair.key) end
    end
  end
  if conf.kind ~= "unique" then return 0, right end
  for _, entry in ipairs{ first, second } do
    local holder = first_holder(conf, entry, false)
    if holder and holder ~= entry then job.report(pair.key, in_use(conf)) end
  end
end

-- Removes wrong entries, and then adds missing ones. Right entries stay, so readers keep them during a rebuild.
--
-- The hook keeps a right entry right. So a step scans one revision without tracking it, and reads again only what it is going to
-- change. Clients that write the other keys cannot make it fail.
function M.build(conf, cursor)
  if not steps.within(cursor, conf.source) then
    return steps.next(conf.prefix, cursor, false, function(entry) return remove_if_wrong(conf, entry) end) or conf.source
  end
  return steps.next(conf.source, cursor, false, function(pair) return add_if_missing(conf, pair) end)
end

return M
