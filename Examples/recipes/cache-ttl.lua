-- A default lifetime
--
-- A key below /cache/ expires ten minutes after its last put, unless its client gives it a lease. This is a hook, because a
-- rule cannot change a lease.
--
-- Use: moonctl plugin apply cache-ttl.lua
-- Limits: a client that writes a key back with the lease id that it has read does not restart the ten minutes. Nor does a
-- put with `ignore_lease`.

declare { match = { prefixes = { "/cache/" } }, priority = 1500 } -- after other plugins, so that their writes expire too

return { admit_mutate = function(req)
  for _, op in req:ops() do
    if op.kind == "put" and op:within("/cache/") then op:set_ttl(600) end
  end
end }
