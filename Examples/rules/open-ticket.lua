-- A change below /prod/ needs the value "open" in /tickets/USER.
rule.validate("/prod/", function(change)
  local ticket = change.author.user and kv.get("/tickets/" .. change.author.user)
  if not ticket or ticket.value ~= "open" then return false, "you need an open ticket" end
  if change.new and change.new.lease ~= 0 then return false, "no leases, because an expiry has no ticket" end
end)
