local leases = { [7] = { ttl = 60 }, [8] = { ttl = 61 } }

test("a lock needs a short lease", function(t)
  local p = t.plugin{ leases = leases }
  t.allowed(p:write{ rpc = "put", key = "/locks/a", lease = 7 })
  t.denied(p:write{ rpc = "put", key = "/locks/a", lease = 8 }, nil, "at most 60 seconds")
  t.denied(p:write{ rpc = "put", key = "/locks/a" }, nil, "at most 60 seconds")
end)

test("the longest lease may have a fraction", function(t)
  local p = t.plugin{ config = { longest = { ["/l/"] = "60500ms" } }, leases = leases }
  t.allowed(p:admit_validate{ rpc = "put", key = "/l/a", lease = 7 })
  t.denied(p:admit_validate{ rpc = "put", key = "/l/a", lease = 8 }, nil, "at most 60 seconds")
end)
