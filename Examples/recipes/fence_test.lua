test("only the first in the queue writes, and its lease is detached", function(t)
  local p = t.plugin{ leases = { [10] = { ttl = 60 }, [11] = { ttl = 60 } } }
  p:write{ rpc = "put", key = "/locks/ledger/a", lease = 10 }
  p:write{ rpc = "put", key = "/locks/ledger/b", lease = 11 }
  t.denied(p:write{ rpc = "put", key = "/ledger/x", value = "none" }, nil, "need the lease of a lock")
  t.denied(p:write{ rpc = "put", key = "/ledger/x", value = "second", lease = 11 }, nil, "you do not hold the lock")
  t.allowed(p:write{ rpc = "put", key = "/ledger/x", value = "first", lease = 10 })
  p:advance(61)
  t.equal(p:kv_get("/ledger/x"), "first")
end)
