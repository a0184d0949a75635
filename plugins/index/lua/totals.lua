-- The kinds "count" and "sum". A total of 0 has no key.
--
-- During a rebuild, the totals cover only the keys before the job's position, and the hook leaves the others to the job. So
-- each key counts once, however many steps a group needs.
local fields, steps = require("index.fields"), require("index.steps")
local M = {}

-- No group has this name, because "%" is escaped.
local function position_key(conf) return conf.prefix .. "%position" end

-- Adds a pair to the differences by group, `factor` times. Returns a reason if its value is malformed.
local function count(conf, differences, pair, factor)
  local group, group_problem = fields.group(conf, pair)
  if not group or group_problem then return group_problem end
  local amount, problem = fields.amount(conf, pair)
  differences[group] = (differences[group] or 0) + factor * amount
  return problem
end

local function write(conf, differences)
  for group, difference in pairs(differences) do
    if difference ~= 0 then
      local key = conf.prefix .. group
      local old = kv.get(key)
      local total = (old and math.tointeger(tonumber(old.value) or 0) or 0) + difference
      if total == 0 then kv.delete(key) else kv.put(key, total) end
    end
  end
end

-- Returns a function that takes each change of a request, one for a delete of the whole source, and one that writes.
function M.follow(conf)
  local differences, position = {}, kv.get(position_key(conf))

  local function change(before, after)
    local factor = position and (before or after).key >= position.value and 0 or 1
    if before then count(conf, differences, before, -factor) end
    return after and count(conf, differences, after, factor)
  end

  local function clear()
    kv.delete{ prefix = conf.prefix }
    if position then kv.put(position.key, position.value) end
    differences = {}
  end

  return change, clear, function() write(conf, differences) end
end

-- Removes the old totals, and then counts. A small source needs one step, so its readers never see a partial total.
function M.build(conf, cursor)
  if not steps.within(cursor, conf.source) then
    cursor = steps.next(conf.prefix, cursor, true, function(total) kv.delete(total.key) end)
    if cursor then
      kv.put(position_key(conf), conf.source)
      return cursor
    end
  end
  local differences = {}
  cursor = steps.next(conf.source, cursor, true, function(pair)
    local problem = count(conf, differences, pair, 1)
    if problem then job.report(pair.key, problem) end
  end)
  write(conf, differences)
  if cursor then kv.put(position_key(conf), cursor) else kv.delete(position_key(conf)) end
  return cursor
end

return M
