test("names the author and the team, and leaves out the card", function(t)
  local p = t.plugin{ kv = { ["/teams/ann"] = "sales", ["/customers/1"] = '{"card":"4111","name":"old"}' } }
  t.allowed(p:write({ rpc = "delete_range", key = "/customers/1" }, { user = "ann" }))
  for _, name in ipairs{ "archive", "alerts" } do
    local change = json.decode(p:sink(name)[1]).data
    t.equal({ change.author.user, change.team, change.old }, { "ann", "sales", { name = "old" } })
  end
end)
