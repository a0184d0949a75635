test("an approval is for one put of one value", function(t)
  local p = t.plugin{ kv = { ["/approvals/releases/web"] = "v2" } }
  t.denied(p:write{ rpc = "put", key = "/releases/web", value = "v3" }, nil, "no approval")
  t.allowed(p:write{ rpc = "put", key = "/releases/web", value = "v2" })
  t.denied(p:write{ rpc = "put", key = "/releases/web", value = "v2" }, nil, "no approval")
end)
