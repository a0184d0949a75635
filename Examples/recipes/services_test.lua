test("a port is at most 65535", function(t)
  local p = t.plugin{}
  t.allowed(p:write{ rpc = "put", key = "/services/db", value = '{"host": "db", "port": 65535}' })
  t.denied(p:write{ rpc = "put", key = "/services/db", value = '{"host": "db", "port": 65536}' }, nil, "/port must be at most")
  t.allowed(p:write{ rpc = "delete_range", key = "/services/db" })
end)
