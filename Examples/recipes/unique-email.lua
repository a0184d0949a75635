-- A unique field
--
-- No two values below /logins/ have the same `email`, and /emails/ADDRESS names the owner of each address. The bundled
-- plugin index does that without Lua, so start from this file only if you need a comparison of your own.
-- It is a hook, because that is faster than a rule when a request deletes many logins.
--
-- Use: moonctl plugin apply unique-email.lua
-- Limits: if your data already contains duplicates, `moonctl plugin run unique-email/build` lists them. Change or delete
-- them, and run the job again. The plugin remembers only one owner of each address: when that owner is deleted, the
-- address counts as free even though a duplicate still uses it.

declare {
  derived = { { prefix = "/emails/", sources = { "/logins/" }, job = "build" } },
  jobs = { build = { help = "Rebuilds /emails/, and lists duplicates." } },
}

local function entry(pair)
  local found = pair and json.find(pair.value, "email") -- unlike json.decode, it reads every stored JSON value
  local email = found and found[#found]
  return email and email.type == "string" and "/emails/" .. email.text:lower()
end

local function release(login)
  local held = entry(login) and kv.get(entry(login))
  if held and held.value == login.key then kv.delete(held.key) end
end

local function claim(login)
  local held = entry(login) and kv.get(entry(login))
  if entry(login) and not held then kv.put(entry(login), login.key) end
  return not held or held.value == login.key
end

local function follow(req)
  local puts = {}
  for _, op in req:ops() do
    for login in op:deleted("/logins/") do
      release(login)
      puts[login.key] = nil
    end
    if op.kind == "put" and op:within("/logins/") and not op.ignore_value and op:will_run() then
      if not json.decode(op.value) then return false, "a login is JSON" end
      if entry(op:previous()) ~= entry(op) then release(op:previous()) end
      puts[op.key] = op
    end
  end
  for _, op in pairs(puts) do -- after all releases, so a transaction can swap two addresses
    if kv.state("/emails/") ~= "ready" then return false, "the index is not ready", "failed_precondition" end
    if not claim(op) then return false, "this email is in use", "failed_precondition" end
  end
end

local function build(run)
  if not run.cursor then
    kv.delete{ prefix = "/emails/" }
    return "/logins/"
  end
  local page, more = kv.range{ key = run.cursor, range_end = "/logins0" }
  for _, login in ipairs(page) do
    if not claim(login) then job.report(login.key, "this email is in use") end
  end
  if more then return page[#page].key .. "\0" end
end

return { admit_mutate = follow, jobs = { build = build } }
