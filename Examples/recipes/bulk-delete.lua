-- No accidental mass delete
--
-- A request deletes more than 20 keys only while the key /allow-bulk-delete exists. This is a hook, because the limit is
-- on the whole request.
--
-- Use: moonctl plugin apply bulk-delete.lua, together with guard-rails.toml, whose limits still apply.
-- Limits: it does not check puts. Without guard-rails.toml, a client can attach any number of keys to a short lease, and
-- wait for it to expire. Whoever may write /allow-bulk-delete can lift the limit.

return { admit_validate = function(req)
  for _, op in req:ops() do
    if op.kind == "delete_range" then -- Also in a transaction, and for the keys of a revoked lease.
      req:require{ any = { { max_deleted = 20 }, { key = "/allow-bulk-delete", exists = true } },
        text = "more than 20 keys: put /allow-bulk-delete first" }
      return
    end
  end
end }
