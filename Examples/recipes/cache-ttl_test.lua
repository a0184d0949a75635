test("a key without a lease lives for ten minutes", function(t)
  local p = t.plugin{}
  t.allowed(p:write{ rpc = "put", key = "/cache/a", value = "v" })
  p:advance(599)
  t.equal(p:kv_get("/cache/a"), "v")
  p:advance(10)
  t.equal(p:kv_get("/cache/a"), nil)
end)
