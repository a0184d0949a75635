-- No unbounded reads
--
-- Clients must read large ranges page by page, with a limit. A read that only counts keys is always allowed, and so is a
-- read of a range with few keys. This is a hook, because rules see no reads.
--
-- Use: moonctl plugin apply page-reads.lua
-- Limits: MOST must be below 100,000, where kv.count stops.

declare { match = { rpcs = { "range", "txn" } } }

local MOST = 500

return { admit_validate = function(req)
  for _, op in req:ops() do
    if op.kind == "range" and op.range_end and not op.count_only and (op.limit <= 0 or op.limit > MOST)
        and kv.count{ key = op.key, range_end = op.range_end, limit = MOST + 1 } > MOST then
      return false, ("more than %d keys: set a limit and read page by page"):format(MOST)
    end
  end
end }
