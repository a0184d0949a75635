test("an expired session is kept, a revoked one is not", function(t)
  local p = t.plugin{ leases = { [1] = { ttl = 10 }, [2] = { ttl = 10 } } }
  p:write{ rpc = "put", key = "/sessions/expired", value = "v", lease = 1 }
  p:write{ rpc = "put", key = "/sessions/revoked", value = "v", lease = 2 }
  t.allowed(p:write{ rpc = "lease_revoke", lease = 2 })
  p:advance(11)
  t.equal({ p:kv_get("/bin/sessions/expired"), p:kv_get("/bin/sessions/revoked") }, { "v" })
end)
