local function login(name, email, lease)
  return { rpc = "put", key = "/logins/" .. name, value = json.encode{ email = email }, lease = lease }
end

test("an address is taken until its login ends", function(t)
  local p = t.plugin{ leases = { [7] = { ttl = 10 } } }
  t.allowed(p:write(login("ann", "a@example.com", 7)))
  t.denied(p:write(login("bob", "A@example.com")), "failed_precondition", "in use")
  p:advance(11)
  t.equal(p:kv_get("/emails/a@example.com"), nil)
  t.allowed(p:write(login("bob", "A@example.com")))
end)

test("the job reports stored duplicates", function(t)
  local p = t.plugin{ kv = { ["/logins/ann"] = '{"email": "a"}', ["/logins/bob"] = '{"email": "a"}' } }
  t.equal(p:job("build").findings, { { key = "/logins/bob", text = "this email is in use" } })
end)
