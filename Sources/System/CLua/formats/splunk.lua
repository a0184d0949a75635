-- Splunk's HTTP Event Collector, /services/collector/event. The options are `record`, `index`, `host`, `source` and `sourcetype`.
local formats = require("moonraft.formats")

-- Splunk's codes. 24 and 25 only warn of a queue that is nearly full.
local SUCCESS = { [0] = true, [24] = true, [25] = true }
local BAD_EVENT = { [6] = true, [12] = true, [13] = true, [15] = true }
local BAD_TOKEN = { [10] = true, [11] = true, [14] = true, [16] = true, [21] = true, [22] = true }
local BUSY = 9

local function judge(response, records)
  local reply = formats.object(response)
  if response.status < 300 then
    if SUCCESS[reply.code] then return nil end
    return "retry", "not a response of the collector: " .. response.body
  end
  if BAD_TOKEN[reply.code] then return "retry" end
  -- Splunk has indexed the events before the one at which it stops. It counts a bad one from 0, but with other codes perhaps from 1.
  local stop = math.tointeger(reply["invalid-event-number"]) or 0
  local indexed = BAD_EVENT[reply.code] and stop or reply.code == BUSY and stop - 1 or 0
  if indexed <= 0 or indexed >= #records then return nil end
  local verdicts = {}
  for i = 1, #records do verdicts[i] = i <= indexed and "accepted" or "retry" end
  if BAD_EVENT[reply.code] then verdicts[indexed + 1] = "rejected" end
  return verdicts
end

return function(options)
  local text, fields = formats.options("splunk", options, { index = true, host = true, source = true, sourcetype = true })
  local start = json.encode(formats.merge({ source = "moonraft/" .. plugin.id, sourcetype = "_json" }, fields)):sub(1, -2)
  local function event(record)
    local seconds = string.format("%.6f", record.microseconds / 1e6)
    return start .. ',"time":' .. seconds .. ',"fields":{"record_id":"' .. record.id .. '"},"event":' .. text(record) .. "}"
  end
  return { encode = function(records) return formats.join(records, "\n", event) end, judge = judge }
end
