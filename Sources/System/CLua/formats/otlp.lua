-- OpenTelemetry's logs over HTTP in JSON, /v1/logs. The options are attributes of the resource.
local formats = require("moonraft.formats")

local function log_record(record)
  return '{"timeUnixNano":"' .. record.microseconds .. '000","severityNumber":9,"body":{"stringValue":' .. json.encode(record.json)
    .. '},"attributes":[{"key":"log.record.uid","value":{"stringValue":"' .. record.id .. '"}}]}'
end

local function judge(response, records)
  -- The Collector's status for a permanent error of its pipeline. OTLP permits no retry after 401, 403 or 404 either, but those
  -- are not the fault of a record.
  if response.status == 500 then return "rejected" end
  local partial = formats.object(response).partialSuccess
  local missing = response.status < 300 and type(partial) == "table" and tonumber(partial.rejectedLogRecords or 0) or 0
  -- A partial success must not be sent again, and does not say which records are missing.
  if missing > 0 then return missing < #records and "abandoned" or "rejected" end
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
