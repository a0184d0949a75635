local PUT = { rpc = "put", key = "/a", value = "x" }
local alice, bob = { user = "alice" }, { user = "bob" }

test("each user has a number of writes in a second", function(t)
  local p = t.plugin{ config = { writes_per_second = 2 } }
  t.allowed(p:admit_validate(PUT, alice))
  t.allowed(p:admit_validate(PUT, alice))
  t.denied(p:admit_validate(PUT, alice), "resource_exhausted", "more than 2 writes in a second")
  t.allowed(p:admit_validate(PUT, bob))
  t.allowed(p:admit_validate(PUT), "nobody in particular")
  p:advance(1)
  t.allowed(p:admit_validate(PUT, alice))
end)

test("one member allows the whole limit while the others are idle", function(t)
  local p = t.plugin{ config = { writes_per_second = 4, members = 3 } }
  for _ = 1, 4 do t.allowed(p:admit_validate(PUT, alice)) end
  t.denied(p:admit_validate(PUT, alice), "resource_exhausted", "more than 4 writes")
end)

test("a transaction that only reads is no write", function(t)
  local p = t.plugin{ config = { writes_per_second = 1 } }
  local read = { rpc = "txn", ops = { { kind = "range", path = "success.0", key = "/a" } } }
  for _ = 1, 3 do t.allowed(p:admit_validate(read, alice)) end
end)
