test("every document is checked", function(t)
  local p, good = t.plugin{}, "image: registry.example.com/web:1.2.3\nreplicas: 3\n"
  t.allowed(p:write{ rpc = "put", key = "/deployments/web", value = good })
  t.denied(p:write{ rpc = "put", key = "/deployments/web", value = good .. "---\nimage: web:latest" }, nil, "document 2: image")
end)
