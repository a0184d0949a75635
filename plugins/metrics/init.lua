-- Counts what completed requests did below each declared prefix. Only declared prefixes become labels of these counts, so
-- their number of series does not depend on what clients write.
local objects = require("metrics.objects")

local OTHER = "other"
local MOST_KEYS = 100000 -- how far kv.count walks; more keys than that are reported as this many
local COLLECT_SECONDS = 0.005

local operations = metric.prefix_operations_total
local written_bytes = metric.prefix_written_bytes_total
local duration = metric.prefix_request_duration_seconds

local prefixes
local count_keys
local declared_objects, name_groups
local next_prefix = 1
local counted = {} -- the last statistics of each prefix

-- The node counts the records itself, as `init` declares, so no Lua runs for a request.
local M = { audit = hook.records }

function M.init(conf)
  prefixes, count_keys = conf.prefixes, conf.count_keys
  declared_objects, name_groups = conf.objects, conf.name_groups
  local mistake = objects.prepare(declared_objects)
  if mistake then return false, mistake end
  local known = {}
  for i, prefix in ipairs(prefixes) do
    hook.check_prefix(("prefixes[%d]"):format(i), prefix)
    if prefix == OTHER then return false, "the prefix \"other\" is the label of everything else" end
    if known[prefix] then return false, ("the prefix %q is given twice"):format(prefix) end
    known[prefix] = true
    for _, operation in ipairs{ "put", "range", "delete_range" } do
      operations:inc(0, prefix, operation, "ok") -- so a rate starts at zero
    end
    written_bytes:inc(0, prefix)
  end
  operations:from_records{ value = "operations", labels = { "prefix", "kind", "result" }, prefixes = prefixes }
  written_bytes:from_records{ value = "written_bytes", labels = { "prefix" }, prefixes = prefixes }
  -- The client decides how long a watch lasts.
  duration:from_records{ value = "seconds", labels = { "prefix", "rpc" }, prefixes = prefixes, except = { "watch" } }
  return true
end

-- Uses the core's own count if there is one. Otherwise it counts the keys, up to a limit that keeps it fast.
local function count(prefix) return kv.stats(prefix) or { keys = kv.count{ prefix = prefix, limit = MOST_KEYS } } end

-- One scrape counts as many prefixes as fit into its time; the next continues where it stopped. Each sets all series,
-- because those that it leaves out are removed.
function M.metrics_collect()
  objects.collect(declared_objects, name_groups)
  if not count_keys then return end
  local start = time.monotonic()
  for _ = 1, #prefixes do
    counted[next_prefix] = count(prefixes[next_prefix])
    next_prefix = next_prefix % #prefixes + 1
    if time.monotonic() - start > COLLECT_SECONDS then break end
  end
  for i, stats in ipairs(counted) do
    metric.prefix_keys:set(stats.keys, prefixes[i])
    if stats.bytes then metric.prefix_stored_bytes:set(stats.bytes, prefixes[i]) end
  end
end

return M
