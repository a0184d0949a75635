test("names the author and the team, and leaves out the card", function(t)
  local p = t.plugin{ kv = { ["/teams/ann"] = "sales", ["/customers/1"] = '{"card":"4111","name":"old"}' } }
  t.allowed(p:write({ rpc = "delete_range", key = "/customers/1" }, { user = "ann" }))
  for _, name in ipairs{ "archive", "alerts" } do
    local change = json.decode(p:sink(name)[1]).data
    t.equal({ change.author.user, change.team, change.old }, { "ann", "sales", { value = { name = "old" } } })
  end
end)

test("no key or value stops it, and a nested card is left out", function(t)
  local p = t.plugin{ kv = { ["/teams/ann"] = "\xff" } }
  local deep = ("["):rep(998) .. ("]"):rep(998)
  for _, value in ipairs{ '[{"pay":{"card":"4111"}}]', "\xff", "", '"4111"', "[1e999]", '["\\ud800"]', deep, "[" .. deep .. "]" } do
    t.allowed(p:write({ rpc = "put", key = "/customers/\xff", value = value }, { user = "ann" }))
  end
  local lines = p:sink("archive")
  t.equal({ #lines, table.concat(lines):find("4111") == nil }, { 8, true })
  t.equal(json.decode(lines[1]).data.key, { base64 = base64.encode("/customers/\xff") })
end)
