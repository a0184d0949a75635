-- Splunk's HTTP Event Collector, /services/collector/event. The options are `index`, `host`, `source` and `sourcetype`.
local formats = require("moonraft.formats")

-- After an error it is not certain which events were indexed, so the status decides for all of them.
local function judge(response)
  if response.status < 300 and formats.object(response).code ~= 0 then
    return "retry", "not a response of the collector: " .. response.body
  end
end

return function(options)
  local known = { index = true, host = true, source = true, sourcetype = true }
  for name in pairs(options or {}) do
    if not known[name] then error("the format splunk has no option " .. name, 0) end
  end
  local start = json.encode(formats.merge({ source = "moonraft/" .. plugin.id, sourcetype = "_json" }, options)):sub(1, -2)
  local function event(record)
    local seconds = string.format("%.6f", record.microseconds / 1e6)
    return start .. ',"time":' .. seconds .. ',"fields":{"record_id":"' .. record.id .. '"},"event":' .. record.json .. "}"
  end
  return { encode = function(records) return formats.join(records, "\n", event) end, judge = judge }
end
