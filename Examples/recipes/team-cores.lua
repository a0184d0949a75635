-- A total for each team
--
-- Each worker stores its number of cores in /workers/TEAM/NAME, with a lease. This plugin keeps the sum for each team in
-- /cores/TEAM, and updates it in the revision in which a worker appears, changes or expires. The bundled plugin index keeps
-- such sums without Lua, for teams of any size, so start from this file only if you need a formula of your own.
-- It is a hook, because that writes each total once, however many workers a request deletes.
--
-- Use: moonctl plugin apply team-cores.lua
-- Limits: the job recounts a whole team in one step, which works for up to a few thousand workers in a team.

declare {
  derived = { { prefix = "/cores/", sources = { "/workers/" }, job = "recount" } },
  jobs = { recount = { help = "Rebuilds /cores/." } },
}

local function cores(pair) return pair and math.tointeger(tonumber(pair.value) or 0) or 0 end
local function keep(total, sum) if sum == 0 then kv.delete(total) else kv.put(total, sum) end end

local function follow(req)
  local changes = {}
  local function add(key, change)
    local team = key:match("^/workers/([^/]+)/")
    if team then changes["/cores/" .. team] = (changes["/cores/" .. team] or 0) + change end
  end
  for _, op in req:ops() do
    for worker in op:deleted("/workers/") do add(worker.key, -cores(worker)) end
    if op.kind == "put" and op:within("/workers/") and not op.ignore_value and op:will_run() then
      add(op.key, cores(op) - cores(op:previous()))
    end
  end
  for total, change in pairs(changes) do keep(total, cores(kv.get(total)) + change) end
end

-- Goes through the totals, to remove those without workers, and then through the teams.
local function recount(run)
  local from, sum = run.cursor or "/cores/", 0
  local first = kv.range{ key = from, range_end = from:match("^/%a+") .. "0", limit = 1, tracked = false }[1]
  if not first then return from < "/workers/" and "/workers/" or nil end
  local team = first.key:match("^/cores/([^/]+)$") or first.key:match("^/workers/([^/]+)/")
  if not team then return first.key .. "\0" end
  for worker in kv.pairs{ prefix = "/workers/" .. team .. "/" } do sum = sum + cores(worker) end
  keep("/cores/" .. team, sum)
  return from < "/workers/" and first.key .. "\0" or "/workers/" .. team .. "0"
end

return { admit_mutate = follow, jobs = { recount = recount } }
