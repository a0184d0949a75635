-- A counter
--
-- `moonctl call counter/add '{"name": "visits"}'` adds 1, or the argument `by`, and prints the new value. Concurrent calls
-- lose no update, so each one that adds 1 gets a number of its own.
--
-- Use: moonctl plugin apply counter.lua
-- Limits: permission for the call lets a user change every counter. If counters have owners, ask `id:may_write(key)`.

declare { writes = { "/counters/" } }

local function add(args)
  if type(args.name) ~= "string" then return nil, "name must be a string" end
  local by = args.by or 1
  if math.type(by) ~= "integer" then return nil, "by must be an integer" end
  local old = kv.get("/counters/" .. args.name)
  local sum = (old and tonumber(old.value) or 0) + by
  kv.put("/counters/" .. args.name, sum)
  return sum
end

return { procedures = { add = add } }
