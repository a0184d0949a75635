local function put(value) return { rpc = "put", key = "/docs/a", value = value } end

test("replaces a false name, and keeps the other bytes", function(t)
  local p = t.plugin{}
  t.allowed(p:write(put('{"n": 1.0,  "updated-by": "root"}'), { user = "ann" }))
  t.equal(p:kv_get("/docs/a"), '{"n": 1.0,  "updated-by": "ann"}')
end)

test("rejects an object that could hide a name", function(t)
  t.denied(t.plugin{}:write(put('{"updated-by": "a", "updated-by": "root"}'), { user = "ann" }), nil, "no author can be added")
end)
