test("an order satisfies the schema of its own transaction", function(t)
  local p = t.plugin{ kv = { ["/schemas/orders"] = '{"maximum": 9}' } }
  t.allowed(p:write{ rpc = "put", key = "/orders/a", value = "5" })
  t.denied(p:write{ rpc = "txn", ops = {
    { kind = "put", path = "success.0", key = "/orders/a", value = "5" },
    { kind = "put", path = "success.1", key = "/schemas/orders", value = '{"maximum": 4}' },
  } }, nil, "at most 4")
end)

test("an invalid schema is rejected", function(t)
  t.denied(t.plugin{}:write{ rpc = "put", key = "/schemas/orders", value = '{"required": "id"}' }, nil, "must be array")
end)
