local put, delete = { rpc = "put", key = "/prod/a" }, { rpc = "delete_range", key = "/", range_end = "0" }

test("at night only deploy changes keys", function(t)
  local p = t.plugin{ now = time.parse("2027-07-01T20:00:00+02:00"), kv = { ["/prod/a"] = "" } }
  t.denied(p:write(put, { user = "ann" }), "failed_precondition", "no changes from 20 to 6")
  t.denied(p:write(delete, { user = "ann" }), "failed_precondition", "no changes from 20 to 6")
  t.allowed(p:write(put, { user = "deploy" }))
end)

test("by day everybody does, but nobody leaves a delete for the night", function(t)
  local p = t.plugin{ now = time.parse("2027-07-01T19:59:00+02:00"), leases = { [7] = { ttl = 3600 } } }
  t.allowed(p:write(put, { user = "ann" }))
  t.denied(p:write({ rpc = "put", key = "/prod/a", lease = 7 }, { user = "ann" }), nil, "no leases")
  t.allowed(p:write(delete, { user = "ann" }))
end)
