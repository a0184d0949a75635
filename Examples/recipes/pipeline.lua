-- A pipeline for changes
--
-- Sends each change below /customers/ to an archive, with its author and the author's team, and without any field `card`.
-- Deletes also go to a second receiver. Both get every change at least once, and drop duplicates by the event's id.
--
-- Use: set the two addresses, then moonctl plugin apply pipeline.lua
-- Limits: a value that is no JSON object or array is left out. If a receiver is away for so long that its outbox fills and
-- the history is compacted, it misses changes, and `moonctl plugin errors` names them.

declare { capabilities = { "network" } }
local archive, alerts

local function text(bytes) return bytes and (utf8.len(bytes) and bytes or { base64 = base64.encode(bytes) }) end

local function redacted(value)
  if type(value) ~= "table" then return nil end
  value.card = nil
  for _, item in pairs(value) do redacted(item) end
  return value
end

-- An error would hold up all later changes, so a value that cannot be encoded, such as [1e999], is left out.
local function side(part)
  local found = part and { value = redacted(part.json), compacted = part.compacted }
  return found and (pcall(json.encode, { found }) and found or {})
end

rule.observe("/customers/", function(change)
  local team = kv.get("/teams/" .. (change.author.user or ""))
  local line = json.encode{ key = text(change.key), revision = change.revision, author = change.author,
    team = text(team and team.value), old = side(change.old), new = side(change.new) }
  return archive:write(line, { id = change.id }) and (change.new ~= nil or alerts:write(line, { id = change.id })) or false
end)

return { init = function()
  archive = sink.open{ name = "archive", url = "http://127.0.0.1:8081/changes" }
  alerts = sink.open{ name = "alerts", url = "http://127.0.0.1:8082/deletes" }
end }
