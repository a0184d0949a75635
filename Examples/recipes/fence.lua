-- Only the lock holder writes
--
-- A lock alone does not protect data. Its holder may be paused, lose the lock, and then continue to write. With this
-- plugin, a client must show that it holds the lock /locks/ledger when its write below /ledger/ is applied. Either it puts
-- with the lease of its lock, or it writes in a transaction that compares the create revision of its key in the lock.
-- This is a hook, because it looks at compares and changes leases.
--
-- Use: moonctl plugin apply fence.lua
-- Limits: every put below /ledger/ loses its lease, so that the key remains when the lock is released. The plugin stops
-- clients that are late, not those that lie: whoever can read the lock can name its holder's key.

declare { match = { prefixes = { "/ledger/" } } }

local GUARDED, LOCK = "/ledger/", "/locks/ledger/"

-- The key in the lock on which the transaction makes this operation depend.
local function compared_key(req, op)
  if not op.path:find("^success%.") then return nil end
  for _, other in req:ops() do
    if other.kind == "compare" and other.path:find("^compare%.%d+$") and not other.range_end and other:within(LOCK)
        and other.target == "create" and other.result == "=" and other.number > 0 then
      return other.key
    end
  end
end

return { admit_mutate = function(req)
  for _, op in req:ops() do
    if op.write and op:touches(GUARDED) then
      local has_lease = op.kind == "put" and op.lease ~= 0
      local own = compared_key(req, op) or has_lease and ("%s%x"):format(LOCK, op.lease)
      if not own then
        return false, ("writes below %s need the lease of a lock below %s"):format(GUARDED, LOCK), "failed_precondition"
      end
      -- Clients that wait for the lock have a key in it too.
      op:require{ prefix = LOCK, oldest = own, text = "you do not hold the lock" }
      if has_lease then op:set_lease(0) end
    end
  end
end }
