-- OpenTelemetry's logs over HTTP in JSON, /v1/logs. The options are attributes of the resource.
local formats = require("moonraft.formats")

local function log_record(record)
  return '{"timeUnixNano":"' .. record.microseconds .. '000","severityNumber":9,"body":{"stringValue":' .. json.encode(record.json)
    .. '},"attributes":[{"key":"log.record.uid","value":{"stringValue":"' .. record.id .. '"}}]}'
end

-- A partial success does not say which records are missing. Rejecting all of them lets the member find out.
local function judge(response)
  local partial = formats.object(response).partialSuccess
  if response.status < 300 and type(partial) == "table" and tonumber(partial.rejectedLogRecords or 0) ~= 0 then
    return "rejected", partial.errorMessage
  end
end

return function(options)
  local attributes = {}
  for key, value in pairs(formats.merge({ ["service.name"] = "moonraft", ["service.instance.id"] = plugin.member }, options)) do
    attributes[#attributes + 1] = json.encode{ key = key, value = { stringValue = value } }
  end
  table.sort(attributes)
  local start = '{"resourceLogs":[{"resource":{"attributes":[' .. table.concat(attributes, ",")
    .. ']},"scopeLogs":[{"scope":' .. json.encode{ name = plugin.id } .. ',"logRecords":['
  return { encode = function(records) return start .. formats.join(records, ",", log_record) .. "]}]}]}" end, judge = judge }
end
