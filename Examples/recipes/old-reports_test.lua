test("deletes only reports that are known to be old", function(t)
  local new = '{"created": "2027-01-15T00:00:00Z"}'
  local p = t.plugin{ now = time.parse("2027-02-01T00:00:00Z"),
    kv = { ["/reports/old"] = '{"created": "2027-01-01T00:00:00Z"}', ["/reports/new"] = new, ["/reports/text"] = "text" } }
  t.allowed(p:timer("clean"))
  t.equal({ p:kv_get("/reports/new"), p:kv_get("/reports/text"), p:kv_get("/reports/old") }, { new, "text" })
end)
