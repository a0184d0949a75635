test("a large delete needs the key", function(t)
  local p, everything = t.plugin{}, { rpc = "delete_range", key = "/a/", range_end = "/a0" }
  for i = 1, 21 do p:kv_put("/a/" .. i, "") end
  t.denied(p:write(everything), "failed_precondition", "more than 20 keys")
  p:kv_put("/allow-bulk-delete", "")
  t.allowed(p:write(everything))
end)
