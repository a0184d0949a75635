test("changes both balances or neither", function(t)
  local p = t.plugin{ kv = { ["/accounts/ann"] = "10", ["/accounts/bob"] = "0", ["/accounts/full"] = tostring(math.maxinteger) } }
  t.equal(p:call("transfer", { from = "ann", to = "bob", amount = 4 }).result, { balance = 6 })
  t.denied(p:call("transfer", { from = "ann", to = "bob", amount = 7 }), nil, "not enough money")
  t.denied(p:call("transfer", { from = "ann", to = "full", amount = 1 }), nil, "overflow")
  t.equal({ p:kv_get("/accounts/ann"), p:kv_get("/accounts/bob") }, { "6", "4" })
end)
