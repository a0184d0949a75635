-- Fluentd's in_http. The path of the URL is the tag. Fluentd wants a number in `time` and removes that field, so the
-- record is one level down.
local formats = require("moonraft.formats")

-- A full buffer has the same status as a record that will never fit into it.
local function judge(response)
  if response.status == 500 and response.body:find("larger than buffer chunk limit", 1, true) then return "rejected" end
end

return function(options)
  local text = formats.options("fluentd", options)
  local function entry(record)
    local seconds = string.format("%.6f", record.microseconds / 1e6)
    return '{"time":' .. seconds .. ',"record_id":"' .. record.id .. '","data":' .. text(record) .. "}"
  end
  return { encode = function(records) return "[" .. formats.join(records, ",", entry) .. "]" end, judge = judge }
end
