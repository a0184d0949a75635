-- Loki's /loki/api/v1/push. The options are labels.
local formats = require("moonraft.formats")

local function entry(record)
  return '["' .. record.microseconds .. '000",' .. json.encode(formats.document(record, "timestamp")) .. "]"
end

-- Loki discards the records of a blocked tenant, with a status that looks like a success.
local function judge(response)
  if response.status == 260 then return "retry", "ingestion is blocked: " .. response.body end
end

return function(options)
  -- Loki rejects what is far behind the newest entry of its stream, so the backlog of each member needs its own.
  local labels = json.encode(formats.merge({ service_name = "moonraft", plugin = plugin.id, member = plugin.member }, options))
  local function encode(records)
    return '{"streams":[{"stream":' .. labels .. ',"values":[' .. formats.join(records, ",", entry) .. "]}]}"
  end
  return { encode = encode, judge = judge }
end
