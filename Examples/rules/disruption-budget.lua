-- Each pool has at most two keys below /drain/POOL/. A delete or an expiry frees the place.
rule.validate("/drain/", function(change)
  if change.old then return end
  local pool = change.key:match("^/drain/[^/]+/")
  if not pool then return false, "the key must be /drain/POOL/MACHINE" end
  if kv.count{ prefix = pool } > 2 then return false, "at most two keys below " .. pool end
end)
