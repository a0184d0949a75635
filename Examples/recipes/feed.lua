-- Change feed with reasons
--
-- Writes every change below /shop/ to a file, as a line of JSON with the reason. In a watch, a deletion by a client and an
-- expiry look the same; here you can tell them apart. This is a hook, because a rule learns of no gaps in the history.
--
-- Use: moonctl plugin apply feed.lua
-- Limits: every member writes the whole feed to its own file, and may repeat lines after a failure. Drop those by `id`.

declare { capabilities = { "file.append" }, match = { prefixes = { "/shop/" } } }

local M, out = {}, nil

function M.init() out = sink.open{ path = "feed/shop.jsonl", max_bytes = 16 << 20, max_files = 100, sync = "batch" } end

function M.on_event(batch)
  for _, event in ipairs(batch) do
    local line
    if event.type == "put" or event.type == "delete" then
      line = {
        id = event.id, type = event.type, reason = event.reason, key = base64.encode(event.key),
        value = event.value and base64.encode(event.value), lease = event.lease and ("%016x"):format(event.lease),
        time = time.rfc3339(event.time),
      }
    elseif event.type == "gap" then
      line = { id = event.id, type = "gap", from = event.fields.from, to = event.fields.to, reason = event.fields.reason }
    end
    if line then
      local ok, problem = out:write(json.encode(line))
      if not ok then return false, problem end
    end
  end
end

return M
