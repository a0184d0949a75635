-- What formats share. They join text, because decoding and encoding each record would take several times as long.
local M = {}

-- The results of `encode` for all records, with the separator between them.
function M.join(records, separator, encode)
  local parts = {}
  for i = 1, #records do parts[i] = encode(records[i]) end
  return table.concat(parts, separator)
end

-- The record as a JSON object that begins with its id and its time. Other JSON values become the field `data`.
function M.document(record, time_field)
  local start = '{"record_id":"' .. record.id .. '","' .. time_field .. '":"' .. record.time .. '",'
  if record.json:sub(1, 2) == '{"' then return start .. record.json:sub(2) end
  return start .. '"data":' .. record.json .. "}"
end

-- The body of a response if it is a JSON object, and otherwise an empty table.
function M.object(response)
  local value = json.decode(response.body)
  return type(value) == "table" and value or {}
end

-- The options of a format over its defaults.
function M.merge(defaults, options)
  for name, value in pairs(options or {}) do defaults[name] = value end
  return defaults
end

-- The format that the keys `format`, `format_options` and `batch` of a configuration select, for `sink.open`.
function M.configured(conf)
  local options = conf.format_options or {}
  local takes_options = { loki = true, otlp = true, splunk = true }
  if not takes_options[conf.format] then
    if next(options) then error("the format " .. conf.format .. " has no format_options", 0) end
    options = { single = conf.batch == 1 }
  end
  return require("moonraft.formats." .. conf.format)(options)
end

return M
