test("a large range needs a limit", function(t)
  local p = t.plugin{}
  for i = 1, 500 do p:kv_put("/a/" .. i, "") end
  t.allowed(p:admit_validate{ rpc = "range", key = "/a/", range_end = "/a0" })
  p:kv_put("/a/more", "")
  t.denied(p:admit_validate{ rpc = "range", key = "/a/", range_end = "/a0" }, nil, "read page by page")
  t.allowed(p:admit_validate{ rpc = "range", key = "/a/", range_end = "/a0", limit = 500 })
end)
