local M = { procedures = {} }

-- The text resembles one of etcd's errors, which a client would retry.
function M.admit_validate(req)
  for _, op in req:ops() do
    if op.value == "bad" then return false, "no leader: this value is bad" end
  end
end

function M.procedures.add(args)
  if not args.by then return nil, "by is missing" end
  local old = kv.get("counter")
  local sum = (old and tonumber(old.value) or 0) + args.by
  kv.put("counter", sum)
  return sum
end

return M
