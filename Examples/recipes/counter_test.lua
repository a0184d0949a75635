test("adds whole numbers", function(t)
  local p = t.plugin{}
  t.equal(p:call("add", { name = "visits" }).result, 1)
  t.equal(p:call("add", { name = "visits", by = 5 }).result, 6)
  t.denied(p:call("add", { name = "visits", by = 0.5 }), nil, "by must be an integer")
end)
