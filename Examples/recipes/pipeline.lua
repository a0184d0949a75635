-- A pipeline for changes
--
-- Sends each change below /customers/ to an archive, with its author and the author's team, and without the field `card`.
-- Deletes also go to a second receiver. Both get every change at least once, and drop duplicates by the event's id.
--
-- Use: set the two addresses, then moonctl plugin apply pipeline.lua

declare { capabilities = { "network" } }
local archive, alerts

local function redacted(side)
  local value = side and side.value and json.decode(side.value)
  if type(value) == "table" then value.card = nil return value end
end

rule.observe("/customers/", function(change)
  local team = kv.get("/teams/" .. (change.author.user or ""))
  local line = json.encode{ key = change.key, author = change.author, team = team and team.value,
    old = redacted(change.old), new = redacted(change.new) }
  return archive:write(line, { id = change.id }) and (change.new ~= nil or alerts:write(line, { id = change.id })) or false
end)

return { init = function()
  archive = sink.open{ name = "archive", url = "http://127.0.0.1:8081/changes" }
  alerts = sink.open{ name = "alerts", url = "http://127.0.0.1:8082/deletes" }
end }
