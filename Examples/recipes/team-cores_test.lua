test("the total follows puts, expiries and deletes", function(t)
  local p = t.plugin{ leases = { [7] = { ttl = 10 } } }
  p:write{ rpc = "put", key = "/workers/red/a", value = "4", lease = 7 }
  p:write{ rpc = "put", key = "/workers/red/b", value = "1" }
  p:write{ rpc = "put", key = "/workers/red/b", value = "2" }
  t.equal(p:kv_get("/cores/red"), "6")
  p:advance(11)
  t.equal(p:kv_get("/cores/red"), "2")
  t.allowed(p:write{ rpc = "delete_range", key = "/workers/", range_end = "/workers0" })
  t.equal(p:kv_get("/cores/red"), nil)
end)
